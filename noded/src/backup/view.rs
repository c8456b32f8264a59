//! Reads a captured disk of a running guest.
//!
//! In QEMU 7.2, `hbitmap_status` is wrong for a range that starts with chunks which the guest has overwritten, and continues with
//! others. The view then answers from the live disk. No read therefore spans two chunks, and no range counts as zeros if the
//! scratch file has data for it.

use std::{io, sync::Arc};

use rustix::fs::SeekFrom;

use super::CHUNK_LEN;
use crate::{
    hypervisor::CapturedDisk,
    image::seek,
    nbd_client::{Extent, NbdClient},
};

#[derive(Debug)]
pub(super) struct View {
    client: NbdClient,
    disk: Arc<CapturedDisk>,
}

impl View {
    pub(super) fn open(disk: Arc<CapturedDisk>) -> io::Result<Self> {
        Ok(View { client: NbdClient::connect(&disk.export)?, disk })
    }

    pub(super) fn size(&self) -> u64 {
        self.client.size()
    }

    /// Returns the kind and the end of the extent at an offset.
    pub(super) fn extent(&mut self, offset: u64) -> io::Result<(Extent, u64)> {
        // In this order, because old data is saved before the guest may discard it.
        Ok(match (self.client.extent(offset)?, seek(&self.disk.scratch, SeekFrom::Data(offset))?) {
            ((Extent::Zeros, _), Some(saved)) if saved == offset => (Extent::Data, offset + 1),
            ((Extent::Zeros, end), Some(saved)) => (Extent::Zeros, end.min(saved)),
            (extent, _) => extent,
        })
    }

    /// Reads whole chunks.
    pub(super) fn read(&mut self, offset: u64, buffer: &mut [u8]) -> io::Result<()> {
        self.client.read(offset, buffer, CHUNK_LEN)
    }
}
