//! The known faults of a backup, and their effect on its retention.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{retention::Retention, time_zone::TimeZone};

/// The state of a backup, in order of severity.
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

/// Returns the positions of the backups to delete, given their times and states from the newest.
///
/// A blank or damaged backup takes the place of no sound one. It ages like any other, so its kind does not pile up.
pub fn expired(backups: &[(u64, State)], retention: Retention, zone: &TimeZone) -> BTreeSet<usize> {
    let mut expired = BTreeSet::from_iter(0..backups.len());
    // The retention is applied to each group by itself, and a backup stays if any group keeps it.
    let groups: [&[State]; 3] = [&[State::Sound], &[State::Sound, State::PartlyBlank], &State::ALL];
    for group in groups {
        let mut positions = Vec::new();
        let mut times = Vec::new();
        for (position, (time_ms, state)) in backups.iter().enumerate() {
            if group.contains(state) {
                positions.push(position);
                times.push(*time_ms);
            }
        }
        for kept in retention.kept(&times, zone) {
            expired.remove(&positions[kept]);
        }
    }
    expired
}
