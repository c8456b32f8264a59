//! Turns an upload, as a vendor ships it, into a raw or qcow2 file.
//!
//! | modules | contents |
//! |---|---|
//! | `packing` | recognizes the outermost layer of a file |
//! | `layers` | removes one layer after the other, each into a new file |
//! | `decompress` | runs xz, gzip or zstd |
//! | `archive` | finds the disk in a tar archive |
//! | `vmdk`, `vhdx`, `vdi` | pure parsers that refuse what `qemu-img` must not convert |

mod archive;
mod decompress;
mod layers;
mod packing;
#[cfg(test)]
mod tests;
mod vdi;
mod vhdx;
mod vmdk;

pub use muster_host::tar::{Extent, Member};

pub use self::{
    archive::find_disk,
    packing::{Compression, DiskFormat, Packing},
};
pub(super) use self::{
    layers::{Unpacked, unpack},
    packing::check_head,
};
