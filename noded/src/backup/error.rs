//! The errors of snapshots and backups.

use std::{
    io,
    path::{Path, PathBuf},
};

use muster_core::backup_health::evidence::FILE_DAMAGED;
use muster_host::FileError;

use crate::{
    cancel::{Cancel, Cancelled, ENDED},
    hypervisor::HypervisorError,
    storage::{StorageError, image_writer::ImageError},
};

#[derive(Debug, thiserror::Error)]
pub(crate) enum BackupError {
    /// A file is missing or not as it was written. Unlike a failed read, that does not pass by itself.
    #[error("cannot use {path}, {FILE_DAMAGED}: {why}")]
    Damaged { path: PathBuf, why: String },
    #[error("{0}")]
    Refused(String),
    #[error("{message}")]
    Restic { cause: Option<crate::restic::Cause>, message: String },
    #[error("could not read the disk")]
    Read(#[source] io::Error),
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Storage(#[from] StorageError),
    #[error(transparent)]
    Image(#[from] ImageError),
    #[error(transparent)]
    Hypervisor(#[from] HypervisorError),
    #[error("{ENDED}")]
    Cancelled,
}

impl From<Cancelled> for BackupError {
    fn from(_: Cancelled) -> Self {
        BackupError::Cancelled
    }
}

pub(super) fn damaged(path: &Path, why: impl Into<String>) -> BackupError {
    BackupError::Damaged { path: path.to_owned(), why: why.into() }
}

pub(super) fn read_failed(path: &Path) -> impl Fn(io::Error) -> BackupError {
    move |error| match error.kind() == io::ErrorKind::UnexpectedEof {
        true => damaged(path, "it is truncated"),
        false => muster_host::failed("read", path)(error).into(),
    }
}

pub(super) fn check_cancel(cancel: &Cancel) -> Result<(), BackupError> {
    if cancel.is_cancelled() { Err(BackupError::Cancelled) } else { Ok(()) }
}
