//! Reads the image of one disk in one generation: a qcow2 file whose backing file is that of its parent.
//!
//! Only the header that [`header`] builds is accepted. That excludes every feature of the format through which an untrusted
//! image could name another file.

use std::{fs::File, os::unix::fs::FileExt, path::PathBuf};

use muster_core::{model::backup::BACKUP_DISK_MIB_MAX, names::GenerationName};
use muster_host::failed;

use super::{
    CHUNK, CHUNK_LEN, Result,
    directory::{Directory, IMAGE},
    error::{damaged, read_failed},
};
use crate::{disk_data::image::bytes_u64, storage::MIB};

/// The number of chunks that one L2 table maps.
pub(super) const WINDOW: u64 = CHUNK / 8;
/// The clusters after the header.
pub(super) const REFCOUNT_TABLE: u64 = 1;
pub(super) const REFCOUNT_BLOCK: u64 = 2;
pub(super) const L1_TABLE: u64 = 3;
/// The parts of a table entry.
pub(super) const OFFSET: u64 = 0x00ff_ffff_ffff_0000;
pub(super) const COPIED: u64 = 1 << 63;
pub(super) const ZEROS: u64 = 1;
const HEADER_BYTES: usize = 512;
const BACKING_NAME_AT: usize = 128;
const BACKING_FORMAT_EXTENSION: u64 = 0xe279_2aca;

pub(super) fn windows(size: u64) -> u64 {
    size.div_ceil(WINDOW * CHUNK)
}

/// Builds a header of version 3, with clusters of 64 KiB and refcounts of one bit.
pub(super) fn header(size: u64, backing: Option<&str>) -> Vec<u8> {
    let mut header = vec![0; HEADER_BYTES];
    let mut fields = vec![
        (4..8, 3),
        (20..24, 16),
        (24..32, size),
        (36..40, windows(size)),
        (40..48, L1_TABLE * CHUNK),
        (48..56, REFCOUNT_TABLE * CHUNK),
        (56..60, 1),
        (100..104, 104),
    ];
    header[..4].copy_from_slice(b"QFI\xfb");
    if let Some(name) = backing {
        fields.extend([
            (8..16, bytes_u64(BACKING_NAME_AT)),
            (16..20, bytes_u64(name.len())),
            (104..108, BACKING_FORMAT_EXTENSION),
            (108..112, 5),
        ]);
        header[112..117].copy_from_slice(b"qcow2");
        header[BACKING_NAME_AT..][..name.len()].copy_from_slice(name.as_bytes());
    }
    for (place, value) in fields {
        header[place.clone()].copy_from_slice(&value.to_be_bytes()[8 - place.len()..]);
    }
    header
}

#[derive(Debug)]
pub(super) struct Layer {
    pub(super) file: File,
    pub(super) path: PathBuf,
    /// The size of the disk in bytes.
    pub(super) size: u64,
    pub(super) parent: Option<GenerationName>,
}

impl Layer {
    pub(super) fn open(directory: &Directory, name: &GenerationName, index: usize) -> Result<Self> {
        let (file, path) = directory.open(&name.file(index, IMAGE))?;
        let (mut layer, mut found) = (Layer { file, path, size: 0, parent: None }, [0; HEADER_BYTES]);
        layer.read(0, &mut found)?;
        layer.size = layer.entry(24)?;
        let backing = String::from_utf8_lossy(&found[BACKING_NAME_AT..]);
        layer.parent = backing.split_once('.').and_then(|(name, _)| GenerationName::parse(name).ok());
        let expected = header(layer.size, layer.parent.as_ref().map(|it| it.file(index, IMAGE)).as_deref());
        if found[..] != expected || layer.size > BACKUP_DISK_MIB_MAX * MIB {
            return Err(damaged(
                &layer.path,
                "its header is damaged or was rewritten; an image may refer to no file but that of its parent generation",
            ));
        }
        Ok(layer)
    }

    pub(super) fn read(&self, offset: u64, buffer: &mut [u8]) -> Result<()> {
        self.file.read_exact_at(buffer, offset).map_err(read_failed(&self.path))
    }

    pub(super) fn entry(&self, offset: u64) -> Result<u64> {
        let mut bytes = [0; 8];
        self.read(offset, &mut bytes).map(|()| u64::from_be_bytes(bytes))
    }

    pub(super) fn length(&self) -> Result<u64> {
        Ok(self.file.metadata().map_err(failed("inspect", &self.path))?.len())
    }

    fn checked(&self, entry: u64) -> Result<u64> {
        if entry & !(OFFSET | COPIED | ZEROS) == 0 {
            Ok(entry)
        } else {
            Err(damaged(&self.path, "one of its tables is invalid"))
        }
    }

    /// Returns the offset of a window's L2 table, or 0 if it has none.
    pub(super) fn table(&self, window: u64) -> Result<u64> {
        if window >= windows(self.size) {
            return Ok(0);
        }
        Ok(self.checked(self.entry(L1_TABLE * CHUNK + window * 8)?)? & OFFSET)
    }

    /// Lists the chunks that it has in a window, each with its table entry.
    pub(super) fn entries(&self, window: u64) -> Result<Vec<(u64, u64)>> {
        let (offset @ 1.., mut table) = (self.table(window)?, vec![0; CHUNK_LEN]) else {
            return Ok(Vec::new());
        };
        self.read(offset, &mut table)?;
        let entries = (window * WINDOW..self.size / CHUNK)
            .zip(table.as_chunks().0.iter().copied().map(u64::from_be_bytes));
        entries
            .filter(|(_, entry)| entry & !COPIED != 0)
            .map(|(chunk, entry)| Ok((chunk, self.checked(entry)?)))
            .collect()
    }
}

/// Returns the offset of an entry's data; `None` if it reads as zeros.
pub(super) fn data_of(entry: u64) -> Option<u64> {
    (entry & ZEROS == 0).then_some(entry & OFFSET)
}
