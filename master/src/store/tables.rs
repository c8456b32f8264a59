//! The two tables of a store's file, live records and the archive, and the SQL that reads and writes them.

use std::{path::Path, time::Duration};

use rusqlite::{Connection, ErrorCode, OptionalExtension, Row, Transaction, params};

use super::{
    batch::{Batch, Records, StoreError},
    format::{Checksum, Meta, checksum},
    keys,
    upgrade::FORMAT_BEFORE_RAFT,
    value::{decode, encode},
};

/// How long another process (an operator's shell on the file) is waited for; two masters don't get this far.
pub(super) const BUSY_LIMIT: Duration = Duration::from_secs(3);

pub(super) const RECORDS: &str = "CREATE TABLE records (key TEXT PRIMARY KEY, value TEXT NOT NULL, checksum BLOB NOT NULL) \
     WITHOUT ROWID";
/// The archive: a table of its own, so that reading all live records touches none of its pages.
pub(super) const ARCHIVE: &str = "CREATE TABLE archive (key TEXT PRIMARY KEY, value TEXT NOT NULL, checksum BLOB NOT NULL) \
     WITHOUT ROWID";

/// Up to where the log of the group is applied: one row, which only that log's library understands.
pub(super) const POSITION: &str =
    "CREATE TABLE position (id INTEGER PRIMARY KEY CHECK (id = 0), value BLOB NOT NULL)";

/// Writes what a batch changes; the store's record of itself is for the caller to write.
pub(super) fn apply(transaction: &Transaction<'_>, meta: &mut Meta, batch: &Batch) -> rusqlite::Result<()> {
    for key in &batch.purges {
        purge(transaction, meta, key)?;
    }
    for key in &batch.deletes {
        delete(transaction, meta, key)?;
    }
    for (key, value) in &batch.puts {
        put(transaction, meta, key, value)?;
    }
    for key in &batch.archives {
        archive(transaction, meta, key)?;
    }
    Ok(())
}

pub(super) fn position(connection: &Connection) -> rusqlite::Result<Option<Vec<u8>>> {
    connection.query_row("SELECT value FROM position", [], |row| row.get(0)).optional()
}

pub(super) fn put_position(connection: &Connection, position: &[u8]) -> rusqlite::Result<()> {
    let put = "INSERT OR REPLACE INTO position VALUES (0, ?1)";
    connection.prepare_cached(put)?.execute([position]).map(drop)
}

pub(super) fn put(
    transaction: &Transaction<'_>,
    meta: &mut Meta,
    key: &str,
    value: &str,
) -> rusqlite::Result<()> {
    assert_ne!(key, keys::META, "the store writes its record of itself");
    remember_gone(transaction, meta, key)?;
    meta.add(&checksum(key, value));
    put_row(transaction, key, value)
}

fn delete(transaction: &Transaction<'_>, meta: &mut Meta, key: &str) -> rusqlite::Result<()> {
    remember_gone(transaction, meta, key)?;
    delete_row(transaction, key)
}

/// Moves a live record to the archive, with the checksum that it has, so that damage can't hide behind a new one.
fn archive(transaction: &Transaction<'_>, meta: &mut Meta, key: &str) -> rusqlite::Result<()> {
    let Some(moved) = checksum_in(transaction, "records", key)? else { return Ok(()) };
    if let Some(old) = checksum_in(transaction, "archive", key)? {
        meta.remove_archived(&old);
    }
    let copy = "INSERT OR REPLACE INTO archive SELECT key, value, checksum FROM records WHERE key = ?1";
    transaction.prepare_cached(copy)?.execute([key])?;
    meta.add_archived(&moved);
    meta.remove(&moved);
    delete_row(transaction, key)
}

/// Deletes an archived record, even a damaged one: an error here would stop every master candidate at the same entry.
fn purge(transaction: &Transaction<'_>, meta: &mut Meta, key: &str) -> rusqlite::Result<()> {
    let mut delete = transaction.prepare_cached("DELETE FROM archive WHERE key = ?1 RETURNING checksum")?;
    let old = delete.query_row([key], |row| Ok(row.get::<_, Checksum>(0).unwrap_or_default())).optional()?;
    if let Some(old) = old {
        meta.remove_archived(&old);
    }
    Ok(())
}

/// Replaces the value of an archived record that has this key and checksum.
pub(super) fn replace_archived(
    transaction: &Transaction<'_>,
    meta: &mut Meta,
    (key, old): (&str, &Checksum),
    value: &str,
) -> rusqlite::Result<()> {
    let new = checksum(key, value);
    meta.remove_archived(old);
    meta.add_archived(&new);
    let update = "UPDATE archive SET value = ?2, checksum = ?3 WHERE key = ?1";
    transaction.prepare_cached(update)?.execute(params![key, value, new]).map(drop)
}

/// Takes the record that is about to be replaced or deleted out of the sum.
fn remember_gone(transaction: &Transaction<'_>, meta: &mut Meta, key: &str) -> rusqlite::Result<()> {
    if let Some(old) = checksum_in(transaction, "records", key)? {
        meta.remove(&old);
    }
    Ok(())
}

fn checksum_in(transaction: &Transaction<'_>, table: &str, key: &str) -> rusqlite::Result<Option<Checksum>> {
    let sql = format!("SELECT checksum FROM {table} WHERE key = ?1");
    let mut old = transaction.prepare_cached(&sql)?;
    old.query_row([key], |row| row.get::<_, Checksum>(0)).optional()
}

fn delete_row(transaction: &Transaction<'_>, key: &str) -> rusqlite::Result<()> {
    transaction.prepare_cached("DELETE FROM records WHERE key = ?1")?.execute([key]).map(drop)
}

pub(super) fn put_meta(transaction: &Transaction<'_>, meta: &Meta) -> rusqlite::Result<()> {
    put_row(transaction, keys::META, &encode(meta))
}

fn put_row(transaction: &Transaction<'_>, key: &str, value: &str) -> rusqlite::Result<()> {
    let put = "INSERT INTO records (key, value, checksum) VALUES (?1, ?2, ?3) \
               ON CONFLICT (key) DO UPDATE SET value = excluded.value, checksum = excluded.checksum";
    transaction.prepare_cached(put)?.execute(params![key, value, checksum(key, value)])?;
    Ok(())
}

/// Reads the store's record of itself, refuses a format newer than `known`, and only then looks for the other tables.
pub(super) fn read_meta(connection: &Connection, path: &Path, known: u32) -> Result<Meta, StoreError> {
    let error = |source| read_error(path, source);
    let has = |table: &str| {
        let sql = "SELECT count(*) FROM sqlite_schema WHERE type = 'table' AND name = ?1";
        connection.query_row(sql, [table], |row| row.get::<_, i64>(0)).map(|count| count == 1)
    };
    if !has("records").map_err(error)? {
        return Err(StoreError::NotAStore { path: path.to_owned() });
    }
    let damaged = |key| StoreError::DamagedRecord { path: path.to_owned(), key };
    let sql = "SELECT key, value, checksum FROM records WHERE key = ?1";
    let read = connection.query_row(sql, [keys::META], |row| Ok(read_row(row))).optional().map_err(error)?;
    let (key, value, _) = read.ok_or_else(|| damaged(keys::META.to_owned()))?.map_err(damaged)?;
    let record: serde_json::Value = serde_json::from_str(&value).unwrap_or_default();
    let found = record["data"]["format"].as_u64().map(|found| u32::try_from(found).unwrap_or(u32::MAX));
    if let Some(found) = found.filter(|found| *found > known) {
        return Err(StoreError::Newer { path: path.to_owned(), found, known });
    }
    let meta: Meta = decode(&key, &value)?;
    let position = (meta.format != FORMAT_BEFORE_RAFT).then_some("position");
    for table in ["archive"].into_iter().chain(position) {
        if !has(table).map_err(error)? {
            let what = format!("its table {table} is missing");
            return Err(StoreError::Damaged { path: path.to_owned(), what });
        }
    }
    Ok(meta)
}

/// All live records, each checked, and all of them against the store's record of itself.
pub(super) fn load(connection: &Connection, path: &Path, meta: &Meta) -> Result<Records, StoreError> {
    let mut records = Vec::new();
    let mut counted = Meta::new(meta.format);
    each(connection, path, "SELECT key, value, checksum FROM records", [], |key, value, sum| {
        if key != keys::META {
            counted.add(&sum);
            records.push((key, value));
        }
    })?;
    meta.check(&counted).map_err(|what| StoreError::Damaged { path: path.to_owned(), what })?;
    // In the order of their keys, as they come: that is faster than to insert each.
    Ok(records.into_iter().collect())
}

/// Reads the whole archive: each record is checked, and all of them against the store's record of itself.
pub(super) fn check_archive(connection: &Connection, path: &Path, meta: &Meta) -> Result<(), StoreError> {
    let mut counted = Meta::new(meta.format);
    let sql = "SELECT key, value, checksum FROM archive";
    each(connection, path, sql, [], |_, _, sum| counted.add_archived(&sum))?;
    meta.check_archive(&counted).map_err(|what| StoreError::Damaged { path: path.to_owned(), what })
}

/// The record of a table with this key, checked.
pub(super) fn one(
    connection: &Connection,
    path: &Path,
    table: &str,
    key: &str,
) -> Result<Option<String>, StoreError> {
    let mut found = None;
    let sql = format!("SELECT key, value, checksum FROM {table} WHERE key = ?1");
    each(connection, path, &sql, [key], |_, value, _| found = Some(value))?;
    Ok(found)
}

/// Goes over the rows that a statement gives, each checked.
pub(super) fn each(
    connection: &Connection,
    path: &Path,
    sql: &str,
    parameters: impl rusqlite::Params,
    mut take: impl FnMut(String, String, Checksum),
) -> Result<(), StoreError> {
    each_row(connection, path, sql, parameters, |read| {
        let (key, value, sum) =
            read.map_err(|key| StoreError::DamagedRecord { path: path.to_owned(), key })?;
        take(key, value, sum);
        Ok(())
    })
}

/// Goes over the rows that a statement gives; of one that does not fit its checksum the key.
pub(super) fn each_row(
    connection: &Connection,
    path: &Path,
    sql: &str,
    parameters: impl rusqlite::Params,
    mut take: impl FnMut(Result<(String, String, Checksum), String>) -> Result<(), StoreError>,
) -> Result<(), StoreError> {
    let error = |source| read_error(path, source);
    let mut statement = connection.prepare_cached(sql).map_err(error)?;
    let mut rows = statement.query(parameters).map_err(error)?;
    while let Some(row) = rows.next().map_err(error)? {
        take(read_row(row))?;
    }
    Ok(())
}

/// A row's key, value and checksum; the key alone where they don't fit together.
fn read_row(row: &Row<'_>) -> Result<(String, String, Checksum), String> {
    let bytes = |index| row.get_ref(index).ok().and_then(|cell| cell.as_bytes().ok()).unwrap_or_default();
    let key = String::from_utf8_lossy(bytes(0)).into_owned();
    let Ok(value) = str::from_utf8(bytes(1)) else { return Err(key) };
    let sum = checksum(&key, value);
    match bytes(2) == sum {
        true => Ok((key, value.to_owned(), sum)),
        false => Err(key),
    }
}

/// An error of opening or reading: any cause but a busy file may be damage.
pub(super) fn read_error(path: &Path, source: rusqlite::Error) -> StoreError {
    let error = sqlite_error("read", path, source);
    if let StoreError::Sqlite { path, source, .. } = error {
        StoreError::Open { path, source }
    } else {
        error
    }
}

pub(super) fn sqlite_error(what: &'static str, path: &Path, source: rusqlite::Error) -> StoreError {
    let path = path.to_owned();
    match source.sqlite_error_code() {
        Some(ErrorCode::DatabaseBusy | ErrorCode::DatabaseLocked) => StoreError::InUse { path },
        Some(ErrorCode::DatabaseCorrupt) => StoreError::Damaged { path, what: source.to_string() },
        Some(ErrorCode::NotADatabase) => StoreError::NotAStore { path },
        Some(_) | None => StoreError::Sqlite { what, path, source },
    }
}
