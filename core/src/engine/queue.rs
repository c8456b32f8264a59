//! Job queue policy: priorities, dependencies between jobs, pausing, and detection of jobs that would wait forever.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use serde::{Deserialize, Serialize};

use super::{Engine, JobError, JobPhase, Level, LogEntry, Now, Outcome, Status};
use crate::{
    locks::{LockWait, Locks, Slot},
    names::NodeName,
    refusal::Refusal,
};

/// Most jobs that one job may depend on.
pub const DEPENDS_MAX: usize = 100;

/// The priority of a waiting job: lower values run first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "i64", into = "i64")]
pub struct Priority(i8);

/// A priority that is out of range.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("priority {0} is not between {min} (first) and {max} (last)", min = Priority::FIRST.0, max = Priority::LAST.0)]
pub struct PriorityError(i64);

impl Priority {
    /// Before all others.
    pub const FIRST: Priority = Priority(-20);
    /// What `--priority high` means.
    pub const HIGH: Priority = Priority(-10);
    /// What `--priority low` means.
    pub const LOW: Priority = Priority(10);
    /// After all others.
    pub const LAST: Priority = Priority(19);

    pub fn value(self) -> i8 {
        self.0
    }
}

impl TryFrom<i64> for Priority {
    type Error = PriorityError;

    fn try_from(number: i64) -> Result<Self, PriorityError> {
        let priority = i8::try_from(number).map(Priority).map_err(|_| PriorityError(number))?;
        if (Priority::FIRST..=Priority::LAST).contains(&priority) {
            Ok(priority)
        } else {
            Err(PriorityError(number))
        }
    }
}

impl From<Priority> for i64 {
    fn from(priority: Priority) -> i64 {
        i64::from(priority.0)
    }
}

/// The final status of a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Ending {
    Success,
    Error,
    /// Ended on request.
    Canceled,
}

impl Ending {
    /// As the status of a job that is over.
    pub fn as_str(self) -> &'static str {
        Status::from(self).as_str()
    }
}

impl From<Ending> for Status {
    fn from(ending: Ending) -> Self {
        match ending {
            Ending::Success => Status::Success,
            Ending::Error => Status::Error,
            Ending::Canceled => Status::Canceled,
        }
    }
}

/// A job that must finish before another may start.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Dependency {
    pub job: u64,
    /// In one of these ways; else the dependent job ends too.
    pub endings: BTreeSet<Ending>,
}

impl Dependency {
    /// The endings wanted, in words.
    pub fn wanted(&self) -> String {
        let names: Vec<&str> = self.endings.iter().map(|ending| ending.as_str()).collect();
        names.join(" or ")
    }
}

/// The reason why a job is waiting.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WaitReason {
    /// Another job to be over.
    Job(Dependency),
    Lock(LockWait),
    /// The queue to be resumed.
    Paused,
    /// A job filter to let it pass.
    Filter(uuid::Uuid),
    /// Its scripts on these nodes; the job has begun.
    Hooks(Vec<NodeName>),
    /// One of the jobs on this node's instances to end.
    Node(NodeName),
    /// Its admission, or first that of the sibling `ahead`.
    Admission {
        ahead: Option<u64>,
    },
    /// The end hooks of one of [`super::ENDING_MAX`] jobs.
    EndHooks,
}

impl WaitReason {
    /// Whether the job's status is `waiting`. One that only awaits its turn is `queued`.
    pub fn blocks(&self) -> bool {
        !matches!(self, WaitReason::Admission { .. } | WaitReason::EndHooks)
    }
}

/// Jobs that wait for jobs.
#[derive(Debug, Clone, Default)]
pub(super) struct Dependents {
    by_job: BTreeMap<u64, BTreeSet<u64>>,
    /// Over, and their dependents not looked at yet.
    over: VecDeque<u64>,
}

impl Dependents {
    pub(super) fn watch(&mut self, job: u64, watcher: u64) {
        self.by_job.entry(job).or_default().insert(watcher);
    }

    pub(super) fn job_is_over(&mut self, id: u64) {
        if self.by_job.contains_key(&id) {
            self.over.push_back(id);
        }
    }
}

impl Engine {
    /// Stops waiting jobs from starting, or lets them start again with the next input.
    pub fn set_paused(&mut self, paused: bool) {
        self.paused = paused;
    }

    /// Lets a waiting job ask for its locks once all that it depends on is over as wanted; ends it when one is not.
    /// A job that is not known is archived, and was looked at before.
    pub(super) fn look_at_dependencies(&mut self, id: u64, now: Now) {
        let Some(job) = self.jobs.get(&id).filter(|job| matches!(job.phase, JobPhase::Waiting)) else {
            return;
        };
        let mut is_open = false;
        let mut wrong = None;
        for dependency in &job.submission.depends {
            match self.ending(dependency.job) {
                Some(ending) if !dependency.endings.contains(&ending) => {
                    wrong = Some((dependency.clone(), ending));
                }
                None if self.jobs.contains_key(&dependency.job) => {
                    self.dependents.watch(dependency.job, id);
                    is_open = true;
                }
                Some(_) | None => {}
            }
        }
        if let Some((dependency, ending)) = wrong {
            if ending == Ending::Canceled {
                let text = format!("job {}, which this job depends on, was canceled", dependency.job);
                self.job_mut(id).log(now.wall_ms, Level::Warning, LogEntry::Text(text));
            }
            return self.finish(id, unmet(&dependency, ending), now);
        }
        if !is_open {
            self.seek_admission(id, now);
        }
    }

    pub(super) fn request_locks(&mut self, id: u64, now: Now) {
        if !self.filtering.hold(&self.jobs[&id].submission) {
            self.queue_for_locks(id, now);
        }
    }

    pub(super) fn queue_for_locks(&mut self, id: u64, now: Now) {
        let submission = &self.jobs[&id].submission;
        let (priority, locks) = (submission.priority.value(), self.own_locks(submission));
        let slot = self.slot(submission, &locks);
        if submission.interrupts_backups() {
            self.interrupters.insert(id);
        }
        self.waiting_since.insert(id, now.mono_ms);
        self.locks.request(id, priority, locks, slot);
    }

    /// Looks at the jobs that waited for those that are over by now.
    pub(super) fn settle_dependents(&mut self, now: Now) {
        while let Some(over) = self.dependents.over.pop_front() {
            for dependent in self.dependents.by_job.remove(&over).unwrap_or_default() {
                // One that depends on more than this may have its locks already.
                if self.waits_for_jobs(dependent) {
                    self.look_at_dependencies(dependent, now);
                } else if self.jobs.get(&dependent).is_some_and(super::Job::awaits_children) {
                    self.child_ended(dependent, over, now);
                }
            }
        }
    }

    /// Whether the job waits, and has not asked for its locks.
    fn waits_for_jobs(&self, id: u64) -> bool {
        let waits = self.jobs.get(&id).is_some_and(|job| matches!(job.phase, JobPhase::Waiting));
        waits && !self.locks.knows(id)
    }

    /// What a job waits for; `None` for a free slot, or for a job that is at a step.
    pub fn wait_reason(&self, id: u64) -> Option<WaitReason> {
        if let Some(awaited) = self.awaited.get(&id).filter(|awaited| !awaited.nodes.is_empty()) {
            return Some(WaitReason::Hooks(awaited.nodes.keys().cloned().collect()));
        }
        if self.effect_queue.holds(id) {
            return Some(WaitReason::Hooks(vec![self.local.clone()]));
        }
        if let Some(uuid) = self.filtering.holder(&self.jobs.get(&id)?.submission) {
            return Some(WaitReason::Filter(uuid));
        }
        if self.waits_for_jobs(id) {
            let open = |dependency: &&Dependency| {
                self.jobs.get(&dependency.job).is_some_and(|job| job.ending().is_none())
            };
            let dependency = self.jobs[&id].submission.depends.iter().find(open).cloned();
            return dependency.map(WaitReason::Job).or_else(|| self.admission_wait(id));
        }
        if let Some(lock) = self.locks.waits_for(id) {
            return Some(WaitReason::Lock(lock));
        }
        match self.locks.waits_for_slot(id)? {
            _ if self.paused => Some(WaitReason::Paused),
            _ if self.too_many_are_ending() => Some(WaitReason::EndHooks),
            slot @ (Slot::Node(_) | Slot::Team(..)) => {
                slot.node().filter(|node| self.taken_slots().are_all_of(node)).cloned().map(WaitReason::Node)
            }
            Slot::Any | Slot::Repair | Slot::Free => None,
        }
    }

    /// What a job that would be submitted now would wait for.
    pub fn would_wait_for(&self, priority: Priority, locks: &Locks, depends: &[Dependency]) -> Vec<u64> {
        let open = |job: &u64| self.jobs.get(job).is_some_and(|job| job.ending().is_none());
        let mut jobs: Vec<u64> = depends.iter().map(|dependency| dependency.job).filter(open).collect();
        jobs.extend(self.locks.would_wait_for(priority.value(), locks));
        jobs
    }

    /// What a job waits for now.
    pub fn waits_for(&self, id: u64) -> Vec<u64> {
        if self.jobs.get(&id).is_some_and(super::Job::awaits_children) {
            return self.open_children(id);
        }
        let is_waiting = |job: &&super::Job| matches!(job.phase, JobPhase::Waiting) || job.is_deferred();
        let Some(job) = self.jobs.get(&id).filter(is_waiting) else {
            return Vec::new();
        };
        if self.waits_for_jobs(id) {
            self.would_wait_for(job.submission.priority, &job.submission.locks(), &job.submission.depends)
        } else {
            self.locks.waits_for_all(id)
        }
    }

    /// A way from any of `first` to `target`, along what jobs wait for and what their scripts wait for (`followed`: job
    /// and the job that its script follows).
    pub fn way(&self, first: &[u64], target: u64, followed: &BTreeSet<(u64, u64)>) -> Option<Vec<u64>> {
        let mut came_from: BTreeMap<u64, Option<u64>> = first.iter().map(|job| (*job, None)).collect();
        let mut next: VecDeque<u64> = first.iter().copied().collect();
        while let Some(job) = next.pop_front() {
            if job == target {
                let mut way = vec![job];
                while let Some(Some(before)) = way.last().and_then(|last| came_from.get(last)) {
                    way.push(*before);
                }
                way.reverse();
                return Some(way);
            }
            let scripts = followed.range((job, 0)..=(job, u64::MAX)).map(|(_, followed)| *followed);
            let alive = self.jobs.get(&job).is_some_and(|job| job.ending().is_none());
            let waits = if alive { self.waits_for(job) } else { Vec::new() };
            for other in waits.into_iter().chain(scripts.filter(|_| alive)) {
                came_from.entry(other).or_insert_with(|| {
                    next.push_back(other);
                    Some(job)
                });
            }
        }
        None
    }
}

fn unmet(dependency: &Dependency, ending: Ending) -> Outcome {
    match ending {
        Ending::Canceled => Outcome::Canceled,
        Ending::Success | Ending::Error => {
            let why = Refusal::dependency_failed(format!(
                "job {}, which this job depends on, finished with status {} (required: {})",
                dependency.job,
                ending.as_str(),
                dependency.wanted()
            ))
            .about("job", &dependency.job);
            Outcome::Error(JobError::refused(why.message, why.cause))
        }
    }
}

impl super::Job {
    /// How the job is over; `None` while it is not.
    pub fn ending(&self) -> Option<Ending> {
        let ending = match self.phase.outcome() {
            Some(Outcome::Success) => Ending::Success,
            Some(Outcome::Error(_)) => Ending::Error,
            Some(Outcome::Canceled) | None => Ending::Canceled,
        };
        (self.done() || self.ended_ms.is_some()).then_some(ending)
    }
}
