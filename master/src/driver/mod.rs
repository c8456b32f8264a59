//! The driver: the synchronous loop around the job engine, generic over store, clock and ids.
//!
//! [`Driver`] handles commands in order of arrival, makes all pending ones durable in one transaction (group commit),
//! then releases their replies and effects in order. A store error is returned and terminates the process: memory is
//! then ahead of the disk, and the way to recover is to restart from the disk.
//!
//! | modules | contents |
//! |---|---|
//! | `submit`, `follow_up` | creation of jobs, for clients and for other jobs' commits |
//! | `audit` | the audit trail's entries, which are committed with what they record |
//! | `queue` | draining, pausing, archiving and deleting |
//! | `queue_rules` | the prediction of whether a job would be refused or held |
//! | [`view`], [`hook_progress`] | the committed state and the hook progress that clients read |
//! | `job_log`, `metrics` | job log lines, the files in `last/`, and counters |
//! | [`failpoint`] | crash injection for tests |

mod audit;
pub mod failpoint;
mod follow_up;
pub mod hook_progress;
mod job_filters;
pub(crate) mod job_log;
pub(crate) mod metrics;
mod queue;
mod queue_rules;
mod submit;
pub mod view;

pub use job_filters::{FilterChange, FilterRefusal, FiltersReply};
pub use queue::{ArchiveWhich, Archived, QueueChange, QueueFacts, QueueState};
pub use queue_rules::QueueRules;
pub use submit::{Request, SubmitRefusal};

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use muster_core::{
    access::Caller,
    edit::ConfigPart,
    engine::{
        Backlog, BacklogPart, Decision, Effect, Engine, Input, Job, JobBrief, JobFilter, Now, Stage, Stored,
        WaitReason,
    },
    model::Cluster,
    names::NodeName,
    placement::Hosts,
};
use uuid::Uuid;

use crate::{
    driver::failpoint::{Failpoints, place},
    store::{
        Batch, Store, StoreError,
        audit::{Counts, Entry, Ring},
        backlog_records, encode,
        expiry::Expired,
        keys, records_of,
    },
};

/// The driver's source of time.
pub trait Clock {
    /// Wall and monotonic clock.
    fn now(&self) -> Now;
}

/// The driver's source of unique, unguessable values.
pub trait Ids {
    /// A new uuid.
    fn uuid(&mut self) -> Uuid;
}

/// A callback for a submission's job id once it is durable, or for its refusal.
pub type SubmitReply = Box<dyn FnOnce(Result<u64, SubmitRefusal>) + Send>;
/// A callback for the result of a cancel or a retry, or the reason why it did nothing.
pub type CancelReply = Box<dyn FnOnce(Result<String, String>) + Send>;
/// A callback for a write that has become durable.
pub type WriteReply = Box<dyn FnOnce() + Send>;
/// A callback for the wait reason of each waiting job.
pub type WaitingReply = Box<dyn FnOnce(Waiting) + Send>;
/// The wait reason of each waiting job; `None` for one that only waits for a free slot.
pub type Waiting = BTreeMap<u64, Option<WaitReason>>;
/// A callback for the permission to watch a job, or the reason why its script would wait forever.
pub type FollowReply = Box<dyn FnOnce(Result<(), String>) + Send>;
/// A callback for the state of the queue, once that is durable.
pub type QueueReply = Box<dyn FnOnce(QueueFacts) + Send>;
/// A callback for the archived jobs, once that is durable.
pub type ArchiveReply = Box<dyn FnOnce(Archived) + Send>;
/// A callback for a stored job, if it exists, or the reason why it cannot be read.
pub type StoredJobReply = Box<dyn FnOnce(Result<Option<Box<Job>>, String>) + Send>;

/// A request to the driver.
#[expect(clippy::large_enum_variant, reason = "most commands are inputs of the engine")]
pub enum Command {
    Input(Input),
    /// A client asks for an operation.
    Submit(Box<Request>, SubmitReply),
    /// A client wants a job to stop, or (`true`) to be killed.
    Cancel(u64, bool, CancelReply),
    /// A user wants a deferred job's scripts to run again now.
    RetryJob {
        job: u64,
        caller: Box<Caller>,
        reply: CancelReply,
    },
    /// A user approves or rejects a job.
    Decide(Box<Decision>, CancelReply),
    /// A job's script wants to wait for a job's end.
    Follow {
        parent: u64,
        /// The other.
        job: u64,
        reply: FollowReply,
    },
    /// An operator handles the queue.
    Queue(QueueChange, QueueReply),
    /// Lists the job filters, after a change if there is one.
    JobFilters(Option<FilterChange>, FiltersReply),
    /// Jobs that are over leave the list.
    Archive(ArchiveWhich, ArchiveReply),
    /// Deletes history, unless the cluster with this UUID was destroyed.
    Expire(Uuid, Expired, WriteReply),
    /// The whole record of a job that is over, archived or not.
    StoredJob(u64, StoredJobReply),
    /// Records outside of the engine (tokens, pending hosts, signed certificates).
    Write(Batch, WriteReply),
    /// What waiting jobs wait for.
    Waiting(WaitingReply),
    /// Adds an entry to the audit trail.
    Audit(Ring, Box<Entry>, WriteReply),
    /// Writes records and events in one commit, unless the cluster with this UUID was destroyed.
    Record(Uuid, Batch, Vec<(Ring, Entry)>, WriteReply),
}

/// The actions that the shell performs after a flush, in order.
#[derive(Default)]
pub struct Released {
    /// Jobs as they are now on disk.
    pub jobs: Vec<Job>,
    /// Those of them that nothing can happen to any more: only this much of them stays in memory.
    pub finished: Vec<Arc<JobBrief>>,
    /// The configuration as it is now on disk, where it changed.
    pub cluster: Option<Cluster>,
    /// The parts of it that changed.
    pub touched: BTreeSet<ConfigPart>,
    /// The backlog of post runs as it is now on disk, where it changed.
    pub backlog: Option<Backlog>,
    /// More changed than notes on what is still to be destroyed.
    pub is_news: bool,
    pub effects: Vec<Effect>,
    /// Jobs that are in the archive now.
    pub archived: Vec<u64>,
    pub queue_rules: QueueRules,
    /// The length of the event log.
    pub log: Counts,
    replies: Vec<Box<dyn FnOnce() + Send>>,
}

impl Released {
    /// Tells the clients; after the jobs and edits were published, so that they can read what they were told of.
    pub fn reply(&mut self) {
        for reply in self.replies.drain(..) {
            reply();
        }
    }
}

/// The driver's initial state, loaded from a store.
pub struct Loaded {
    pub cluster: Option<Cluster>,
    pub jobs: Vec<Job>,
    pub finished: Vec<Arc<JobBrief>>,
    pub backlog: Backlog,
    pub hosts: Hosts,
    /// What an operator said of the queue.
    pub queue: QueueState,
    pub filters: Vec<JobFilter>,
    /// The number that the next job gets at least.
    pub next_job: u64,
    /// When a master was last seen to run, by the wall clock.
    pub alive_ms: u64,
    pub audit: Counts,
}

/// The loop that feeds commands to the engine and commits its changes.
pub struct Driver<S, C, I> {
    engine: Engine,
    store: S,
    clock: C,
    ids: I,
    failpoints: Failpoints,
    next_job: u64,
    queue: QueueState,
    /// The listed jobs, by user and request ID.
    requests: BTreeMap<(String, String), u64>,
    followed: submit::Followed,
    /// Whether a submission waits for the flush.
    submitted: bool,
    changed_jobs: BTreeSet<u64>,
    changed_config: BTreeSet<ConfigPart>,
    changed_backlog: BTreeSet<BacklogPart>,
    writes: Batch,
    audit: Counts,
    audit_entries: Vec<(Ring, Entry)>,
    released: Released,
}

impl<S: Store, C: Clock, I: Ids> Driver<S, C, I> {
    /// A driver over what the store holds; what was going goes on with the first flush.
    pub fn new(local: NodeName, loaded: Loaded, store: S, clock: C, ids: I, failpoints: Failpoints) -> Self {
        let Loaded { cluster, jobs, finished, backlog, hosts, queue, filters, next_job, alive_ms, audit } =
            loaded;
        let named = jobs.iter().map(|job| (&job.submission.user, &job.submission.request_id, job.id()));
        let named =
            Vec::from_iter(named.chain(finished.iter().map(|job| (&job.user, &job.request_id, job.id))));
        let next_job = next_job.max(named.iter().map(|(.., id)| *id).max().unwrap_or(0) + 1);
        let named = named.into_iter().filter(|(_, request, _)| !request.is_empty());
        let requests = named.map(|(user, request, id)| ((user.clone(), request.clone()), id)).collect();
        let stored =
            Stored { cluster, jobs, finished, backlog, hosts, paused: queue.paused, filters, alive_ms };
        let (engine, output) = Engine::recover(local, stored, clock.now());
        let mut driver = Driver {
            engine,
            store,
            clock,
            ids,
            failpoints,
            next_job,
            queue,
            requests,
            followed: submit::Followed::new(),
            submitted: false,
            changed_jobs: BTreeSet::new(),
            changed_config: BTreeSet::new(),
            changed_backlog: BTreeSet::new(),
            writes: Batch::default(),
            audit,
            audit_entries: Vec::new(),
            released: Released::default(),
        };
        driver.take(output);
        driver
    }

    /// The engine, for looking at.
    pub fn engine(&self) -> &Engine {
        &self.engine
    }

    /// Handles one command in memory; [`Driver::flush`] makes it durable and releases what follows from it.
    pub fn handle(&mut self, command: Command) {
        match command {
            Command::Input(input) => self.input(input),
            Command::Submit(request, reply) => self.submit(*request, reply),
            Command::Cancel(job, kill, reply) => self.cancel(job, kill, reply),
            Command::RetryJob { job, caller, reply } => self.retry_job(job, caller, reply),
            Command::Decide(decision, reply) => self.decide(decision, reply),
            Command::Follow { parent, job, reply } => {
                let answer = self.follow(parent, job);
                self.released.replies.push(Box::new(move || reply(answer)));
            }
            Command::Queue(change, reply) => {
                let facts = self.change_queue(change);
                self.released.replies.push(Box::new(move || reply(facts)));
            }
            Command::JobFilters(change, reply) => self.job_filters(change, reply),
            Command::Archive(which, reply) => {
                let answer = self.archive(&which);
                self.released.replies.push(Box::new(move || reply(answer)));
            }
            Command::Expire(cluster, expired, reply) => self.expire(cluster, expired, reply),
            Command::StoredJob(id, reply) => {
                let job = self.stored_job(id).map(|job| job.map(Box::new)).map_err(|why| why.to_string());
                self.released.replies.push(Box::new(move || reply(job)));
            }
            Command::Write(batch, reply) => {
                self.writes.extend(batch);
                self.released.replies.push(reply);
            }
            Command::Audit(ring, entry, reply) => {
                self.audit_entries.push((ring, *entry));
                self.released.replies.push(reply);
            }
            Command::Record(cluster, batch, entries, reply) => {
                if self.engine.cluster().is_some_and(|it| it.uuid == cluster) {
                    self.writes.extend(batch);
                    self.audit_entries.extend(entries);
                }
                self.released.replies.push(reply);
            }
            Command::Waiting(reply) => {
                let waiting = self.engine.jobs().filter(|job| !job.over());
                let waiting = waiting.map(|job| (job.id(), self.engine.wait_reason(job.id()))).collect();
                self.released.replies.push(Box::new(move || reply(waiting)));
            }
        }
    }

    /// Makes everything handled since the last flush durable in one transaction, then releases it.
    ///
    /// # Errors
    /// When the store could not; the process must end then.
    pub fn flush(&mut self) -> Result<Released, StoreError> {
        self.drop_orphaned_filters();
        let config = std::mem::take(&mut self.changed_config);
        let mut batch = std::mem::take(&mut self.writes);
        let jobs = self.write_jobs(&mut batch);
        let backlog = std::mem::take(&mut self.changed_backlog);
        batch.extend(backlog_records(self.engine.backlog(), &backlog));
        batch.extend(records_of(self.engine.cluster(), &config));
        self.write_audit(&mut batch);
        if !batch.is_empty() {
            self.pass(&jobs, !config.is_empty(), "before");
            let began = self.clock.now().mono_ms;
            self.store.commit(&batch)?;
            let took = self.clock.now().mono_ms.saturating_sub(began);
            for job in jobs.iter().filter(|job| job.timings.commit_ms.is_none() && committed(job)) {
                self.engine.note_commit(job.id(), took);
            }
            self.pass(&jobs, !config.is_empty(), "after");
        }
        self.submitted = false;
        let mut released = std::mem::take(&mut self.released);
        if !config.is_empty() {
            released.cluster = self.engine.cluster().cloned();
        }
        released.backlog = (!backlog.is_empty()).then(|| self.engine.backlog().clone());
        released.jobs = jobs;
        released.queue_rules = QueueRules {
            cluster: None,
            queue: self.queue,
            filters: self.engine.job_filters().clone(),
            undone: self.engine.undone_calls().into(),
            next_job: self.next_job,
            now_ms: self.clock.now().wall_ms,
        };
        released.touched = config;
        released.log = self.audit.clone();
        Ok(released)
    }

    /// Adds the records of the jobs that changed, and gives the jobs. The last first: who hears of a job's end may ask at once
    /// for the jobs that it asked for.
    fn write_jobs(&mut self, batch: &mut Batch) -> Vec<Job> {
        let mut jobs = Vec::with_capacity(self.changed_jobs.len());
        for id in std::mem::take(&mut self.changed_jobs).into_iter().rev() {
            let key = keys::job(id);
            if let Some((job, brief)) = self.engine.put_away(id) {
                batch.put(keys::finished(id), encode(&*brief));
                batch.put(key.clone(), encode(&job));
                batch.archive(key);
                self.released.finished.push(brief);
                jobs.push(job);
            } else if let Some(job) = self.engine.job(id) {
                batch.put(key, encode(job));
                jobs.push(job.clone());
            }
        }
        jobs
    }

    fn pass(&self, jobs: &[Job], config: bool, moment: &str) {
        if self.submitted {
            self.failpoints.pass(&format!("submit.{moment}"));
        }
        if config {
            self.failpoints.pass(&format!("commit.{moment}"));
        }
        for job in jobs {
            if let Some(place) = place(&job.phase, moment) {
                self.failpoints.pass(&place);
            }
        }
    }

    fn input(&mut self, input: Input) {
        if let Input::CallAnswered(..) = &input {
            self.failpoints.pass("step.answered");
        }
        let output = self.engine.handle(input, self.clock.now());
        self.take(output);
    }

    fn take(&mut self, output: muster_core::engine::Output) {
        self.audit_jobs(&output.changes.ended);
        self.changed_jobs.extend(output.changes.jobs);
        self.changed_config.extend(output.changes.config);
        self.changed_backlog.extend(output.changes.backlog);
        self.released.is_news |= output.changes.is_news;
        self.released.effects.extend(output.effects);
        for asked in output.follow_ups {
            self.submit_follow_ups(asked);
        }
    }

    fn retry_job(&mut self, job: u64, caller: Box<Caller>, reply: CancelReply) {
        let answer = match (self.engine.knows(job), self.engine.retry_refused(job)) {
            (false, _) => Err(format!("there is no job {job}")),
            (true, Some(why)) => Err(why),
            (true, None) => {
                let message = match self
                    .engine
                    .job(job)
                    .and_then(|retried| retried.why_no_approval(self.engine.cluster(), &caller))
                {
                    Some(why) => format!("job {job} is being retried, but this is no approval: {why}"),
                    None => format!("job {job} is being retried"),
                };
                self.input(Input::RetryJob { job, caller });
                Ok(message)
            }
        };
        self.released.replies.push(Box::new(move || reply(answer)));
    }

    fn decide(&mut self, decision: Box<Decision>, reply: CancelReply) {
        let answer = if let Some(why) = self.engine.decision_refused(&decision) {
            Err(why)
        } else {
            let (job, approves) = (decision.job, decision.approves);
            self.input(Input::Decide(decision));
            Ok(match self.engine.job(job).and_then(|job| job.awaited_approval()) {
                _ if !approves => format!("job {job} is rejected"),
                Some(rest) => format!("job {job} is approved, but also needs the group {}", rest.groups()),
                None => format!("job {job} is approved, and goes on if its effects are still the same"),
            })
        };
        self.released.replies.push(Box::new(move || reply(answer)));
    }

    fn cancel(&mut self, job: u64, kill: bool, reply: CancelReply) {
        let known = self.engine.knows(job);
        let refused = if kill { self.engine.kill_refused(job) } else { self.engine.cancel_refused(job) };
        let (word, input) =
            if kill { ("killed", Input::Kill(job)) } else { ("canceled", Input::Cancel(job)) };
        let answer = match (known, refused) {
            (false, _) => Err(format!("there is no job {job}")),
            (true, Some(why)) => Err(why),
            (true, None) => {
                let was_ending = self.engine.job(job).is_some_and(Job::is_ending);
                self.input(input);
                let over = self.engine.job(job).is_some_and(Job::over);
                Ok(match (was_ending, over) {
                    // How it ends was settled before.
                    (true, _) => format!("the post hooks of job {job} are being terminated"),
                    (false, true) => format!("job {job} was {word}"),
                    (false, false) => format!("job {job} is being {word}"),
                })
            }
        };
        self.released.replies.push(Box::new(move || reply(answer)));
    }
}

/// Whether the job's commit is recorded.
fn committed(job: &Job) -> bool {
    matches!(job.stage(), Some(Stage::Cleanup { .. } | Stage::PostHooks))
}
