//! The store's files: locking their directory, and creating and removing them durably.

use std::{
    ffi::OsString,
    fs::{self, File, OpenOptions},
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
};

use muster_host::{FileLock, failed, make_private_dir, remove_file, sync_dir, take_lock};

use super::batch::StoreError;

/// What SQLite may leave beside a file.
pub(super) const COMPANIONS: [&str; 3] = ["-wal", "-shm", "-journal"];
/// Names the copy that a backup is sent from.
pub(super) const SUFFIX_SNAPSHOT: &str = ".snapshot";
/// Names the copy that is examined before it becomes the store.
pub(super) const SUFFIX_RESTORE: &str = ".restore";

/// A lock on a directory, kept until it is dropped or the process ends. It leaves nothing on disk.
#[derive(Debug)]
pub(crate) struct DirectoryLock(
    #[expect(dead_code, reason = "the lock lasts as long as this value")] FileLock,
);

impl DirectoryLock {
    /// Takes the lock, which a master that has just ended may seem to hold; the directory is made when it isn't there.
    pub(crate) fn take(directory: &Path) -> Result<Self, StoreError> {
        take_lock(|| Self::try_take(directory), |error| matches!(error, StoreError::InUse { .. }))
    }

    fn try_take(directory: &Path) -> Result<Self, StoreError> {
        make_private_dir(directory)?;
        let opened = File::open(directory).map_err(failed("open", directory))?;
        let taken = FileLock::exclusive(opened).map_err(failed("lock", directory))?;
        taken.map(DirectoryLock).ok_or_else(|| StoreError::InUse { path: directory.to_owned() })
    }
}

/// The directory that a file is in.
pub(super) fn directory_of(path: &Path) -> &Path {
    match path.parent() {
        Some(directory) if !directory.as_os_str().is_empty() => directory,
        Some(_) | None => Path::new("."),
    }
}

/// The path with something appended to the file's name.
pub(super) fn beside(path: &Path, suffix: &str) -> PathBuf {
    let mut text = OsString::from(path);
    text.push(suffix);
    PathBuf::from(text)
}

/// Makes an empty file that only its owner may read.
pub(super) fn make_private(path: &Path) -> Result<(), StoreError> {
    let made = OpenOptions::new().write(true).create_new(true).mode(0o600).open(path);
    Ok(made.map(drop).map_err(failed("create", path))?)
}

/// Gives a finished file its name, replacing what has it; whole and durable, or not at all.
pub(super) fn publish(from: &Path, to: &Path) -> Result<(), StoreError> {
    File::open(from).and_then(|file| file.sync_all()).map_err(failed("write", to))?;
    fs::rename(from, to).map_err(failed("install", to))?;
    sync_directory(to)
}

/// Removes a database with all that SQLite keeps beside it; the main file goes first, since without it the rest means
/// nothing.
pub(crate) fn remove_database(path: &Path) -> Result<(), StoreError> {
    remove_file(path)?;
    remove_companions(path)?;
    sync_directory(path)
}

/// Removes what SQLite, and the store itself, keep beside a database.
pub(super) fn remove_companions(path: &Path) -> Result<(), StoreError> {
    for suffix in COMPANIONS {
        remove_file(&beside(path, suffix))?;
    }
    Ok(())
}

/// Removes a host's copy with all that makes this host a master candidate.
pub(crate) fn remove_store(store: &Path, others: &[&Path]) -> Result<(), StoreError> {
    for path in others.iter().copied().chain([store]) {
        remove_database(path)?;
    }
    Ok(())
}

/// Removes copies that a process left which ended while it made them.
pub(crate) fn remove_leftovers(path: &Path) -> Result<(), StoreError> {
    for suffix in [SUFFIX_SNAPSHOT, SUFFIX_RESTORE] {
        let copy = beside(path, suffix);
        for name in [beside(&copy, ".new"), copy] {
            if name.try_exists().unwrap_or(true) {
                remove_database(&name)?;
            }
            remove_companions(&name)?;
        }
    }
    Ok(())
}

/// Makes the names durable in the directory that a file is in.
pub(super) fn sync_directory(path: &Path) -> Result<(), StoreError> {
    Ok(sync_dir(directory_of(path))?)
}
