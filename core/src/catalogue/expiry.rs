//! Applies a retention to the backups of one instance, on a node or on a remote.

use std::collections::BTreeSet;

use super::{State, sort_by_age};
use crate::{
    calls::Output,
    edit::Edit,
    model::{Cluster, Export},
    names::NodeName,
    ops::Plan,
    retention::Retention,
    time_zone::TimeZone,
};
use uuid::Uuid;

/// Returns the positions of the backups to delete, given their times and states from the newest.
///
/// A blank or damaged backup takes the place of no sound one. It ages like any other, so its kind does not pile up.
pub fn expired(backups: &[(u64, State)], retention: Retention, zone: &TimeZone) -> BTreeSet<usize> {
    let mut expired = BTreeSet::from_iter(0..backups.len());
    let groups: [&[State]; 3] = [&[State::Sound], &[State::Sound, State::PartlyBlank], &State::ALL];
    for states in groups {
        let positions =
            Vec::from_iter((0..backups.len()).filter(|index| states.contains(&backups[*index].1)));
        let times = Vec::from_iter(positions.iter().map(|index| backups[*index].0));
        for kept in retention.kept(&times, zone) {
            expired.remove(&positions[kept]);
        }
    }
    expired
}

/// Returns the state that a plan assumes for a new backup on a node: it is as blank as its predecessor there.
pub fn expected_state(cluster: &Cluster, owner: Uuid, node: &NodeName) -> State {
    let mut own =
        Vec::from_iter(cluster.exports.values().filter(|it| it.owner == Some(owner) && it.node == *node));
    sort_by_age(&mut own);
    own.last().map_or(State::Sound, |it| it.blankness())
}

/// Whether the steps of a plan have found the backups that would stay to be worse than it has assumed.
pub fn is_pruning_unsafe(cluster: &Cluster, plan: &Plan, outputs: &[Output]) -> bool {
    let mut is_unsafe = outputs.iter().any(|output| output.kept_is_damaged);
    for edit in &plan.edits {
        // An export that was found on its node has its path already.
        if let Edit::ExportPut { export } = edit
            && let (true, Some(owner)) = (export.path.is_empty(), export.owner)
        {
            let mut new = Export::clone(export);
            new.settle_blank_disks(outputs);
            is_unsafe |= new.blankness() > expected_state(cluster, owner, &new.node);
        }
    }
    is_unsafe
}
