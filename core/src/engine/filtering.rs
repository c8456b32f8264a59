//! Applies the job filters. A job passes them before it queues for its locks, so a held job delays no other.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use uuid::Uuid;

use super::{
    Engine, FilterAction, FilterRule, JobFilter, JobPhase, Level, LogEntry, Now, Outcome, Priority,
    Submission, deciding_filter,
};

/// The filters in their order, and the jobs of those that pause or throttle.
#[derive(Debug, Clone, Default)]
pub(super) struct Filtering {
    filters: Arc<[JobFilter]>,
    gates: BTreeMap<Uuid, Gate>,
}

#[derive(Debug, Clone, Default)]
struct Gate {
    limit: usize,
    /// The jobs that have their locks or queue for them.
    passed: BTreeSet<u64>,
    held: BTreeSet<(Priority, u64)>,
}

impl Filtering {
    fn new(mut filters: Vec<JobFilter>) -> Self {
        filters.sort_by_key(|it| (it.rule().priority, it.rule().watermark, it.rule().uuid));
        let gate =
            |rule: &FilterRule| Some((rule.uuid, Gate { limit: rule.action.limit()?, ..Gate::default() }));
        Filtering {
            gates: filters.iter().map(JobFilter::rule).filter_map(gate).collect(),
            filters: filters.into(),
        }
    }

    fn deciding(&self, job: &Submission) -> Option<&FilterRule> {
        deciding_filter(&self.filters, job)
    }

    fn gate(&mut self, job: &Submission) -> Option<&mut Gate> {
        let uuid = self.deciding(job)?.uuid;
        self.gates.get_mut(&uuid)
    }

    /// Queues a job at its filter, and returns false if no filter limits it.
    pub(super) fn hold(&mut self, job: &Submission) -> bool {
        self.gate(job).map(|gate| gate.held.insert((job.priority, job.id))).is_some()
    }

    /// Returns the filter that holds a job.
    pub(super) fn holder(&self, job: &Submission) -> Option<Uuid> {
        self.gates.iter().find(|(_, gate)| gate.held.contains(&(job.priority, job.id))).map(|(uuid, _)| *uuid)
    }

    pub(super) fn forget(&mut self, job: &Submission) {
        for gate in self.gates.values_mut() {
            gate.held.remove(&(job.priority, job.id));
        }
    }
}

impl Engine {
    /// Returns the filters in the order in which they are tried.
    pub fn job_filters(&self) -> &Arc<[JobFilter]> {
        &self.filtering.filters
    }

    /// Returns the filter that rejects a job, if any.
    pub fn rejecting_filter(&self, job: &Submission) -> Option<Uuid> {
        self.filtering.deciding(job).filter(|rule| rule.action == FilterAction::Reject).map(|rule| rule.uuid)
    }

    /// Replaces the filters, and returns the old ones. Running jobs count towards the new limits.
    pub(super) fn load_filters(&mut self, filters: Vec<JobFilter>) -> Filtering {
        let before = std::mem::replace(&mut self.filtering, Filtering::new(filters));
        for (id, _) in self.locks.holders() {
            if let Some(gate) = self.filtering.gate(&self.jobs[&id].submission) {
                gate.passed.insert(id);
            }
        }
        before
    }

    /// Replaces the filters, and applies the new ones to the jobs that have not started.
    pub(super) fn change_filters(&mut self, filters: Vec<JobFilter>, now: Now) {
        let before = self.load_filters(filters);
        let waiting =
            self.jobs.values().filter(|job| matches!(job.phase, JobPhase::Waiting) || job.is_deferred());
        for id in Vec::from_iter(waiting.map(|job| job.id())) {
            if self.cancel_if_rejected(id, now) {
                continue;
            }
            let job = &self.jobs[&id].submission;
            if before.holder(job).is_some() {
                self.request_locks(id, now);
            } else if self.locks.knows(id) && self.filtering.hold(job) {
                self.locks.release(id);
            }
        }
    }

    /// Cancels a waiting job that a filter rejects, and returns whether it did.
    pub(super) fn cancel_if_rejected(&mut self, id: u64, now: Now) -> bool {
        let Some(uuid) = self.rejecting_filter(&self.jobs[&id].submission) else { return false };
        let text = format!("rejected by job filter {uuid}");
        self.job_mut(id).log(now.wall_ms, Level::Warning, LogEntry::Text(text));
        self.finish(id, Outcome::Canceled, now);
        true
    }

    /// Lets held jobs queue for their locks, as far as their filters have room.
    pub(super) fn release_held(&mut self, now: Now) {
        let mut released = Vec::new();
        for gate in self.filtering.gates.values_mut() {
            gate.passed.retain(|id| self.locks.knows(*id) && !self.blocked.contains(id));
            while gate.passed.len() < gate.limit
                && let Some((_, id)) = gate.held.pop_first()
            {
                gate.passed.insert(id);
                released.push(id);
            }
        }
        released.sort_unstable();
        released.into_iter().for_each(|id| self.queue_for_locks(id, now));
    }
}
