//! Lets jobs share a lock for which a stalled job waits exclusively, so that one long job plus one waiter stop nobody else.
//!
//! The waiter admits fewer jobs as its turn comes closer:
//!
//! | it waits for | it is overtaken by |
//! |---|---|
//! | a job that asked before it | every job |
//! | only later jobs, of which one copies disks | jobs that copy no disks |
//! | only later jobs that copy no disks | none |
//!
//! No row admits a job that could prolong that row, so the waiter cannot starve.

use std::collections::{BTreeMap, BTreeSet};

use super::{LockMode, LockTable, Locks, Place, Rank, Slot, conflict};

/// The jobs that may overtake a waiter.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Admits {
    Nobody,
    ShortJobs,
    Everybody,
}

/// The kinds of objects whose locks the jobs of unrelated instances share.
const COMMON_OBJECTS: [&str; 5] = ["node", "group", "network", "exports", "remote"];

/// Returns the kind of a lock's object, or `None` for a cluster-wide lock.
fn object_kind(name: &str) -> Option<&str> {
    name.split_once(':').map(|(kind, _)| kind)
}

/// Lists the exclusive locks by which a job can delay unrelated instances.
fn common_names(locks: &Locks) -> impl Iterator<Item = &str> {
    let exclusive = locks.iter().filter(|(_, mode)| *mode == LockMode::Exclusive).map(|(name, _)| name);
    exclusive.filter(|name| object_kind(name).is_none_or(|kind| COMMON_OBJECTS.contains(&kind)))
}

impl LockTable {
    /// Allows other jobs to overtake this one, if it waits for a lock.
    pub fn mark_stalled(&mut self, job: u64) {
        if self.jobs.get(&job).is_some_and(|it| it.blocked > 0 && common_names(&it.locks).next().is_some()) {
            self.stalled.insert(job);
        }
    }

    /// Grants the locks of the first job that has a slot and waits only behind stalled jobs which admit it.
    pub fn grant_overtaking(
        &mut self,
        has_room: impl Fn(&Slot) -> bool,
        is_copy: impl Fn(u64) -> bool,
    ) -> Option<u64> {
        let names =
            BTreeSet::from_iter(self.stalled.iter().flat_map(|job| common_names(&self.jobs[job].locks)));
        let mut admitted: BTreeMap<u64, usize> = BTreeMap::new();
        for job in names.into_iter().flat_map(|name| self.overtakers(name, &is_copy)) {
            *admitted.entry(job).or_default() += 1;
        }
        let (job, _) = admitted
            .into_iter()
            .filter(|(job, count)| self.jobs[job].blocked == *count && has_room(&self.jobs[job].slot))
            .min_by_key(|(job, _)| self.jobs[job].rank)?;
        let Place { rank, locks, slot, .. } = self.jobs[&job].clone();
        self.release(job);
        self.enqueue(job, Rank { waiting: None, ..rank }, locks, slot);
        self.make_holder(job);
        Some(job)
    }

    /// Lists the shared waiters for a name that all exclusive entries before them admit.
    fn overtakers(&self, name: &str, is_copy: &impl Fn(u64) -> bool) -> Vec<u64> {
        let (mut found, mut admits) = (Vec::new(), Admits::Everybody);
        for entry in self.names[name].values() {
            match entry.mode {
                // No earlier job uses the object, so this one may be about to create it for those that follow.
                LockMode::Exclusive if entry.clear && object_kind(name).is_some() => break,
                LockMode::Exclusive => admits = admits.min(self.admits(entry.job, is_copy)),
                LockMode::Shared if entry.clear || (admits == Admits::ShortJobs && is_copy(entry.job)) => {}
                LockMode::Shared => found.push(entry.job),
            }
            if admits == Admits::Nobody {
                break;
            }
        }
        found
    }

    fn admits(&self, job: u64, is_copy: &impl Fn(u64) -> bool) -> Admits {
        let (place, mut admits) = (&self.jobs[&job], Admits::Nobody);
        for (name, mode) in place.locks.iter().filter(|_| self.stalled.contains(&job)) {
            for (rank, entry) in
                self.names[name].range(..place.rank).filter(|(_, it)| conflict(mode, it.mode))
            {
                if rank.sequence < place.rank.sequence {
                    return Admits::Everybody;
                }
                if is_copy(entry.job) {
                    admits = Admits::ShortJobs;
                }
            }
        }
        admits
    }
}
