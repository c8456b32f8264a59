//! The replicated store that the master writes: a commit returns once it is on the disks of a quorum of the master
//! candidates.

use std::path::Path;

use muster_host::ClusterLevel;
use muster_replica::{CommitError, Replica};
use tokio::{runtime::Handle, task::block_in_place};

use super::{
    batch::{Batch, Records, Store, StoreError},
    entry::entry_of,
    reader::Reader,
};

/// The master's handle for replicated commits, valid while this member leads in one term. After that, and after any
/// error, it is unknown whether the last batch was committed, and the process must restart.
pub struct ReplicatedStore {
    replica: Replica,
    term: u64,
    level: ClusterLevel,
    runtime: Handle,
    reader: Reader,
}

impl ReplicatedStore {
    /// That of a member which leads in this term. Must be called within a runtime.
    pub fn new(replica: Replica, term: u64, level: ClusterLevel, path: &Path) -> Result<Self, StoreError> {
        // The first entry makes the file.
        write_out(&replica)?;
        Ok(Self { replica, term, level, runtime: Handle::current(), reader: Reader::open(path)? })
    }

    /// The file, with all that was committed.
    fn reader(&self) -> Result<&Reader, StoreError> {
        write_out(&self.replica)?;
        Ok(&self.reader)
    }

    /// One live record.
    pub(crate) fn record(&self, key: &str) -> Result<Option<String>, StoreError> {
        self.reader()?.record(key)
    }
}

fn write_out(replica: &Replica) -> Result<(), CommitError> {
    replica.write_out().map_err(|error| CommitError::Failed(error.to_string()))
}

impl Store for ReplicatedStore {
    fn load(&self) -> Result<Records, StoreError> {
        self.reader()?.load()
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        let committed = self.replica.commit(self.term, entry_of(self.level.number(), batch));
        Ok(block_in_place(|| self.runtime.block_on(committed))?)
    }

    fn archived_count(&self) -> u64 {
        // What can't be read now is told by whoever reads a job.
        self.reader().and_then(Reader::meta).map_or(0, |meta| meta.archived)
    }

    fn archived(&self, key: &str) -> Result<Option<String>, StoreError> {
        self.reader()?.archived(key)
    }
}
