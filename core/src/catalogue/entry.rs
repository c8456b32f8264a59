//! A backup as the catalogue sees it, wherever it is stored.

use uuid::Uuid;

use crate::{
    backup_state::State,
    hooks::timestamp,
    names::{NodeName, RemoteName},
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    Node(NodeName),
    Remote(RemoteName),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub id: Uuid,
    /// `None` if it is unknown.
    pub owner: Option<Uuid>,
    /// The name that the instance had at the time.
    pub name: String,
    pub cluster: Uuid,
    pub project: Option<Uuid>,
    /// `None` for a plain export.
    pub generation: Option<u32>,
    pub created_ms: u64,
    pub sequence: u64,
    pub place: Place,
    pub state: State,
    /// Whether its writer had lost the remote to a take-over.
    pub is_superseded: bool,
}

impl Entry {
    /// Returns its rank in the lineage of its owner.
    pub(super) fn rank(&self) -> (u64, Option<u32>) {
        (self.sequence, self.generation)
    }

    /// Whether both are the same backup, such as a generation and its upload.
    pub(super) fn is_copy_of(&self, other: &Entry) -> bool {
        (self.owner, self.generation, self.created_ms) == (other.owner, other.generation, other.created_ms)
    }

    /// Names it with its place and its time, such as `generation 2 of db on node3 from 2027-01-03T02:00:00Z`.
    pub fn describe(&self) -> String {
        let what = match self.generation {
            Some(number) => format!("generation {number}"),
            None => "the plain export".to_owned(),
        };
        let place = match &self.place {
            Place::Node(node) => node.to_string(),
            Place::Remote(remote) => format!("remote {remote}"),
        };
        let time = timestamp(self.created_ms / 1000 * 1000).replace(".000", "");
        format!("{what} of {} on {place} from {time}", self.name)
    }
}
