//! Reads a captured disk of a running guest.
//!
//! In QEMU 7.2, `hbitmap_status` is wrong for a range that starts with chunks which the guest has overwritten, and continues with
//! others. The view then answers from the live disk. No read therefore spans two chunks, and no range counts as zeros if the
//! scratch file has data for it.

use std::{io, sync::Arc};

use rustix::fs::SeekFrom;

use super::CHUNK_LEN;
use crate::{
    disk_data::{image::seek, sparse::SparseFile},
    hypervisor::CapturedDisk,
    nbd::client::{Extent, NbdClient},
};

#[derive(Debug)]
pub(super) struct View {
    /// Reads the data and the allocation map.
    client: NbdClient,
    /// Reads the dirty bitmap, if QEMU has one.
    bitmap: Option<NbdClient>,
    /// The bitmap applies up to this offset, at which the disk ended in the previous generation.
    tracked: u64,
    /// A thin volume, whose holes QEMU cannot see.
    device: Option<SparseFile>,
    disk: Arc<CapturedDisk>,
}

impl View {
    pub(super) fn open(
        disk: Arc<CapturedDisk>,
        tracked: u64,
        device: Option<SparseFile>,
    ) -> io::Result<Self> {
        let export = &disk.export;
        let bitmap =
            export.bitmap.as_deref().map(|name| NbdClient::connect(export, Some(name))).transpose()?;
        Ok(View { client: NbdClient::connect(export, None)?, bitmap, tracked, device, disk })
    }

    pub(super) fn size(&self) -> u64 {
        self.client.size()
    }

    /// Returns the kind and the end of the extent at an offset.
    pub(super) fn extent(&mut self, offset: u64) -> io::Result<(Extent, u64)> {
        let Some(bitmap) = self.bitmap.as_mut().filter(|_| offset < self.tracked) else {
            return self.allocation(offset);
        };
        match bitmap.extent(offset)? {
            (Extent::Unchanged, end) => Ok((Extent::Unchanged, end.min(self.tracked))),
            // A TRIM makes holes dirty.
            (_, dirty_end) => self.allocation(offset).map(|(extent, end)| (extent, end.min(dirty_end))),
        }
    }

    fn allocation(&mut self, offset: u64) -> io::Result<(Extent, u64)> {
        // In this order, because old data is saved before the guest may discard it.
        let now = match self.device.as_mut().map(|it| it.next_data(offset)).transpose()? {
            Some(data) if data.start > offset => (Extent::Zeros, data.start),
            Some(data) => (Extent::Data, data.end),
            None => self.client.extent(offset)?,
        };
        Ok(match (now, seek(&self.disk.scratch, SeekFrom::Data(offset))?) {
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
