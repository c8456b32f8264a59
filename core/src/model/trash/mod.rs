//! The trash: data that jobs have removed or overwritten, and that can still be restored.
//!
//! A job plans its deletions as cleanups, whether or not there is a trash. An entry only holds some of them back, and records what
//! is needed to put the data back in place. When the entry goes, the cleanups run.

mod displacement;
mod entry;

use std::collections::BTreeSet;

use uuid::Uuid;

pub use self::{
    displacement::{Candidate, next_to_go},
    entry::{Part, SavedInstance, TrashContent, TrashEntry},
};
use super::{CleanupId, Cluster, Instance};
use crate::{
    calls::Cleanup,
    names::{InstanceName, NodeName},
    refusal::Refusal,
    storage::PoolName,
};

/// The most entries that the trash keeps, beside those that never expire.
pub const TRASH_ENTRIES_MAX: usize = 2_000;

impl Cluster {
    pub fn trash_entry(&self, uuid: Uuid) -> Result<&TrashEntry, Refusal> {
        self.trash.get(&uuid).ok_or_else(|| TrashEntry::unknown(uuid))
    }

    /// Iterates over the cleanups of the job that has made an entry.
    pub(crate) fn cleanups_beside(&self, entry: &TrashEntry) -> impl Iterator<Item = (&CleanupId, &Cleanup)> {
        let job = entry.job;
        self.cleanups.from(&CleanupId::new(job, 0)).take_while(move |(id, _)| id.job == job)
    }

    /// Iterates over the deletions that an entry holds back.
    pub fn deletions_of(&self, entry: &TrashEntry) -> impl Iterator<Item = (&CleanupId, &Cleanup)> {
        let uuid = entry.uuid;
        self.cleanups_beside(entry).filter(move |(_, cleanup)| cleanup.trash == Some(uuid))
    }

    /// Whether an entry holds a cleanup back.
    pub fn is_in_trash(&self, cleanup: &Cleanup) -> bool {
        cleanup.trash.is_some_and(|entry| self.trash.contains_key(&entry))
    }

    /// Whether the trash has a removed instance of exactly this name.
    pub(crate) fn has_trashed_instance(&self, name: &InstanceName) -> bool {
        self.trash.values().any(|entry| entry.name == *name && entry.part() == Some(Part::Instance))
    }

    pub(crate) fn trashed_instance(&self, uuid: Uuid) -> Option<&Instance> {
        let saved = self.trash.values().filter_map(TrashEntry::saved);
        saved
            .filter(|saved| saved.part == Part::Instance)
            .map(|saved| &saved.instance)
            .find(|instance| instance.uuid == uuid)
    }

    /// Returns the UUIDs of all instances, with those that can still come back from the trash.
    pub fn restorable_instances(&self) -> BTreeSet<Uuid> {
        let trashed = self.trash.values().filter(|entry| entry.part() == Some(Part::Instance));
        self.instances
            .values()
            .map(|instance| instance.uuid)
            .chain(trashed.filter_map(TrashEntry::owner))
            .collect()
    }

    /// Returns the space that no pressure frees in a pool of a node, in MiB.
    pub fn pinned_mib(&self, node: &NodeName, pool: &PoolName) -> u64 {
        let pinned = self.trash.values().filter(|entry| entry.is_pinned() && entry.node == *node);
        let disks = pinned.flat_map(TrashEntry::disks).filter(|disk| disk.volume.pool == *pool);
        disks.map(|disk| disk.size_mib).sum()
    }

    /// Lists the entries whose time is over, and then those that exceed [`TRASH_ENTRIES_MAX`].
    pub(crate) fn expired_trash(&self, now_ms: u64) -> Vec<Uuid> {
        let mut expired = Vec::new();
        let mut left = Vec::new();
        for entry in self.trash.values() {
            match entry.expires_ms() {
                Some(end_ms) if end_ms <= now_ms => expired.push(entry.uuid),
                Some(_) => {
                    left.push(Candidate {
                        entry: entry.uuid,
                        project: entry.project,
                        created_ms: entry.created_ms,
                    });
                }
                None => {}
            }
        }
        while left.len() > TRASH_ENTRIES_MAX
            && let Some(next) = next_to_go(&left)
        {
            left.retain(|candidate| candidate.entry != next);
            expired.push(next);
        }
        expired
    }
}
