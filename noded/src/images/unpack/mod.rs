//! Turns an upload, as a vendor ships it, into a raw or qcow2 file.
//!
//! | modules | contents |
//! |---|---|
//! | `packing` | recognizes the outermost layer of a file |
//! | `layers` | removes one layer after the other, each into a new file |
//! | `decompress` | runs xz, gzip or zstd |
//! | `tar`, `tar_header`, `tar_sparse`, `archive` | pure parsers that list a tar archive and find its disk |
//! | `vmdk`, `vhdx`, `vdi` | pure parsers that refuse what `qemu-img` must not convert |

mod archive;
mod decompress;
mod layers;
mod packing;
mod tar;
mod tar_header;
mod tar_sparse;
#[cfg(test)]
mod tests;
mod vdi;
mod vhdx;
mod vmdk;

pub use self::{
    archive::find_disk,
    packing::{Compression, DiskFormat, Packing},
    tar::{Extent, Member},
};
pub(super) use self::{
    layers::{Unpacked, unpack},
    packing::check_head,
};
