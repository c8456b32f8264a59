//! The master's store: in memory until there is a cluster, then replicated to all master candidates until the cluster
//! is destroyed.
//!
//! A denied `init` therefore leaves nothing on disk. The first commit that contains the cluster's record creates the
//! Raft group and becomes its first entry, along with everything that was in memory. The commit that deletes that
//! record dissolves the group and drops the archived jobs; only the listed jobs remain, in memory.

use super::{
    batch::{Batch, Records, Store, StoreError},
    cluster::with_prefix,
    keys,
    memory::MemoryStore,
};

/// A factory that creates the store of a new cluster, and removes it.
pub trait StoreFactory: Send {
    /// Creates an empty store, whose first commit will be `first`.
    ///
    /// # Errors
    /// When there can be none here.
    fn found(&mut self, first: &Batch) -> Result<Box<dyn Store + Send>, StoreError>;

    /// Removes it.
    ///
    /// # Errors
    /// When the files can't be removed.
    fn end(&mut self) -> Result<(), StoreError>;
}

pub struct MasterStore {
    founder: Box<dyn StoreFactory>,
    memory: MemoryStore,
    /// That of the cluster, while there is one.
    kept: Option<Box<dyn Store + Send>>,
}

impl MasterStore {
    /// That of a host with this store, or with none.
    pub fn new(founder: Box<dyn StoreFactory>, kept: Option<Box<dyn Store + Send>>) -> Self {
        Self { founder, memory: MemoryStore::default(), kept }
    }

    fn present(&self) -> &dyn Store {
        match &self.kept {
            Some(kept) => &**kept,
            None => &self.memory,
        }
    }

    /// The cluster's making: what was in memory is kept from now on.
    fn commit_making(&mut self, batch: &Batch) -> Result<(), StoreError> {
        let mut memory = std::mem::take(&mut self.memory);
        memory.commit(batch)?;
        let first = memory.into_batch();
        let mut kept = self.founder.found(&first)?;
        kept.commit(&first)?;
        self.kept = Some(kept);
        Ok(())
    }

    /// The cluster's end: what was kept goes, the jobs stay in memory.
    fn commit_ending(&mut self, batch: &Batch) -> Result<(), StoreError> {
        let Some(mut kept) = self.kept.take() else { return self.memory.commit(batch) };
        let stays = |key: &String| {
            key.starts_with(keys::JOB)
                || key.starts_with(keys::FINISHED)
                || key == keys::NEXT_JOB
                || batch.puts.iter().any(|(put, _)| put == key)
        };
        let gone = kept.load()?.into_keys().filter(|key| !stays(key));
        let batch = Batch { deletes: gone.chain(batch.deletes.iter().cloned()).collect(), ..batch.clone() };
        // First there: if this process dies before the files are removed, the next one finds no cluster in them.
        kept.commit(&batch)?;
        self.memory = MemoryStore::new(kept.load()?);
        self.memory.commit(&Batch::archiving(listed_jobs(&*kept, &self.memory.load()?)?))?;
        drop(kept);
        self.founder.end()
    }
}

/// The whole records of the finished jobs that are listed.
fn listed_jobs(store: &dyn Store, records: &Records) -> Result<Vec<(String, String)>, StoreError> {
    let mut jobs = Vec::new();
    for id in with_prefix(records, keys::FINISHED).filter_map(|(key, _)| keys::finished_id(key)) {
        let key = keys::job(id);
        jobs.extend(store.archived(&key)?.map(|value| (key, value)));
    }
    Ok(jobs)
}

impl Store for MasterStore {
    fn load(&self) -> Result<Records, StoreError> {
        self.present().load()
    }

    fn commit(&mut self, batch: &Batch) -> Result<(), StoreError> {
        let has_cluster = batch.puts.iter().any(|(key, _)| key == keys::CLUSTER);
        if has_cluster && self.kept.is_none() {
            return self.commit_making(batch);
        }
        if !has_cluster && batch.deletes.iter().any(|key| key == keys::CLUSTER) {
            return self.commit_ending(batch);
        }
        match &mut self.kept {
            Some(kept) => kept.commit(batch),
            None => self.memory.commit(batch),
        }
    }

    fn archived_count(&self) -> u64 {
        self.present().archived_count()
    }

    fn archived(&self, key: &str) -> Result<Option<String>, StoreError> {
        self.present().archived(key)
    }
}
