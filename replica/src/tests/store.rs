//! A store as a member's owner would write it: entries in an SQLite file, in the order in which they were applied.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    sync::Mutex,
};

use rusqlite::{Connection, MAIN_DB, OptionalExtension};

use crate::{Machine, StoreCopy};

/// An entry that makes the store panic.
pub(super) const PANIC: &str = "panic";

pub(super) struct TestStore {
    pub(super) format: u32,
    path: PathBuf,
    connection: Connection,
}

struct TestCopy {
    position: Vec<u8>,
    reading: Mutex<Connection>,
}

fn open(path: &Path) -> io::Result<Connection> {
    let connection = Connection::open(path).map_err(io::Error::other)?;
    connection.busy_timeout(std::time::Duration::from_secs(5)).map_err(io::Error::other)?;
    let tables = "PRAGMA journal_mode = WAL; PRAGMA synchronous = NORMAL;
        CREATE TABLE IF NOT EXISTS entries(number INTEGER PRIMARY KEY, entry BLOB NOT NULL);
        CREATE TABLE IF NOT EXISTS position(id INTEGER PRIMARY KEY CHECK (id = 0), value BLOB NOT NULL);";
    connection.execute_batch(tables).map_err(io::Error::other)?;
    Ok(connection)
}

fn position(connection: &Connection) -> io::Result<Option<Vec<u8>>> {
    let position = connection.query_row("SELECT value FROM position", [], |row| row.get(0));
    position.optional().map_err(io::Error::other)
}

impl TestStore {
    pub(super) fn open(path: &Path) -> Self {
        Self { format: 1, path: path.to_owned(), connection: open(path).unwrap() }
    }
}

/// All entries that a store's file has.
pub(super) fn entries(path: &Path) -> Vec<String> {
    let connection = open(path).unwrap();
    let mut select = connection.prepare("SELECT entry FROM entries ORDER BY number").unwrap();
    let entries = select.query_map([], |row| row.get::<_, Vec<u8>>(0)).unwrap();
    entries.map(|entry| String::from_utf8(entry.unwrap()).unwrap()).collect()
}

impl Machine for TestStore {
    fn formats(&self) -> crate::Formats {
        let sent = muster_host::ClusterLevel::new(self.format);
        crate::Formats { accepted: self.format - 1..=self.format, sent }
    }

    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        position(&self.connection)
    }

    fn apply(&mut self, entries: &[Vec<u8>], position: &[u8]) -> io::Result<()> {
        assert!(entries.iter().all(|entry| entry != PANIC.as_bytes()), "as the test wants");
        let transaction = self.connection.transaction().map_err(io::Error::other)?;
        for entry in entries {
            if entry == b"broken" {
                return Err(io::Error::other("the store's disk is broken"));
            }
            let insert = "INSERT INTO entries(entry) VALUES (?1)";
            transaction.execute(insert, [entry]).map_err(io::Error::other)?;
        }
        let set = "INSERT OR REPLACE INTO position VALUES (0, ?1)";
        transaction.execute(set, [position]).map_err(io::Error::other)?;
        transaction.commit().map_err(io::Error::other)
    }

    fn snapshot(&mut self) -> io::Result<Box<dyn StoreCopy>> {
        let reading = open(&self.path)?;
        reading.execute_batch("BEGIN").map_err(io::Error::other)?;
        let position = position(&reading)?.unwrap();
        for suffix in ["-wal", ""] {
            File::open(format!("{}{suffix}", self.path.display()))?.sync_data()?;
        }
        Ok(Box::new(TestCopy { position, reading: Mutex::new(reading) }))
    }

    fn install(&mut self, file: &Path, position: &[u8]) -> io::Result<()> {
        self.connection = Connection::open_in_memory().map_err(io::Error::other)?;
        for suffix in ["-wal", "-shm"] {
            let path = format!("{}{suffix}", self.path.display());
            if Path::new(&path).exists() {
                fs::remove_file(path)?;
            }
        }
        fs::rename(file, &self.path)?;
        self.connection = open(&self.path)?;
        self.apply(&[], position)
    }
}

impl StoreCopy for TestCopy {
    fn position(&self) -> Vec<u8> {
        self.position.clone()
    }

    fn write_to(&self, file: &Path) -> io::Result<()> {
        self.reading.lock().unwrap().backup(MAIN_DB, file, None::<fn(_)>).map_err(io::Error::other)
    }
}
