//! The reasons for which an image is refused, or cannot be stored or installed.

use std::{io, path::PathBuf};

use muster_core::text::size;
use muster_host::{FileError, tar::TarError};

use super::sandbox::Tool;
use crate::{
    cancel::ENDED,
    guest_users::GuestUserError,
    storage::{StorageError, image_writer::ImageError},
};

/// The reason why a file is not a usable image.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Refusal {
    #[error("the file is empty")]
    Empty,
    #[error("the file is {what}, not a raw or qcow2 image: {advice}")]
    Foreign { what: &'static str, advice: &'static str },
    #[error("the file is text, not a disk: it starts with {0:?}; check that you named the image itself")]
    Text(String),
    #[error("the file cannot be a disk: it has {0} bytes, which is less than a sector")]
    TooShort(u64),
    #[error(
        "{what} exceeds the size limit of {}: if that is expected, raise the limit with --max-size",
        size(.bytes_max.div_ceil(1 << 20))
    )]
    OverLimit { what: &'static str, bytes_max: u64 },
    #[error("the file has more than {0} layers of compression and archives: unpack it yourself")]
    TooManyLayers(usize),
    #[error("the {program} data is truncated or corrupt ({message}): get an intact copy")]
    Undecodable { program: &'static str, message: String },
    #[error("the tar archive {0}: add the disk image itself")]
    Archive(String),
    #[error("the image refers to {0}: make it self-contained with qemu-img convert -O qcow2 FILE NEW")]
    RefersTo(&'static str),
    #[error("the image is encrypted: decrypt it with qemu-img convert")]
    Encrypted,
    #[error("the image is truncated: it has {length} bytes, but {what} needs {needed}; get a complete copy")]
    Truncated { length: u64, what: &'static str, needed: u64 },
    #[error("the image is corrupt: {0}")]
    Corrupt(String),
    #[error("the image uses {0}, which is not supported: rewrite it with qemu-img convert -O qcow2 FILE NEW")]
    Unsupported(String),
    #[error("could not read the image")]
    Read(#[from] io::Error),
}

impl From<TarError> for Refusal {
    fn from(error: TarError) -> Self {
        match error {
            TarError::Corrupt(what) => Refusal::Corrupt(what),
            TarError::Archive(what) => Refusal::Archive(what),
            TarError::OverLimit { what, bytes_max } => Refusal::OverLimit { what, bytes_max },
            TarError::Truncated { length, what, needed } => Refusal::Truncated { length, what, needed },
            TarError::Read(source) => Refusal::Read(source),
        }
    }
}

/// An error storing, validating or installing an image.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum ImageFileError {
    #[error("the image needs more than the {0} MiB that the quota of its project leaves")]
    OverQuota(u64),
    #[error(transparent)]
    Refused(#[from] Refusal),
    #[error("{name:?} in the tar archive")]
    Member {
        name: String,
        #[source]
        source: Refusal,
    },
    #[error("wrong SHA-256 digest: expected {expected}, but the file has {found}")]
    Digest { expected: String, found: String },
    #[error("the transfer is invalid: {0}")]
    Transfer(&'static str),
    #[error("the image does not fit on disk 0: it needs {needed_mib} MiB, and the disk has {disk_mib} MiB")]
    TooLarge { needed_mib: u64, disk_mib: u64 },
    #[error("instance {0} has no disk for the image")]
    NoDisk(String),
    #[error("the file of the image is not on this node")]
    NoImage,
    #[error("the upload is not on this node, or has expired: upload the file again")]
    NoUpload,
    #[error("the format or size of the upload differs from that in the operation")]
    OtherContent,
    #[error("{} need {}, from the package {}", .0.needed_by, .0.name, .0.package)]
    NotInstalled(&'static Tool, #[source] io::Error),
    #[error("{program} {outcome}")]
    Program { program: &'static str, outcome: String },
    #[error("could not run {0}")]
    Run(&'static str, #[source] io::Error),
    #[error("processing the image did not finish within {0} s")]
    TimedOut(u64),
    #[error("the file system of {} is full: free some space and try again", .0.display())]
    Full(PathBuf),
    #[error("{ENDED}")]
    Cancelled,
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Users(#[from] GuestUserError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Disk(#[from] ImageError),
}

impl ImageFileError {
    /// Describes a failed write to a file in a directory.
    pub(super) fn writing(directory: &std::path::Path) -> impl Fn(io::Error) -> Self {
        move |error| {
            if [io::ErrorKind::StorageFull, io::ErrorKind::QuotaExceeded].contains(&error.kind()) {
                return ImageFileError::Full(directory.to_owned());
            }
            muster_host::failed("write a file in", directory)(error).into()
        }
    }
}
