//! Snapshots of a store's file: taken while the store is being written, and checked in full.

use std::path::{Path, PathBuf};

use muster_host::failed;
use rusqlite::{Connection, OpenFlags};

use super::{
    batch::{Batch, Records, StoreError},
    cluster::with_prefix,
    files::{SUFFIX_SNAPSHOT, beside, make_private, publish, remove_database},
    keys,
    reader::Reader,
    sqlite::{check_magic, quick_check},
    tables::{self, read_error, sqlite_error},
    upgrade::FORMAT_VERSION,
};

/// The contents of a checked store file.
#[derive(Debug)]
pub struct Contents {
    pub format: u32,
    /// How many commits it has seen.
    pub commits: u64,
    pub records: Records,
    /// How many jobs are archived. The archive holds the records of finished jobs that are still listed too.
    pub archived: u64,
}

/// Where a running master makes the copy that a backup is sent from; a start removes what is left there.
pub fn snapshot_path(store: &Path) -> PathBuf {
    beside(store, SUFFIX_SNAPSHOT)
}

/// Copies the store of a running master as it is at this moment, by a connection of its own: commits go on meanwhile.
/// The cluster's keys are left out. The copy is examined before it is given out; a bad one is removed.
///
/// # Errors
/// When the store can't be copied, or the copy is not whole.
pub fn snapshot(store: &Path, to: &Path) -> Result<Contents, StoreError> {
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection =
        Connection::open_with_flags(store, flags).map_err(|source| sqlite_error("copy", store, source))?;
    let without_keys = Batch { deletes: vec![keys::CLUSTER_KEYS.to_owned()], ..Batch::default() };
    let copied = copy(&connection, store, to).and_then(|()| amend(to, &without_keys));
    let examined = copied.and_then(|()| examine(to));
    if examined.is_err() {
        // The first error is the one to tell.
        remove_database(&beside(to, ".new")).and_then(|()| remove_database(to)).ok();
    }
    examined
}

/// Writes a copy of an open file to another one; what was there is replaced.
pub(super) fn copy(connection: &Connection, path: &Path, to: &Path) -> Result<(), StoreError> {
    let new = beside(to, ".new");
    remove_database(&new)?;
    make_private(&new)?;
    let source = std::io::ErrorKind::InvalidFilename;
    let text = new.to_str().ok_or_else(|| failed("write", to)(source))?;
    // Into an empty file: that one has the right mode already. One read transaction: the copy is of one moment.
    let copied = connection.execute("VACUUM INTO ?1", [text]);
    copied.map_err(|source| sqlite_error("copy", path, source))?;
    publish(&new, to)
}

/// Changes a copy that nobody else writes. Of what is deleted not a byte stays in the file.
pub(super) fn amend(path: &Path, batch: &Batch) -> Result<(), StoreError> {
    let error = |source| sqlite_error("change", path, source);
    let flags = OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let mut connection = Connection::open_with_flags(path, flags).map_err(error)?;
    let mut meta = tables::read_meta(&connection, path, FORMAT_VERSION)?;
    let transaction = connection.transaction().map_err(error)?;
    tables::apply(&transaction, &mut meta, batch).map_err(error)?;
    tables::put_meta(&transaction, &meta).map_err(error)?;
    transaction.commit().map_err(error)?;
    // What was deleted lies in free pages until the file is made anew.
    connection.execute_batch("VACUUM").map_err(error)?;
    connection.close().map_err(|(_, source)| error(source))
}

/// A record of a file that is being replaced, if that can still be read.
pub(super) fn record(path: &Path, key: &str) -> Option<String> {
    Reader::open(path).and_then(|store| store.record(key)).ok()?
}

/// Reads a file that nobody writes, wholly: its structure, each record, their sums, the archive.
///
/// # Errors
/// When anything in it is not what was written.
pub(super) fn examine(path: &Path) -> Result<Contents, StoreError> {
    check_magic(path)?;
    let flags = OpenFlags::SQLITE_OPEN_READ_ONLY | OpenFlags::SQLITE_OPEN_NO_MUTEX;
    let connection = Connection::open_with_flags(path, flags).map_err(|source| read_error(path, source))?;
    let guarded = connection.execute_batch("PRAGMA cell_size_check = ON; PRAGMA trusted_schema = OFF");
    guarded.map_err(|source| read_error(path, source))?;
    let meta = tables::read_meta(&connection, path, FORMAT_VERSION)?;
    quick_check(&connection, path, "PRAGMA integrity_check(1)")?;
    let records = tables::load(&connection, path, &meta)?;
    tables::check_archive(&connection, path, &meta)?;
    let listed = u64::try_from(with_prefix(&records, keys::FINISHED).count()).unwrap_or(u64::MAX);
    let audit = records.get(keys::AUDIT).map(|text| super::decode(keys::AUDIT, text)).transpose()?;
    let archived =
        meta.archived.saturating_sub(listed + audit.as_ref().map_or(0, super::audit::Counts::stored));
    Ok(Contents { format: meta.format, commits: meta.commits, records, archived })
}
