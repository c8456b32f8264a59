//! The store as the group's log is applied to it: the same on every master candidate.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Mutex,
};

use muster_host::lock;
use muster_replica::{Machine, StoreCopy};
use rusqlite::{Connection, MAIN_DB};

use super::{
    batch::{Batch, Records, StoreError},
    files::{make_private, publish, remove_companions, remove_database},
    reader::Reader,
    sqlite::SqliteStore,
    tables::{self, sqlite_error},
};

/// A store's file, made when the first entry comes.
pub struct StoreMachine {
    path: PathBuf,
    store: Option<SqliteStore>,
}

impl StoreMachine {
    pub fn open(path: &Path) -> Result<Self, StoreError> {
        let there = path.try_exists().map_err(muster_host::failed("look for", path))?;
        let store = there.then(|| SqliteStore::open(path)).transpose()?;
        Ok(Self { path: path.to_owned(), store })
    }

    fn store(&mut self) -> Result<&mut SqliteStore, StoreError> {
        match &mut self.store {
            Some(store) => Ok(store),
            none => Ok(none.insert(SqliteStore::create(&self.path, &Records::new())?)),
        }
    }

    fn install(&mut self, file: &Path, position: &[u8]) -> Result<(), StoreError> {
        let mut new = SqliteStore::open(file)?;
        new.apply(Vec::new(), Some(position))?;
        new.close()?;
        if let Some(old) = self.store.take() {
            old.close()?;
        }
        // The log of the file of before must not be taken for this one's.
        remove_companions(&self.path)?;
        publish(file, &self.path)?;
        self.store = Some(SqliteStore::open(&self.path)?);
        Ok(())
    }
}

/// No bytes become more than so many times as many.
const EXPANSION_MAX: usize = 256;

/// A batch as it stands in the log, compressed: each entry is written twice on each member, and sent to the others.
pub fn entry_of(batch: &Batch) -> Vec<u8> {
    lz4_flex::compress_prepend_size(&postcard::to_stdvec(batch).expect("plain data can be encoded"))
}

fn batch_of(entry: &[u8]) -> io::Result<Batch> {
    let (size, compressed) = lz4_flex::block::uncompressed_size(entry).map_err(io::Error::other)?;
    if size / EXPANSION_MAX > compressed.len() {
        return Err(io::Error::other(format!("{size} bytes can't be in {}", compressed.len())));
    }
    let batch = lz4_flex::decompress(compressed, size).map_err(io::Error::other)?;
    postcard::from_bytes(&batch).map_err(io::Error::other)
}

impl Machine for StoreMachine {
    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        let position =
            self.store.as_ref().map(SqliteStore::position).transpose().map_err(io::Error::other)?;
        Ok(position.flatten())
    }

    fn apply(&mut self, entries: &[Vec<u8>], position: &[u8]) -> io::Result<()> {
        let batches = entries.iter().map(|entry| batch_of(entry)).collect::<Result<Vec<_>, _>>()?;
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
