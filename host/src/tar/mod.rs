//! A parser that lists the files of an untrusted tar archive. It extracts nothing.

mod archive;
mod header;
mod members;
mod sparse;

pub use self::{
    archive::TarError,
    header::has_valid_checksum,
    members::{Ending, Extent, Member, members},
};
