//! Snapshots of a store's file: taken while the store is being written, and checked in full.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use muster_core::engine::Job;
use muster_host::failed;
use rusqlite::{Connection, OpenFlags};

use super::{
    audit::Counts,
    batch::{Batch, Records, StoreError},
    cluster::with_prefix,
    files::{SUFFIX_SNAPSHOT, beside, make_private, publish, remove_database},
    format::Meta,
    keys,
    reader::Reader,
    sqlite::{check_magic, quick_check, write_new},
    tables::{self, read_error, sqlite_error},
    upgrade::FORMAT_VERSION,
    value::{ValueError, decode, encode},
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
    examined(to, copied)
}

/// Like [`snapshot`], but without history, so that its cost does not follow the cluster's age. Of the finished jobs, it has
/// only those that unfinished ones wait for.
///
/// # Errors
/// When the store can't be read, or the copy is not whole.
pub fn snapshot_without_history(store: &Path, to: &Path) -> Result<Contents, StoreError> {
    let reader = Reader::open(store)?;
    let error = |source| read_error(store, source);
    reader.connection().execute_batch("BEGIN").map_err(error)?;
    let mut records = reader.load()?;
    records.remove(keys::CLUSTER_KEYS);
    let mut archived = drop_finished_jobs(&mut records)?;
    let mut counts = Counts::read(&reader)?;
    archived.extend(counts.keep_newest());
    records.insert(keys::AUDIT.to_owned(), encode(&counts));
    let mut batch = Batch { puts: records.into_iter().collect(), ..Batch::default() };
    for key in archived {
        if let Some(value) = reader.archived(&key)? {
            batch.put(key.clone(), value);
            batch.archive(key);
        }
    }
    let mut meta = Meta::new(reader.meta()?.format);
    meta.commits = reader.commits()?;
    let position = tables::position(reader.connection()).map_err(error)?;
    examined(to, write_new(to, meta, &batch, position.as_deref()))
}

/// Removes the summaries of the finished jobs that no other job needs, and returns the keys of the others' full records.
fn drop_finished_jobs(records: &mut Records) -> Result<Vec<String>, ValueError> {
    let mut needed = BTreeSet::new();
    for (key, text) in with_prefix(records, keys::JOB) {
        let job: Job = decode(key, text)?;
        needed.extend(job.children.iter().copied().chain(job.submission.depends.iter().map(|it| it.job)));
    }
    let finished =
        Vec::from_iter(with_prefix(records, keys::FINISHED).filter_map(|(key, _)| keys::finished_id(key)));
    let stored: u64 = records.get(keys::NEXT_JOB).map_or(Ok(1), |text| decode(keys::NEXT_JOB, text))?;
    let next_job = finished.last().map_or(stored, |id| stored.max(id + 1));
    records.insert(keys::NEXT_JOB.to_owned(), encode(&next_job));
    records.retain(|key, _| keys::finished_id(key).is_none_or(|id| needed.contains(&id)));
    Ok(finished.into_iter().filter(|id| needed.contains(id)).map(keys::job).collect())
}

/// Examines a copy that was just written, and removes it if it is not whole.
fn examined(copy: &Path, written: Result<(), StoreError>) -> Result<Contents, StoreError> {
    let examined = written.and_then(|()| examine(copy));
    if examined.is_err() {
        // The first error is the one to tell.
        remove_database(&beside(copy, ".new")).and_then(|()| remove_database(copy)).ok();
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
    let audit = records.get(keys::AUDIT).map(|text| decode(keys::AUDIT, text)).transpose()?;
    let archived = meta.archived.saturating_sub(listed + audit.as_ref().map_or(0, Counts::stored));
    Ok(Contents { format: meta.format, commits: meta.commits, records, archived })
}
