//! The migrations and new replicas that take an instance from one assignment to another.

use crate::placement::{
    model::{Guest, Power},
    usage::Assignment,
};

/// One job.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Step {
    /// An index into the model's entries.
    pub(super) instance: usize,
    pub(super) from: Assignment,
    pub(super) to: Assignment,
    /// The MiB that cross the network.
    pub(super) copied: i64,
}

/// Returns the assignment after the first step of the shortest route. A mirrored instance can only swap its nodes or replace
/// its secondary.
#[inline]
pub(super) fn next(from: Assignment, to: Assignment) -> Assignment {
    let Some(secondary) = from.secondary.filter(|_| from.primary != to.primary) else { return to };
    if to.has(secondary) {
        Assignment::pair(secondary, from.primary)
    } else {
        Assignment::pair(from.primary, to.primary)
    }
}

/// Returns the MiB that one step sends. A stopped instance changes its primary without sending anything.
#[inline]
pub(super) fn copied(guest: &Guest, from: Assignment, to: Assignment) -> i64 {
    match guest.power {
        _ if from.primary == to.primary => guest.replica_disk,
        Power::Up => guest.size.memory,
        Power::Down | Power::Offline => 0,
    }
}

/// Returns the MiB that a route sends, and its number of steps.
#[inline]
pub(super) fn cost(guest: &Guest, mut from: Assignment, to: Assignment) -> (i64, i64) {
    let (mut mib, mut steps) = (0, 0);
    while from != to {
        let then = next(from, to);
        (mib, steps, from) = (mib + copied(guest, from, then), steps + 1, then);
    }
    (mib, steps)
}
