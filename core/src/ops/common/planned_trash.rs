//! The part of a plan that concerns the trash.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{calls::Call, edit::Edit, model::TrashEntry, names::NodeName, storage::VolumeRef};

#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct PlannedTrash {
    pub entries: Vec<PlannedEntry>,
    /// Replaces the entries if a primary lacks a volume that they count on.
    pub fallback: Vec<PlannedEntry>,
    /// The lines that say which data is kept, for a confirmation prompt.
    pub lines: Vec<String>,
    /// Set by the operation, for the rule that fills the trash.
    #[serde(skip)]
    pub(crate) given_up: Vec<GivenUp>,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct PlannedEntry {
    pub entry: TrashEntry,
    /// The cleanups that it holds back. The commit adds those that the plan lacks.
    pub deletions: Vec<Call>,
}

/// A copy of a disk that may have writes which the instance continues without.
#[derive(Debug, Clone, PartialEq)]
pub(crate) struct GivenUp {
    pub(crate) disk: Uuid,
    pub(crate) node: NodeName,
    pub(crate) volume: VolumeRef,
}

impl PlannedTrash {
    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty() && self.lines.is_empty()
    }

    /// Iterates over the deletions that are held back, each with its entry.
    pub fn deletions(&self) -> impl Iterator<Item = (&Call, Uuid)> {
        self.entries
            .iter()
            .flat_map(|planned| planned.deletions.iter().map(|call| (call, planned.entry.uuid)))
    }

    /// Returns the entry that holds a cleanup back.
    pub fn holder_of(&self, cleanup: &Call) -> Option<Uuid> {
        self.deletions().find(|(call, _)| *call == cleanup).map(|(_, entry)| entry)
    }

    pub(crate) fn has_volume(&self, volume: &VolumeRef) -> bool {
        self.deletions().any(|(call, _)| call.deletes(volume.name))
    }

    /// Returns the edits that add the entries at a job's commit.
    pub(crate) fn edits(&self, job: u64, now_ms: u64) -> impl Iterator<Item = Edit> {
        self.entries.iter().map(move |planned| Edit::TrashPut {
            entry: Box::new(TrashEntry { job, created_ms: now_ms, ..planned.entry.clone() }),
        })
    }
}
