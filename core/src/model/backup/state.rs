//! Derives the state of a backup on a node from its record.

use uuid::Uuid;

use super::sort_by_age;
use crate::{
    backup_state::State,
    model::{Cluster, Export},
    names::NodeName,
};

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
    pub(crate) fn settle_blank_disks(&mut self, is_empty: impl Fn(u32) -> bool) {
        for (disk, index) in self.disks.iter_mut().zip(0..) {
            disk.is_blank &= is_empty(index);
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

/// Returns the state that a plan assumes for a new backup on a node: it is as blank as its predecessor there.
pub fn expected_state(cluster: &Cluster, owner: Uuid, node: &NodeName) -> State {
    let mut own =
        Vec::from_iter(cluster.exports.values().filter(|it| it.owner == Some(owner) && it.node == *node));
    sort_by_age(&mut own);
    own.last().map_or(State::Sound, |it| it.blankness())
}
