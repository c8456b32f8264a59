//! Disk images that guests are installed from: uploaded ones, and those that an `os.toml` names.
//!
//! | modules | contents |
//! |---|---|
//! | `format`, `raw`, `qcow2`, `zstd`, `bytes` | pure parsers that recognize and validate a file |
//! | `file` | opening and validating a raw or qcow2 file |
//! | `sandbox`, `qemu_img` | running unprivileged programs on a file |
//! | `unpack` | turning a compressed file, an archive or another disk format into raw or qcow2 |
//! | `install`, `base` | writing an image to a disk, or cloning it |
//! | `store`, `receive`, `capture`, `partial` | the node's directory of uploaded images |
//! | `service` | the gRPC service that transfers them |

mod base;
mod bytes;
mod capture;
mod error;
mod file;
mod format;
mod install;
mod partial;
mod qcow2;
mod qemu_img;
mod raw;
mod receive;
mod sandbox;
mod service;
mod store;
#[cfg(test)]
mod tests;
mod unpack;
mod zstd;

pub use self::{
    bytes::ReadAt,
    error::Refusal,
    format::{Header, Origin, identify},
    qcow2::check_tables,
    unpack::{Compression, DiskFormat, Extent, Member, Packing, find_disk},
    zstd::content_bytes_min,
};
pub(crate) use self::{
    error::ImageFileError,
    file::inspect,
    format::foreign_format,
    install::install,
    sandbox::Sandbox,
    service::ImageGrpc,
    store::{DIRECTORY, ImageStore},
};
