//! Stores the entries of the trash that this node may free, in one file each.
//!
//! A record is marked as freed before any of its data is deleted, and under the same lock as a reclaim. So a restore gets all of
//! the data or fails. The mark is a new name of the file, which needs no space.

use std::{collections::BTreeMap, fs, path::PathBuf, sync::Mutex};

use muster_core::{calls::TrashData, storage::Pool};
use muster_host::{JsonFormat, error_chain, failed, lock, remove_file_durably};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::storage::{PoolSet, StorageError, file_uuid, names, sync_dir};

const FORMAT: JsonFormat = JsonFormat { version: 1 };
const KEPT: &str = "json";
const FREED: &str = "freed";

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum State {
    #[default]
    Kept,
    /// Given up, but perhaps not deleted yet.
    Freeing,
    Freed,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Record {
    pub(crate) data: TrashData,
    pub(crate) created_ms: u64,
    pub(crate) cluster: Uuid,
    pub(crate) pools: Vec<Pool>,
    #[serde(skip)]
    pub(crate) state: State,
}

impl Record {
    pub(crate) fn pool_set(&self) -> PoolSet {
        PoolSet { cluster: self.cluster, pools: self.pools.clone() }
    }
}

/// The records of a node. Changes block until they are durable.
pub(crate) struct Records {
    folder: PathBuf,
    records: Mutex<BTreeMap<Uuid, Record>>,
}

impl Records {
    /// Reads all records. The data of a damaged one stays until its entry expires.
    pub(crate) fn open(folder: PathBuf) -> Result<Self, StorageError> {
        fs::create_dir_all(&folder).map_err(failed("create", &folder))?;
        let mut records = BTreeMap::new();
        for name in names(&folder).map_err(failed("list", &folder))? {
            let Some((stem, extension @ (KEPT | FREED))) = name.split_once('.') else { continue };
            let Some(entry) = file_uuid(stem) else { continue };
            let state = if extension == FREED { State::Freeing } else { State::Kept };
            match FORMAT.read::<Record>(&folder.join(&name)) {
                Err(error) if error.is_damage() => {
                    tracing::warn!(error = error_chain(&error), "ignoring a record of the trash")
                }
                read => records.extend(read?.map(|record| (entry, Record { state, ..record }))),
            }
        }
        Ok(Records { folder, records: Mutex::new(records) })
    }

    fn path(&self, entry: Uuid, state: State) -> PathBuf {
        self.folder.join(format!("{entry}.{}", if state == State::Kept { KEPT } else { FREED }))
    }

    /// Returns those that `select` maps to a value.
    pub(crate) fn collect<T>(&self, select: impl FnMut(&Record) -> Option<T>) -> Vec<T> {
        lock(&self.records).values().filter_map(select).collect()
    }

    /// Adds a record, unless its entry has one.
    pub(crate) fn keep(&self, record: Record) {
        let (entry, mut records) = (record.data.entry, lock(&self.records));
        if records.contains_key(&entry) {
            return;
        }
        // On a full disk, the entry must give way all the more.
        if let Err(error) = FORMAT.write(&self.path(entry, State::Kept), &record) {
            tracing::warn!(%entry, error = error_chain(&error), "keeping a record of the trash only in memory");
        }
        records.insert(entry, record);
    }

    /// Removes a record, so that its data is no longer freed. Returns false if that has happened already.
    pub(crate) fn reclaim(&self, entry: Uuid) -> Result<bool, StorageError> {
        let mut records = lock(&self.records);
        if records.get(&entry).is_some_and(|record| record.state != State::Kept) {
            return Ok(false);
        }
        self.remove(&mut records, entry).map(|()| true)
    }

    /// Removes a record in any state.
    pub(crate) fn forget(&self, entry: Uuid) -> Result<(), StorageError> {
        self.remove(&mut lock(&self.records), entry)
    }

    fn remove(&self, records: &mut BTreeMap<Uuid, Record>, entry: Uuid) -> Result<(), StorageError> {
        let Some(record) = records.get(&entry) else { return Ok(()) };
        let path = self.path(entry, record.state);
        if path.exists() {
            remove_file_durably(&path)?;
        }
        records.remove(&entry);
        Ok(())
    }

    /// Gives an entry up, and returns its record. Returns `None` if it has been reclaimed or deleted.
    pub(crate) fn begin_freeing(&self, entry: Uuid) -> Result<Option<Record>, StorageError> {
        let mut records = lock(&self.records);
        let Some(record) = records.get_mut(&entry).filter(|record| record.state != State::Freed) else {
            return Ok(None);
        };
        let kept = self.path(entry, State::Kept);
        if kept.exists() {
            fs::rename(&kept, self.path(entry, State::Freeing)).map_err(failed("rename", &kept))?;
            sync_dir(&self.folder).map_err(failed("sync", &self.folder))?;
        }
        record.state = State::Freeing;
        Ok(Some(record.clone()))
    }

    pub(crate) fn end_freeing(&self, entry: Uuid) {
        lock(&self.records).entry(entry).and_modify(|record| record.state = State::Freed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_entry_is_either_reclaimed_or_freed_even_after_a_restart() {
        let folder = tempfile::tempdir().unwrap();
        let open = || Records::open(folder.path().to_owned()).unwrap();
        let [first, second] = [1, 2].map(Uuid::from_u128);
        for entry in [first, second] {
            let data = TrashData {
                entry,
                project: entry,
                volumes: vec![entry.into()],
                exports: vec![],
                generations: vec![],
            };
            open().keep(Record {
                data,
                created_ms: 1,
                cluster: Uuid::nil(),
                pools: vec![],
                state: State::Kept,
            });
        }
        assert!(open().reclaim(first).unwrap());
        assert!(open().begin_freeing(first).unwrap().is_none());
        assert!(open().begin_freeing(second).unwrap().is_some());
        assert!(!open().reclaim(second).unwrap());
        assert_eq!(open().collect(|record| Some(record.state)), [State::Freeing]);
        open().forget(second).unwrap();
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 0);
    }
}
