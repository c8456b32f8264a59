//! The store as the Raft state machine: applying the log gives the same contents on every master candidate.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Mutex,
};

use muster_host::{NewerFormat, lock};
use muster_replica::{Machine, StoreCopy};
use rusqlite::{Connection, MAIN_DB};

use super::{
    batch::{Batch, Records, StoreError},
    files::{make_private, publish, remove_companions, remove_database},
    reader::Reader,
    sqlite::SqliteStore,
    tables::{self, sqlite_error},
    upgrade::{FORMAT, FORMAT_FIRST_PURGES, FORMAT_FIRST_RAFT, Format},
};

/// A store's file, made when the first entry comes.
pub struct StoreMachine {
    path: PathBuf,
    format: Format,
    store: Option<SqliteStore>,
}

impl StoreMachine {
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        Self::open_as(path, FORMAT)
    }

    /// Opens the store as a program that knows this format does.
    pub(super) fn open_as(path: &Path, format: Format) -> Result<Self, StoreError> {
        let there = path.try_exists().map_err(muster_host::failed("check for", path))?;
        let store = there.then(|| SqliteStore::open_as(path, &format)).transpose()?;
        Ok(Self { path: path.to_owned(), format, store })
    }

    fn store(&mut self) -> Result<&mut SqliteStore, StoreError> {
        match &mut self.store {
            Some(store) => Ok(store),
            none => Ok(none.insert(SqliteStore::create(&self.path, &Records::new())?)),
        }
    }

    fn install(&mut self, file: &Path, position: &[u8]) -> Result<(), StoreError> {
        // The copy of an older leader is migrated by this.
        let mut new = SqliteStore::open_as(file, &self.format)?;
        new.apply(Vec::new(), Some(position))?;
        new.close()?;
        if let Some(old) = self.store.take() {
            old.close()?;
        }
        // The log of the file of before must not be taken for this one's.
        remove_companions(&self.path)?;
        publish(file, &self.path)?;
        self.store = Some(SqliteStore::open_as(&self.path, &self.format)?);
        Ok(())
    }
}

/// Precedes an entry's format. An entry of release 8560023 begins with its size instead, which is never this large.
const ENTRY_MAGIC: [u8; 4] = [0xff; 4];

/// Encodes a batch for the log: its format, then the batch, compressed. Each entry is written twice on each member, and sent to the
/// others.
pub fn entry_of(batch: &Batch) -> Vec<u8> {
    let batch = match &batch.purges[..] {
        [] => postcard::to_vec(batch),
        purges => postcard::to_vec(&(batch, purges)),
    };
    let batch = batch.expect("plain data can be encoded");
    [&ENTRY_MAGIC[..], &FORMAT.version.to_le_bytes(), &lz4_flex::block::compress_prepend_size(&batch)]
        .concat()
}

/// Decodes an entry, and migrates that of an older leader to `format`.
fn batch_of(entry: &[u8], format: &Format) -> io::Result<Batch> {
    let (found, entry) = match entry.strip_prefix(&ENTRY_MAGIC).and_then(<[u8]>::split_first_chunk) {
        Some((found, rest)) => (u32::from_le_bytes(*found), rest),
        None => (FORMAT_FIRST_RAFT, entry),
    };
    NewerFormat::check("an entry of the Raft log", found, format.version).map_err(io::Error::other)?;
    let damaged = |error: &dyn std::fmt::Debug| {
        io::Error::other(format!("an entry of the Raft log is damaged: {error:?}"))
    };
    let bytes = lz4_flex::block::decompress_size_prepended(entry).map_err(|error| damaged(&error))?;
    let (mut batch, rest): (Batch, _) = postcard::take_from_bytes(&bytes).map_err(|error| damaged(&error))?;
    if !rest.is_empty() {
        batch.purges = match postcard::take_from_bytes::<Vec<String>>(rest) {
            Ok((purges, [])) if found >= FORMAT_FIRST_PURGES && !purges.is_empty() => purges,
            Ok(_) | Err(_) => {
                let count = rest.len();
                return Err(io::Error::other(format!(
                    "{count} unknown bytes follow an entry of the Raft log"
                )));
            }
        };
    }
    format.upgrade_batch(found, batch).map_err(io::Error::other)
}

impl Machine for StoreMachine {
    fn format(&self) -> u32 {
        self.format.version
    }

    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        let position =
            self.store.as_ref().map(SqliteStore::position).transpose().map_err(io::Error::other)?;
        Ok(position.flatten())
    }

    fn apply(&mut self, entries: &[Vec<u8>], position: &[u8]) -> io::Result<()> {
        let batches =
            entries.iter().map(|entry| batch_of(entry, &self.format)).collect::<Result<Vec<_>, _>>()?;
        self.store().and_then(|store| store.apply(batches, Some(position))).map_err(io::Error::other)
    }

    fn snapshot(&mut self) -> io::Result<Box<dyn StoreCopy>> {
        self.store().and_then(|store| store.sync()).map_err(io::Error::other)?;
        Ok(Box::new(Moment::of(&self.path).map_err(io::Error::other)?))
    }

    fn install(&mut self, file: &Path, position: &[u8]) -> io::Result<()> {
        StoreMachine::install(self, file, position).map_err(io::Error::other)
    }
}

/// The store as it was at a moment: a transaction that reads. It costs nothing until it is written to a file.
struct Moment {
    path: PathBuf,
    reader: Mutex<Reader>,
    position: Vec<u8>,
}

impl Moment {
    fn of(path: &Path) -> Result<Self, StoreError> {
        let reader = Reader::open(path)?;
        let error = |source| sqlite_error("read", path, source);
        reader.connection().execute_batch("BEGIN").map_err(error)?;
        let position = tables::position(reader.connection()).map_err(error)?.unwrap_or_default();
        Ok(Self { path: path.to_owned(), reader: Mutex::new(reader), position })
    }

    fn write_to(&self, file: &Path) -> Result<(), StoreError> {
        remove_database(file)?;
        make_private(file)?;
        let reader = lock(&self.reader);
        let connection: &Connection = reader.connection();
        connection
            .backup(MAIN_DB, file, None::<fn(_)>)
            .map_err(|source| sqlite_error("copy", &self.path, source))
    }
}

impl StoreCopy for Moment {
    fn position(&self) -> Vec<u8> {
        self.position.clone()
    }

    fn write_to(&self, file: &Path) -> io::Result<()> {
        Moment::write_to(self, file).map_err(io::Error::other)
    }
}
