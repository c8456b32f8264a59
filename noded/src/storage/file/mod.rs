//! Storage in plain files: one sparse raw file per disk, one directory per export.

pub(crate) mod checksums;
mod disks;
mod exports;

pub(crate) use disks::FileDisks;
pub(super) use exports::FileExports;

pub(crate) use exports::MANIFEST as EXPORT_MANIFEST;
