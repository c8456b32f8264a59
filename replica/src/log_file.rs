//! The log's SQLite file: entries, the vote and the member's id. Each row carries a checksum and the number of the
//! write that created it, from which [`WriteCounter`] detects a missing end.
//!
//! SQLite's `user_version` is the version of the rows' encoding. Release 8560023 left it at 0, which means 1.

use std::{
    fs::OpenOptions,
    io,
    os::unix::fs::OpenOptionsExt,
    path::{Path, PathBuf},
    sync::mpsc,
    time::Duration,
};

use muster_host::{MODE_PRIVATE, NewerFormat};
use openraft::entry::RaftEntry;
use rusqlite::{Connection, ErrorCode, OptionalExtension, params};
use uuid::Uuid;

use crate::{
    encoding::{Encoded, VERSION, decode, encode},
    types::{Entry, LogId, Vote, digest},
    write_counter::WriteCounter,
};

/// Entries are read and sent in portions of about so many bytes.
pub(crate) const PORTION_BYTES: usize = 4 << 20;
/// Writes that share a flush. What comes later waits for one flush more.
const GROUP_MAX: usize = 64;
/// A reader holds up nobody for longer than it takes to read a portion.
const BUSY_LIMIT: Duration = Duration::from_secs(5);

/// An error that makes a member's log unusable.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum LogError {
    #[error("could not open log {path}", path = .path.display())]
    Open {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    #[error("the end of log {path} is missing: {noted} writes were recorded, but it has {found}", path = .path.display())]
    Lost { path: PathBuf, noted: u64, found: u64 },
    #[error("log {path} is damaged: {what}", path = .path.display())]
    Damaged { path: PathBuf, what: String },
    #[error(transparent)]
    Newer(#[from] NewerFormat),
}

impl LogError {
    /// Tells a damaged file from one that can't be read now.
    pub(crate) fn of(path: &Path, source: io::Error) -> Self {
        let path = path.to_owned();
        match source.kind() == io::ErrorKind::InvalidData {
            true => Self::Damaged { path, what: source.to_string() },
            false => Self::Open { path, source },
        }
    }
}

/// One change of the file; it is given the number that its rows carry. There must be such a row, or the end seems to be missing.
pub(crate) type Write = Box<dyn FnOnce(&Connection, u64) -> rusqlite::Result<()> + Send>;
pub(crate) type Done = Box<dyn FnOnce(io::Result<()>) + Send>;

/// A request to the log's thread.
pub(crate) enum Request {
    Write(Write, Done),
    /// Closes the file. What was asked before is done by then, and nothing comes after it.
    Close(Done),
}

/// The state read from a log file.
#[derive(Debug)]
pub(crate) struct LogContents {
    pub(crate) id: Uuid,
    pub(crate) vote: Option<Vote>,
    pub(crate) purged: Option<LogId>,
    pub(crate) last: Option<LogId>,
    pub(crate) writes: u64,
}

pub(crate) fn connect(path: &Path) -> io::Result<Connection> {
    // SQLite gives the files beside this one the same mode. One that is there is left alone: to close it would drop the locks of
    // other connections.
    match OpenOptions::new().write(true).create_new(true).mode(MODE_PRIVATE).open(path) {
        Err(error) if error.kind() != io::ErrorKind::AlreadyExists => return Err(error),
        Ok(_) | Err(_) => {}
    }
    let connection = Connection::open(path).map_err(sql_error)?;
    connection.busy_timeout(BUSY_LIMIT).map_err(sql_error)?;
    let version: u32 =
        connection.query_row("PRAGMA user_version", [], |row| row.get(0)).map_err(sql_error)?;
    NewerFormat::check("the Raft log", version, VERSION).map_err(io::Error::other)?;
    connection
        .execute_batch(
            "PRAGMA journal_mode = WAL; PRAGMA synchronous = FULL; PRAGMA wal_autocheckpoint = 4000;
             CREATE TABLE IF NOT EXISTS log(
                 number INTEGER PRIMARY KEY, write INTEGER NOT NULL, digest BLOB NOT NULL, entry BLOB NOT NULL);
             CREATE TABLE IF NOT EXISTS state(
                 key TEXT PRIMARY KEY, write INTEGER NOT NULL, digest BLOB NOT NULL, value BLOB NOT NULL);",
        )
        .map_err(sql_error)?;
    if version == 0 {
        connection.pragma_update(None, "user_version", VERSION).map_err(sql_error)?;
    }
    Ok(connection)
}

fn damaged(path: &Path, what: &str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, format!("{what} of {} is damaged or missing", path.display()))
}

fn sql_error(error: rusqlite::Error) -> io::Error {
    let damaged = [Some(ErrorCode::DatabaseCorrupt), Some(ErrorCode::NotADatabase)];
    match damaged.contains(&error.sqlite_error_code()) {
        true => io::Error::new(io::ErrorKind::InvalidData, error),
        false => io::Error::other(error),
    }
}

fn state<T: Encoded>(connection: &Connection, path: &Path, key: &str) -> io::Result<Option<T>> {
    let mut select =
        connection.prepare("SELECT write, digest, value FROM state WHERE key = ?1").map_err(sql_error)?;
    let row = select.query_row([key], |row| {
        Ok((row.get::<_, i64>(0)?, row.get::<_, Vec<u8>>(1)?, row.get::<_, Vec<u8>>(2)?))
    });
    let Some((write, sum, value)) = row.optional().map_err(sql_error)? else { return Ok(None) };
    if sum != digest(write.cast_unsigned(), &value) {
        return Err(damaged(path, key));
    }
    decode(&value).map(Some)
}

pub(crate) fn set_state(
    connection: &Connection,
    write: u64,
    key: &str,
    value: &impl Encoded,
) -> rusqlite::Result<()> {
    let value = encode(value);
    let sum = digest(write, &value);
    let mut insert = connection.prepare_cached("INSERT OR REPLACE INTO state VALUES (?1, ?2, ?3, ?4)")?;
    insert.execute(params![key, write.cast_signed(), sum, value]).map(drop)
}

pub(crate) fn insert(connection: &Connection, write: u64, number: u64, entry: &[u8]) -> rusqlite::Result<()> {
    let mut insert = connection.prepare_cached("INSERT INTO log VALUES (?1, ?2, ?3, ?4)")?;
    insert.execute(params![number.cast_signed(), write.cast_signed(), digest(number, entry), entry]).map(drop)
}

/// Entries from `from` on and before `to`: at most so many bytes, but at least one entry. They follow each other, and are as
/// they were written.
pub(crate) fn read(
    connection: &Connection,
    path: &Path,
    (from, to): (u64, u64),
    bytes_max: usize,
) -> io::Result<Vec<Entry>> {
    let mut select = connection
        .prepare_cached(
            "SELECT number, digest, entry FROM log WHERE number >= ?1 AND number < ?2 ORDER BY number",
        )
        .map_err(sql_error)?;
    let mut rows = select.query([from.cast_signed(), to.cast_signed()]).map_err(sql_error)?;
    let (mut entries, mut bytes) = (Vec::<Entry>::new(), 0);
    while let Some(row) = rows.next().map_err(sql_error)? {
        let number = row.get::<_, i64>(0).map_err(sql_error)?.cast_unsigned();
        let sum: Vec<u8> = row.get(1).map_err(sql_error)?;
        let entry = row.get_ref(2).and_then(|entry| Ok(entry.as_blob()?)).map_err(sql_error)?;
        let follows = entries.last().is_none_or(|last| last.index() + 1 == number);
        if !follows || sum != digest(number, entry) {
            return Err(damaged(path, &format!("entry {number}")));
        }
        bytes += entry.len();
        if bytes > bytes_max && !entries.is_empty() {
            break;
        }
        entries.push(decode(entry)?);
    }
    Ok(entries)
}

/// Reads what stands beside the entries, and the last entry. A new file gets a new member's id: a member that comes back
/// without its log under its old id could vote for a leader that lacks commits.
pub(crate) fn look(connection: &Connection, path: &Path) -> io::Result<LogContents> {
    let id = match state(connection, path, "id")? {
        Some(id) => id,
        None => {
            let id = Uuid::new_v4();
            set_state(connection, 1, "id", &id).map_err(sql_error)?;
            id
        }
    };
    let purged: Option<LogId> = state(connection, path, "purged")?;
    let last: Option<i64> =
        connection.query_row("SELECT max(number) FROM log", [], |row| row.get(0)).map_err(sql_error)?;
    let last = match last.map(i64::cast_unsigned) {
        Some(number) => {
            read(connection, path, (number, number + 1), usize::MAX)?.pop().map(|entry| entry.log_id)
        }
        None => purged,
    };
    // Each write leaves its number in a row that no earlier write has touched since, or in the log's last entry.
    let writes: i64 = connection
        .query_row(
            "SELECT max((SELECT max(write) FROM state),
                        coalesce((SELECT write FROM log ORDER BY number DESC LIMIT 1), 0))",
            [],
            |row| row.get(0),
        )
        .map_err(sql_error)?;
    Ok(LogContents {
        id,
        vote: state(connection, path, "vote")?,
        purged,
        last,
        writes: writes.cast_unsigned(),
    })
}

/// Reads all entries: damage is found before others rely on this member.
pub(crate) fn check(connection: &Connection, path: &Path, found: &LogContents) -> Result<(), LogError> {
    let noted = WriteCounter::of(path).noted()?.unwrap_or_default();
    if noted > found.writes {
        return Err(LogError::Lost { path: path.to_owned(), noted, found: found.writes });
    }
    let begin = found.purged.map_or(0, |purged| purged.index() + 1);
    let end = found.last.map_or(0, |last| last.index() + 1);
    let mut next = begin;
    while next < end {
        let portion = read(connection, path, (next, end), PORTION_BYTES).unwrap_or_default();
        let Some(last) = portion.last().filter(|_| portion[0].index() == next) else {
            let intact =
                |number| read(connection, path, (number, number + 1), 1).is_ok_and(|one| !one.is_empty());
            let number = (next..end).find(|number| !intact(*number)).unwrap_or(next);
            return Err(LogError::of(path, damaged(path, &format!("entry {number}"))));
        };
        next = last.index() + 1;
    }
    Ok(())
}

/// The log's thread: commits what is queued, all of it at once, and tells those who wait. Ends at the first error, since what
/// comes later must not be on the disk without it.
pub(crate) fn write_all(
    mut connection: Connection,
    requests: mpsc::Receiver<Request>,
    mut writes: u64,
    mut witness: WriteCounter,
) {
    while let Ok(first) = requests.recv() {
        let mut close = None;
        let mut waiting = Vec::new();
        writes += 1;
        let written = connection.transaction().and_then(|transaction| {
            for request in std::iter::once(first).chain(requests.try_iter().take(GROUP_MAX - 1)) {
                match request {
                    Request::Write(write, done) => {
                        waiting.push(done);
                        write(&transaction, writes)?;
                    }
                    Request::Close(done) => {
                        close = Some(done);
                        break;
                    }
                }
            }
            transaction.commit()
        });
        if written.is_ok() && !waiting.is_empty() {
            witness.note(writes);
        }
        let failed = written.as_ref().err().map(ToString::to_string);
        for done in waiting {
            done(failed.clone().map_or(Ok(()), |error| Err(io::Error::other(error))));
        }
        if let Some(done) = close {
            drop(connection);
            done(Ok(()));
            return;
        }
        if failed.is_some() {
            return;
        }
    }
}
