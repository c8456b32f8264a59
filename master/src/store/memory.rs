//! An in-memory store, used by the master before there is a cluster, and by the simulator.

use super::batch::{Batch, Records, Store, StoreError};

/// A store whose records last as long as the process.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MemoryStore {
    records: Records,
    archive: Records,
}

impl MemoryStore {
    /// A store with these records.
    pub fn new(records: Records) -> Self {
        Self { records, ..Self::default() }
    }

    /// All that there is, as a batch that makes the same of an empty store.
    pub fn into_batch(self) -> Batch {
        let archives = self.archive.keys().cloned().collect();
        // A finished job that is listed has two records of different keys: none is in both tables.
        Batch { puts: self.records.into_iter().chain(self.archive).collect(), archives, ..Batch::default() }
    }
}

impl Store for MemoryStore {
    fn load(&self) -> Result<Records, StoreError> {
        Ok(self.records.clone())
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        for key in &batch.purges {
            self.archive.remove(key);
        }
        for key in &batch.deletes {
            self.records.remove(key);
        }
        self.records.extend(batch.puts.iter().cloned());
        for key in &batch.archives {
            self.archive.extend(self.records.remove_entry(key));
        }
        Ok(())
    }

    fn archived_count(&self) -> u64 {
        u64::try_from(self.archive.len()).unwrap_or(u64::MAX)
    }

    fn archived(&self, key: &str) -> Result<Option<String>, StoreError> {
        Ok(self.archive.get(key).cloned())
    }
}
