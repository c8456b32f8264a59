//! Recognizes by its content how a file is packed. Its name plays no part.

use muster_host::tar;

use super::{vdi, vhdx, vmdk};
use crate::{
    disk_data::image::bytes_u64,
    images::{
        bytes::{Bounded, ReadAt, has},
        error::Refusal,
        format::{HEAD_BYTES, Origin, identify_head},
        zstd,
    },
};

/// The outermost layer of a file that is neither raw nor qcow2.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Packing {
    Compressed(Compression),
    Tar,
    Disk(DiskFormat),
}

/// A compression format.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Compression {
    Xz,
    Gzip,
    Zstd,
}

/// A disk format that is converted to qcow2.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskFormat {
    Vmdk,
    Vhdx,
    Vdi,
}

const SIGNATURES: [(usize, &[u8], Packing); 6] = [
    (0, b"\xfd7zXZ\0", Packing::Compressed(Compression::Xz)),
    (0, b"\x1f\x8b\x08", Packing::Compressed(Compression::Gzip)),
    (0, vmdk::MAGIC, Packing::Disk(DiskFormat::Vmdk)),
    (0, b"vhdxfile", Packing::Disk(DiskFormat::Vhdx)),
    (64, b"\x7f\x10\xda\xbe", Packing::Disk(DiskFormat::Vdi)),
    // An archive whose first header is damaged.
    (257, b"ustar", Packing::Tar),
];

impl Packing {
    /// Recognizes the start of a file.
    pub fn of(head: &[u8]) -> Option<Self> {
        // An archive starts with a file name, which can look like any signature.
        if tar::has_valid_checksum(head) {
            return Some(Packing::Tar);
        }
        if zstd::has_magic(head) {
            return Some(Packing::Compressed(Compression::Zstd));
        }
        SIGNATURES
            .iter()
            .find(|(offset, signature, _)| has(head, *offset, signature))
            .map(|(.., packing)| *packing)
    }
}

impl DiskFormat {
    /// Returns the name that `qemu-img` uses.
    pub(super) fn as_str(self) -> &'static str {
        match self {
            DiskFormat::Vmdk => "vmdk",
            DiskFormat::Vhdx => "vhdx",
            DiskFormat::Vdi => "vdi",
        }
    }

    /// Checks that a file of `length` bytes can be given to `qemu-img`, which would open the files that it refers to,
    /// and read zeros beyond its end.
    ///
    /// # Errors
    /// When it refers to another file, is truncated, or has invalid tables.
    pub fn check(self, file: &impl ReadAt, length: u64) -> Result<(), Refusal> {
        let file = Bounded { file, length };
        match self {
            DiskFormat::Vmdk => vmdk::check(&file),
            DiskFormat::Vhdx => vhdx::check(&file),
            DiskFormat::Vdi => vdi::check(&file),
        }
    }
}

/// Refuses a file of which only the first [`HEAD_BYTES`] exist so far, if the rest cannot make it acceptable.
pub(in crate::images) fn check_head(head: &[u8], bytes_max: u64) -> Result<(), Refusal> {
    match Packing::of(head) {
        None => identify_head(head, HEAD_BYTES, Origin::Upload).map(drop),
        Some(Packing::Tar) => {
            match tar::members(&head, bytes_u64(head.len()), bytes_max, tar::Ending::Marked)
                .map_err(Refusal::from)
            {
                Ok(_) | Err(Refusal::Truncated { .. }) => Ok(()),
                Err(refusal) => Err(refusal),
            }
        }
        Some(Packing::Compressed(_) | Packing::Disk(_)) => Ok(()),
    }
}
