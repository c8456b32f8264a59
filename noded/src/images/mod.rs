//! Disk images that guests are installed from: uploaded ones, and those that an `os.toml` names.
//!
//! | modules | contents |
//! |---|---|
//! | `format`, `qcow2`, `bytes` | pure parsers that recognize and validate a file |
//! | `file`, `qemu_img` | opening and validating a file, and running `qemu-img` on it |
//! | `install`, `sparse` | writing an image to a disk |
//! | `store`, `receive` | the node's directory of uploaded images |
//! | `service` | the gRPC service that transfers them |

mod bytes;
mod error;
mod file;
mod format;
mod install;
mod qcow2;
mod qemu_img;
mod receive;
mod service;
mod sparse;
mod store;
#[cfg(test)]
mod tests;

pub use self::{
    bytes::ReadAt,
    error::Refusal,
    format::{Header, Origin, identify},
    qcow2::check_tables,
};
pub(crate) use self::{
    error::ImageFileError,
    file::inspect,
    install::install,
    qemu_img::Sandbox,
    service::ImageGrpc,
    store::{DIRECTORY, ImageStore},
};
