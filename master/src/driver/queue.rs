//! Controls of the job queue: drain, pause, archive and delete.

use muster_core::engine::{Job, JobPhase, QUEUED_MAX, RUNNING_MAX, Stage};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Clock, Driver, Ids, WriteReply};
use crate::store::{Store, encode, expiry::Expired, keys};

/// The operator's settings for the queue; one record of the store.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct QueueState {
    /// New jobs are refused.
    pub drained: bool,
    /// Waiting jobs don't start.
    pub paused: bool,
}

/// A change of the queue; what is absent stays.
#[derive(Debug, Clone, Copy, Default)]
pub struct QueueChange {
    /// Whether new jobs are refused.
    pub drained: Option<bool>,
    /// Whether waiting jobs are held back.
    pub paused: Option<bool>,
}

/// The queue at a moment.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct QueueFacts {
    pub state: QueueState,
    pub waiting: usize,
    /// Jobs that have their locks, and something to do.
    pub running: usize,
    /// Jobs that hold locks though they are over.
    pub blocked: usize,
    /// Jobs that are over and not archived.
    pub ended: usize,
    /// Jobs in the archive.
    pub archived: u64,
    /// Bound of jobs that are not over.
    pub waiting_max: usize,
    /// Bound of jobs that run.
    pub running_max: usize,
}

/// A selection of jobs to archive.
#[derive(Debug, Clone)]
pub enum ArchiveWhich {
    Ids(Vec<u64>),
    /// All that were over so many milliseconds ago.
    OlderThan(u64),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Archived {
    /// Moved to the archive.
    pub archived: Vec<u64>,
    /// Kept, with the reason.
    pub kept: Vec<(u64, String)>,
}

impl<S: Store, C: Clock, I: Ids> Driver<S, C, I> {
    /// Changes the queue's state, if anything is to be changed, and tells how it is.
    pub(super) fn change_queue(&mut self, change: QueueChange) -> QueueFacts {
        let state = QueueState {
            drained: change.drained.unwrap_or(self.queue.drained),
            paused: change.paused.unwrap_or(self.queue.paused),
        };
        if state != self.queue {
            self.queue = state;
            self.writes.puts.push((keys::QUEUE.to_owned(), encode(&state)));
            self.engine.set_paused(state.paused);
            self.input(muster_core::engine::Input::Retry);
        }
        self.queue_facts()
    }

    fn queue_facts(&self) -> QueueFacts {
        let finished = self.engine.finished().len();
        let count = |count: usize| u64::try_from(count).unwrap_or(u64::MAX);
        let mut facts = QueueFacts {
            state: self.queue,
            // The whole records of jobs that are still listed lie there too.
            archived: self.store.archived_count().saturating_sub(count(finished) + self.audit.stored()),
            ended: finished,
            waiting_max: QUEUED_MAX,
            running_max: RUNNING_MAX,
            ..QueueFacts::default()
        };
        for job in self.engine.jobs() {
            let counter = match &job.phase {
                JobPhase::Waiting | JobPhase::Deferred { .. } | JobPhase::Children { .. } => {
                    &mut facts.waiting
                }
                JobPhase::Working { stage: Stage::Blocked { .. }, .. } => &mut facts.blocked,
                JobPhase::Working { .. } | JobPhase::Ending { .. } => &mut facts.running,
                JobPhase::Done { .. } => &mut facts.ended,
            };
            *counter += 1;
        }
        facts
    }

    /// Takes jobs that are over off the list, in one transaction. Their records stay.
    pub(super) fn archive(&mut self, which: &ArchiveWhich) -> Archived {
        let now_ms = self.clock.now().wall_ms;
        let ids: Vec<u64> = match which {
            ArchiveWhich::Ids(ids) => ids.clone(),
            ArchiveWhich::OlderThan(age_ms) => {
                let is_old =
                    |ended: Option<u64>| ended.is_some_and(|ms| now_ms.saturating_sub(ms) >= *age_ms);
                let finished = self.engine.finished().values().filter(|job| is_old(job.ended_ms));
                // Those that left something undone: the answer says so.
                let others = self.engine.jobs().filter(|job| job.done() && is_old(job.ended_ms));
                finished.map(|job| job.id).chain(others.map(Job::id)).collect()
            }
        };
        let mut answer = Archived::default();
        for id in ids {
            match self.engine.forget(id) {
                Ok(job) => {
                    self.requests.remove(&(job.user.clone(), job.request_id.clone()));
                    self.writes.delete(keys::finished(id));
                    self.released.archived.push(id);
                    answer.archived.push(id);
                }
                Err(_) if !self.engine.knows(id) && matches!(self.stored_job(id), Ok(Some(_))) => {
                    answer.kept.push((id, format!("job {id} is already archived")));
                }
                Err(why) => answer.kept.push((id, why)),
            }
        }
        if !answer.archived.is_empty() {
            // Numbers are not given twice, though the highest may be in the archive.
            self.writes.puts.push((keys::NEXT_JOB.to_owned(), encode(&self.next_job)));
        }
        answer
    }

    /// Deletes archived jobs and entries of the event log.
    pub(super) fn expire(&mut self, cluster: Uuid, expired: Expired, reply: WriteReply) {
        self.released.replies.push(reply);
        if self.engine.cluster().is_none_or(|it| it.uuid != cluster) {
            return;
        }
        let archived = expired.jobs.into_iter().filter(|id| !self.engine.knows(*id));
        self.writes.purges.extend(archived.map(keys::job));
        for (ring, position) in expired.rings {
            self.audit.expire(&mut self.writes, ring, position);
        }
    }
}
