//! Records the entries that a job adds to the trash, and ends those that have expired or that a node has freed.

use uuid::Uuid;

use super::{Engine, Now};
use crate::{
    edit::Edit,
    model::{CleanupId, Cluster, TrashEntry},
};

/// The nodes' reports about entries.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct TrashNews {
    /// A node has deleted their data, because it needed the space.
    pub freed: Vec<Uuid>,
    /// Their volumes have been used again, by a commit that the configuration has lost.
    pub reused: Vec<Uuid>,
}

fn is_unconfirmed(cluster: &Cluster, entry: &TrashEntry) -> bool {
    let is_held = |id: &CleanupId| cluster.unconfirmed.cleanups.contains(id);
    cluster.deletions_of(entry).any(|(id, _)| is_held(id))
}

impl Engine {
    /// Removes the entries whose time is over. Their deletions are then retried like any other cleanup.
    pub(super) fn expire_trash(&mut self, now: Now) {
        let Some(cluster) = &self.cluster else { return };
        let mut edits = Vec::new();
        for entry in cluster.expired_trash(now.wall_ms) {
            let is_wanted =
                self.jobs.values().any(|job| !job.done() && job.submission.op.trash_entry() == Some(entry));
            if !is_wanted && !is_unconfirmed(cluster, &cluster.trash[&entry]) {
                edits.push(Edit::TrashRemove { entry });
            }
        }
        if !edits.is_empty() {
            self.apply(edits);
        }
    }

    pub(super) fn trash_reported(&mut self, TrashNews { freed, reused }: TrashNews) {
        let Some(cluster) = &self.cluster else { return };
        let expirable = |uuid: &Uuid| cluster.trash.get(uuid).filter(|entry| !entry.is_pinned());
        let mut edits = Vec::new();
        for entry in freed.iter().filter_map(expirable) {
            edits.push(Edit::TrashRemove { entry: entry.uuid });
        }
        for entry in reused.iter().filter_map(expirable) {
            edits.push(Edit::TrashPut { entry: Box::new(TrashEntry { period_ms: None, ..entry.clone() }) });
        }
        if !edits.is_empty() {
            self.apply(edits);
            self.retry();
        }
    }
}
