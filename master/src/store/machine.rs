//! The store as the Raft state machine: applying the log gives the same contents on every master candidate.
//!
//! The first entry of the current format is the commit that raises the cluster's level: each candidate migrates its store there.

use std::{
    io,
    path::{Path, PathBuf},
    sync::Mutex,
};

use muster_host::{ClusterLevel, lock};
use muster_replica::{Formats, Machine, StoreCopy};
use rusqlite::{Connection, MAIN_DB};

use super::{
    batch::{Batch, StoreError},
    entry::batch_of,
    files::{make_private, publish, remove_companions, remove_database},
    format::Meta,
    reader::Reader,
    rollback_copy,
    sqlite::{SqliteStore, write_new},
    tables::{self, sqlite_error},
    upgrade::{FORMAT, Format},
};

/// A store's file, made when the first entry comes.
pub struct StoreMachine {
    path: PathBuf,
    format: Format,
    store: Option<SqliteStore>,
    level: ClusterLevel,
}

impl StoreMachine {
    /// Opens the store. `level` follows its format from now on.
    pub fn open(path: &Path, level: ClusterLevel) -> Result<Self, StoreError> {
        Self::open_as(path, FORMAT, level)
    }

    /// Opens the store as a program that knows this format does.
    pub(super) fn open_as(path: &Path, format: Format, level: ClusterLevel) -> Result<Self, StoreError> {
        let there = path.try_exists().map_err(muster_host::failed("check for", path))?;
        let store = there.then(|| SqliteStore::open_as(path, &format)).transpose()?;
        level.reset(store.as_ref().map_or(format.previous, SqliteStore::format));
        Ok(Self { path: path.to_owned(), format, store, level })
    }

    fn store(&mut self) -> Result<&mut SqliteStore, StoreError> {
        match &mut self.store {
            Some(store) => Ok(store),
            none => {
                // Only the log tells whether the cluster has the current level.
                write_new(&self.path, Meta::new(self.format.previous), &Batch::default(), None)?;
                Ok(none.insert(SqliteStore::open_as(&self.path, &self.format)?))
            }
        }
    }

    /// Applies batches, each of which comes with its format.
    fn apply_batches(&mut self, batches: Vec<(u32, Batch)>, position: &[u8]) -> Result<(), StoreError> {
        let (format, path, level) = (self.format, self.path.clone(), self.level.clone());
        let store = self.store()?;
        let upgraded = |to: u32, (found, batch)| format.up_to(to).upgrade_batch(found, batch);
        if let Some(raise) = batches.iter().position(|(found, _)| *found > store.format()) {
            let before = batches[..raise].iter().map(|batch| upgraded(store.format(), batch.clone()));
            rollback_copy::keep(store, &path, before.collect::<Result<_, _>>()?);
            // After a crash, the entries before this one are applied to the migrated store, like any older entries.
            store.raise(&format)?;
            level.raise(format.version);
        }
        let batches = batches.into_iter().map(|batch| upgraded(store.format(), batch));
        store.apply(batches.collect::<Result<_, _>>()?, Some(position))
    }

    fn install(&mut self, file: &Path, position: &[u8]) -> Result<(), StoreError> {
        let mut new = SqliteStore::open_as(file, &self.format)?;
        new.apply(Vec::new(), Some(position))?;
        self.level.raise(new.format());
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

impl Machine for StoreMachine {
    fn formats(&self) -> Formats {
        Formats { accepted: self.format.previous..=self.format.version, sent: self.level.clone() }
    }

    fn position(&mut self) -> io::Result<Option<Vec<u8>>> {
        let position =
            self.store.as_ref().map(SqliteStore::position).transpose().map_err(io::Error::other)?;
        Ok(position.flatten())
    }

    fn apply(&mut self, entries: &[Vec<u8>], position: &[u8]) -> io::Result<()> {
        let batches = entries
            .iter()
            .map(|entry| batch_of(entry, self.format.version))
            .collect::<Result<Vec<_>, _>>()?;
        self.apply_batches(batches, position).map_err(io::Error::other)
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
