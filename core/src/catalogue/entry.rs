//! A backup as the catalogue sees it, wherever it is stored.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    calls::Output,
    hooks::timestamp,
    model::Export,
    names::{NodeName, RemoteName},
};

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Place {
    Node(NodeName),
    Remote(RemoteName),
}

/// What is known against a backup, from the least.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum State {
    #[default]
    Sound,
    /// Some of its disks had been recreated, and were still empty.
    PartlyBlank,
    /// All of them were.
    Blank,
    /// It has failed a checksum.
    Damaged,
    /// Its node lacks its files, or its remote its data.
    Missing,
    /// Its remote should have it, but its record could not be read.
    Unreadable,
}

impl State {
    pub const ALL: [State; 6] =
        [State::Sound, State::PartlyBlank, State::Blank, State::Damaged, State::Missing, State::Unreadable];

    pub fn as_str(self) -> &'static str {
        match self {
            State::Sound => "sound",
            State::PartlyBlank => "partly-blank",
            State::Blank => "blank",
            State::Damaged => "damaged",
            State::Missing => "missing",
            State::Unreadable => "unreadable",
        }
    }

    pub fn parse(text: &str) -> Option<Self> {
        State::ALL.into_iter().find(|it| it.as_str() == text)
    }

    /// Whether a default choice passes such a backup over.
    pub fn is_worthless(self) -> bool {
        matches!(self, State::Blank | State::Damaged | State::Missing)
    }

    /// Returns what is wrong with a backup, to follow its name.
    pub(crate) fn fault(self) -> Option<&'static str> {
        match self {
            State::Sound => None,
            State::PartlyBlank => Some("has a disk that was recreated and still empty"),
            State::Blank => Some("has only disks that were recreated and still empty"),
            State::Damaged => Some("has failed a checksum"),
            State::Missing => Some("is missing"),
            State::Unreadable => Some("cannot be read"),
        }
    }
}

impl Export {
    pub fn state(&self) -> State {
        if self.is_missing {
            State::Missing
        } else if self.is_damaged {
            State::Damaged
        } else {
            self.blankness()
        }
    }

    /// Keeps the mark of those recreated disks in which the node has found no data.
    pub(crate) fn settle_blank_disks(&mut self, outputs: &[Output]) {
        for (disk, index) in self.disks.iter_mut().zip(0..) {
            disk.is_blank &= outputs.iter().any(|output| output.empty_disks.contains(&index));
        }
    }

    /// Returns its state, leaving aside the loss of files.
    pub(crate) fn blankness(&self) -> State {
        if !self.disks.iter().any(|disk| disk.is_blank) {
            State::Sound
        } else if self.disks.iter().all(|disk| disk.is_blank || disk.slot.is_store()) {
            State::Blank
        } else {
            State::PartlyBlank
        }
    }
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
