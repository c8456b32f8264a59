//! Groups the uploads of a schedule, because every run of restic loads the index of the whole repository.
//!
//! restic skips only the files that are in one parent snapshot, so the same instances must meet again each night. The master
//! therefore divides a schedule into fixed *cohorts*, and starts the uploads of a cohort together, as a *batch*. The node
//! then plans as few snapshots as their parents allow.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Catalog, Label, SnapshotId};
use crate::names::ScheduleName;

/// The most uploads in a batch, and in all batches of one node. Each takes one of the 256 calls on the node's connection.
pub const BATCH_MAX: usize = 128;
/// The largest average size of a schedule's cohorts. It leaves room for chance below [`BATCH_MAX`].
const COHORT_MEAN_MAX: usize = 100;
/// The data that a snapshot's members may have to read in full, because its parent lacks them. That saves later runs.
const REREAD_BYTES_MAX: u64 = 256 << 30;
/// A shared record must fit into a message.
const RECORDS_BYTES_MAX: usize = 2 << 20;
/// After a night in which a cohort was split, an older snapshot still has all its instances.
const PARENTS_PER_OWNER: usize = 3;

/// The uploads that the master has started together.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Batch {
    pub id: Uuid,
    pub size: u32,
}

/// A fixed part of a schedule's instances.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Cohort {
    pub schedule: ScheduleName,
    pub number: u128,
}

impl Cohort {
    /// Returns the cohort of an instance in a schedule with `count` of them. A growing schedule splits each cohort in two.
    pub fn of(schedule: &ScheduleName, count: usize, instance: Uuid) -> Self {
        let cohorts = count.div_ceil(COHORT_MEAN_MAX).next_power_of_two();
        Cohort { schedule: schedule.clone(), number: instance.as_u128() % (1 << cohorts.ilog2()) }
    }
}

/// A generation that is ready for its upload.
#[derive(Debug, Clone, Copy)]
pub struct Candidate<'a> {
    pub label: &'a Label,
    pub data_bytes: u64,
    pub record_bytes: usize,
}

/// One snapshot of data that an upload will write.
#[derive(Debug, PartialEq, Eq)]
pub struct PlannedSnapshot {
    /// The indexes of its candidates.
    pub members: Vec<usize>,
    pub parent: Option<SnapshotId>,
    pub is_shared: bool,
}

impl Catalog {
    /// Lists the snapshots with an owner's data, from the best parent: the upload's own checkpoint, and then the newest.
    pub(super) fn parents(&self, new: &Label) -> Vec<&SnapshotId> {
        let mut own = Vec::from_iter(self.data.iter().filter(|(_, it)| it.owner == new.owner));
        own.sort_by_key(|(_, it)| (it.id == new.id, it.raw_sequence()));
        own.into_iter().rev().map(|(id, _)| id).collect()
    }

    /// Returns the recent shared snapshot that spares these candidates the most reading, and the owners in it.
    fn shared_parent(&self, candidates: &[Candidate<'_>]) -> Option<(&SnapshotId, BTreeSet<Uuid>)> {
        let recent =
            candidates.iter().flat_map(|it| self.parents(it.label).into_iter().take(PARENTS_PER_OWNER));
        let recent = BTreeSet::from_iter(recent.filter(|id| self.shared.contains_key(*id)));
        let mut found = BTreeMap::<_, (BTreeSet<Uuid>, (u64, usize))>::new();
        for (position, (id, label)) in self.data.iter().enumerate().filter(|(_, it)| recent.contains(&it.0)) {
            let (owners, age) = found.entry(id).or_default();
            owners.insert(label.owner);
            *age = (label.raw_sequence(), position).max(*age);
        }
        let best = found.into_iter().max_by_key(|(_, (owners, age))| {
            let covered = candidates.iter().filter(|it| owners.contains(&it.label.owner));
            (covered.map(|it| it.data_bytes).sum::<u64>(), *age)
        });
        best.map(|(id, (owners, _))| (id, owners))
    }

    /// Divides uploads among snapshots. A single upload keeps the format of its parent, in which its files have their paths.
    pub fn plan_snapshots(&self, candidates: &[Candidate<'_>]) -> Vec<PlannedSnapshot> {
        let (mut rest, mut planned) = (Vec::from_iter(0..candidates.len()), Vec::new());
        while !rest.is_empty() {
            let (parent, covered) =
                self.shared_parent(&Vec::from_iter(rest.iter().map(|it| candidates[*it]))).unzip();
            let reread_bytes = |index: &usize| {
                let Candidate { label, data_bytes, .. } = candidates[*index];
                let is_covered = covered.as_ref().is_some_and(|it| it.contains(&label.owner));
                // A first upload reads everything anyway, but a huge one must not hold up the others.
                let is_first = data_bytes <= REREAD_BYTES_MAX && self.parent(label).is_none();
                if is_covered || is_first { 0 } else { data_bytes }
            };
            rest.sort_by_cached_key(reread_bytes);
            let (mut members, mut owners, mut reread, mut records) = (Vec::new(), BTreeSet::new(), 0, 0);
            for index in &rest {
                let candidate = &candidates[*index];
                if reread + reread_bytes(index) <= REREAD_BYTES_MAX
                    && records + candidate.record_bytes <= RECORDS_BYTES_MAX
                    && owners.insert(candidate.label.owner)
                {
                    members.push(*index);
                    reread += reread_bytes(index);
                    records += candidate.record_bytes;
                }
            }
            let snapshot = if members.len() > 1 {
                PlannedSnapshot { members, parent: parent.cloned(), is_shared: true }
            } else {
                let parent = self.parent(candidates[rest[0]].label).cloned();
                let is_shared = parent.as_ref().is_some_and(|id| self.shared.contains_key(id));
                PlannedSnapshot { members: vec![rest[0]], parent, is_shared }
            };
            rest.retain(|index| !snapshot.members.contains(index));
            planned.push(snapshot);
        }
        planned
    }
}
