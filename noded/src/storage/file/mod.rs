//! Storage in plain files: one sparse raw file per disk, one directory per export.

mod checksums;
mod disks;
mod exports;

pub(super) use disks::FileDisks;
pub(super) use exports::FileExports;
