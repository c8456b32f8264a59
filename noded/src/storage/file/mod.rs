//! Storage in plain files: one sparse raw file per disk, one directory per export.

mod checksums;
mod disks;
mod exports;

pub(crate) use disks::FileDisks;
pub(super) use exports::FileExports;
