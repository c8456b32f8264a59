//! A store in one SQLite file, which an operator can inspect and copy with standard tools.
//!
//! Commits that a power failure removes from the file are still in the Raft log and are re-applied from there. So a
//! commit does not flush, and the log is truncated only up to what [`SqliteStore::sync`] has flushed.

use std::{
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use muster_host::failed;
use rusqlite::{Connection, OpenFlags, TransactionBehavior, config::DbConfig};

use super::{
    batch::{Batch, Records, Store, StoreError, without_replaced},
    files::{beside, make_private, publish, remove_companions, remove_database},
    format::Meta,
    reader::Reader,
    snapshot, space,
    tables::{self, apply, put_meta, read_error, read_meta, sqlite_error},
    upgrade::{FORMAT, Format, upgrade_file},
};

/// Up to this many archived records the whole file's structure is checked at each opening; beyond, only the live
/// records' part, so that the archive costs a start nothing.
const ARCHIVE_CHECKED_MAX: u64 = 256;
/// What every SQLite file begins with.
const MAGIC: &[u8] = b"SQLite format 3\0";

/// Records in a file.
pub struct SqliteStore {
    path: PathBuf,
    connection: Connection,
    meta: Meta,
}

impl SqliteStore {
    /// Makes a file with these records: after a crash it is there as a whole, or not at all.
    pub fn create(path: &Path, records: &Records) -> Result<Self, StoreError> {
        let puts = records.iter().map(|(key, value)| (key.clone(), value.clone())).collect();
        write_new(path, Meta::new(FORMAT.version), &Batch { puts, ..Batch::default() }, None)?;
        Self::open(path)
    }

    /// Opens a file. One that is older than the previous format is migrated to that in place, so the caller keeps a copy if it
    /// needs one.
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        Self::open_as(path, &FORMAT)
    }

    /// Opens a file as a program that knows this format does.
    pub(super) fn open_as(path: &Path, format: &Format) -> Result<Self, StoreError> {
        let mut store = Self::open_unchanged(path, format)?;
        store.migrate(&format.up_to(format.previous), |_| Ok::<_, StoreError>(Batch::default()))?;
        if let Err(error) = space::convert(&store.connection) {
            tracing::warn!(%error, "could not shrink the store; its free space is reused");
        }
        Ok(store)
    }

    /// Migrates an older file to the previous format, all or nothing. `finish` sees the migrated live records, and refuses them or
    /// adds changes.
    pub(crate) fn upgrade<E: From<StoreError>>(
        path: &Path,
        finish: impl FnOnce(&Records) -> Result<Batch, E>,
    ) -> Result<(), E> {
        let mut store = Self::open_unchanged(path, &FORMAT)?;
        store.migrate(&FORMAT.up_to(FORMAT.previous), finish)?;
        Ok(store.close()?)
    }

    /// Migrates the open store to the newest of these formats, all or nothing.
    pub(super) fn raise(&mut self, format: &Format) -> Result<(), StoreError> {
        self.migrate(format, |_| Ok(Batch::default()))
    }

    pub(super) fn format(&self) -> u32 {
        self.meta.format
    }

    fn open_unchanged(path: &Path, format: &Format) -> Result<Self, StoreError> {
        check_magic(path)?;
        let error = |source| read_error(path, source);
        let connection = Connection::open_with_flags(path, open_flags()).map_err(error)?;
        // A refused file stays as it is: closing would merge what can be read of the log, and remove the rest.
        let keep_log = |on| connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, on);
        keep_log(true).map_err(error)?;
        configure(&connection, path)?;
        let meta = read_meta(&connection, path, format.version)?;
        quick_check(&connection, path, "PRAGMA quick_check(records)")?;
        if meta.archived <= ARCHIVE_CHECKED_MAX {
            quick_check(&connection, path, "PRAGMA quick_check(1)")?;
        }
        keep_log(false).map_err(error)?;
        Ok(Self { path: path.to_owned(), connection, meta })
    }

    fn migrate<E: From<StoreError>>(
        &mut self,
        format: &Format,
        finish: impl FnOnce(&Records) -> Result<Batch, E>,
    ) -> Result<(), E> {
        if self.meta.format >= format.version {
            return Ok(());
        }
        let path = &self.path;
        let error = |source| sqlite_error("migrate", path, source);
        let transaction =
            self.connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(error)?;
        let mut meta = self.meta.clone();
        let last = finish(&upgrade_file(&transaction, path, &mut meta, format)?)?;
        apply(&transaction, &mut meta, &last).map_err(error)?;
        put_meta(&transaction, &meta).map_err(error)?;
        transaction.commit().map_err(error)?;
        self.meta = meta;
        Ok(self.sync()?)
    }

    /// Applies batches in one transaction; `position` says up to where the log is applied then.
    pub(super) fn apply(&mut self, batches: Vec<Batch>, position: Option<&[u8]>) -> Result<(), StoreError> {
        let path = &self.path;
        let error = |source| sqlite_error("write", path, source);
        let transaction =
            self.connection.transaction_with_behavior(TransactionBehavior::Immediate).map_err(error)?;
        let mut meta = self.meta.clone();
        let frees_space = batches.iter().any(space::is_freed_by);
        for batch in &without_replaced(batches) {
            meta.commits += 1;
            apply(&transaction, &mut meta, batch).map_err(error)?;
        }
        put_meta(&transaction, &meta).map_err(error)?;
        if let Some(position) = position {
            tables::put_position(&transaction, position).map_err(error)?;
        }
        transaction.commit().map_err(error)?;
        self.meta = meta;
        if frees_space && let Err(error) = space::release(&self.connection) {
            tracing::warn!(%error, "could not shrink the store; its free space is reused");
        }
        Ok(())
    }

    /// Up to where the log is applied; `None` in a file that never was in a group.
    pub(super) fn position(&self) -> Result<Option<Vec<u8>>, StoreError> {
        tables::position(&self.connection).map_err(|source| read_error(&self.path, source))
    }

    /// Returns when all that was committed is on the disk: a commit that is flushed flushes what was written before it. SQLite has to
    /// do it. To open and close the file here would drop the locks by which other programs know that it is in use, and one that
    /// looks into it would remove its log.
    pub(super) fn sync(&self) -> Result<(), StoreError> {
        let flushed = "PRAGMA synchronous = FULL; PRAGMA user_version = 1; PRAGMA synchronous = NORMAL";
        self.connection.execute_batch(flushed).map_err(|source| sqlite_error("flush", &self.path, source))
    }

    /// How many commits the file has seen: a copy of an earlier day has a lower number.
    pub fn commits(&self) -> u64 {
        self.meta.commits
    }

    /// Writes a copy of the file as it is now, to be opened like the file itself; what was there is replaced.
    pub fn backup(&self, to: &Path) -> Result<(), StoreError> {
        snapshot::copy(&self.connection, &self.path, to)
    }

    /// Closes the file; its log is merged into it and removed.
    pub(super) fn close(self) -> Result<(), StoreError> {
        let Self { path, connection, meta: _ } = self;
        connection.close().map_err(|(_, source)| sqlite_error("close", &path, source))
    }
}

impl Store for SqliteStore {
    fn load(&self) -> Result<Records, StoreError> {
        tables::load(&self.connection, &self.path, &self.meta)
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        self.apply(vec![batch.clone()], None)?;
        self.sync()
    }

    fn archived_count(&self) -> u64 {
        self.meta.archived
    }

    fn archived(&self, key: &str) -> Result<Option<String>, StoreError> {
        tables::one(&self.connection, &self.path, "archive", key)
    }
}

/// Writes a file that holds one batch. After a crash it is there as a whole, or not at all.
pub(super) fn write_new(
    path: &Path,
    mut meta: Meta,
    batch: &Batch,
    position: Option<&[u8]>,
) -> Result<(), StoreError> {
    let new = beside(path, ".new");
    remove_database(&new)?;
    make_private(&new)?;
    let error = |source| sqlite_error("create", &new, source);
    let mut connection = Connection::open_with_flags(&new, open_flags()).map_err(error)?;
    connection.execute_batch(space::SHRINKABLE).map_err(error)?;
    connection.execute_batch("PRAGMA synchronous = FULL").map_err(error)?;
    let transaction = connection.transaction().map_err(error)?;
    for table in [tables::RECORDS, tables::ARCHIVE, tables::POSITION] {
        transaction.execute_batch(table).map_err(error)?;
    }
    apply(&transaction, &mut meta, batch).map_err(error)?;
    put_meta(&transaction, &meta).map_err(error)?;
    if let Some(position) = position {
        tables::put_position(&transaction, position).map_err(error)?;
    }
    transaction.commit().map_err(error)?;
    connection.close().map_err(|(_, source)| error(source))?;
    // The log of an earlier file of this name must not be taken for this one's.
    remove_companions(path)?;
    publish(&new, path)
}

/// Reads a file's format without changing the file, and refuses a newer one.
pub fn stored_format(path: &Path) -> Result<u32, StoreError> {
    check_magic(path)?;
    Ok(Reader::open(path)?.meta()?.format)
}

fn open_flags() -> OpenFlags {
    // Never made by opening: a file that is missing is not an empty store.
    OpenFlags::SQLITE_OPEN_READ_WRITE | OpenFlags::SQLITE_OPEN_NO_MUTEX
}

/// Looks at a file before SQLite does, which takes an empty one for a new database and removes its log. Not while the file is in
/// use in this process: see [`SqliteStore::sync`].
pub(super) fn check_magic(path: &Path) -> Result<(), StoreError> {
    let mut start = Vec::new();
    let file = File::open(path).map_err(failed("open", path))?;
    file.take(u64::try_from(MAGIC.len()).unwrap_or(u64::MAX))
        .read_to_end(&mut start)
        .map_err(failed("read", path))?;
    if start == MAGIC { Ok(()) } else { Err(StoreError::NotAStore { path: path.to_owned() }) }
}

/// Lets SQLite check the file's structure.
pub(super) fn quick_check(connection: &Connection, path: &Path, sql: &str) -> Result<(), StoreError> {
    let found = connection.query_row(sql, [], |row| row.get::<_, String>(0));
    let found = found.map_err(|source| read_error(path, source))?;
    if found == "ok" {
        return Ok(());
    }
    // The lines before only say which database it is.
    let what = found.lines().last().unwrap_or_default().to_owned();
    Err(StoreError::Damaged { path: path.to_owned(), what })
}

/// Sets what reading beside the writer and coming back after a crash rest on.
fn configure(connection: &Connection, path: &Path) -> Result<(), StoreError> {
    let error = |source| read_error(path, source);
    connection.busy_timeout(tables::BUSY_LIMIT).map_err(error)?;
    connection.execute_batch("PRAGMA cell_size_check = ON; PRAGMA trusted_schema = OFF").map_err(error)?;
    let journal: String =
        connection.query_row("PRAGMA journal_mode = WAL", [], |row| row.get(0)).map_err(error)?;
    connection
        .execute_batch("PRAGMA synchronous = NORMAL; PRAGMA wal_autocheckpoint = 4000")
        .map_err(error)?;
    // A large transaction or a slow reader must not leave a large log behind.
    connection.pragma_update(None, "journal_size_limit", 32 << 20).map_err(error)?;
    if journal == "wal" {
        return Ok(());
    }
    let what = format!("it opens in journal mode {journal}, in which a crash could damage it");
    Err(StoreError::Damaged { path: path.to_owned(), what })
}
