//! The job engine: a state machine without I/O, clock or randomness.
//!
//! ```text
//!             Working: the job holds its locks
//!           +-----------------------------------------------------------------+
//!  Waiting ---> PreHooks ---> Step(i) ---> Cleanup(i) ---> PostHooks ---> Cleanup(i) ---> Ending ---> Done
//!           |                  |    \                                        |               ^
//!           |                  |     +--> Blocked(i)                         |               |
//!           |                  v             |                               |               |
//!           |               Undo(i) <--------+                               |               |
//!           +-----------------------------------------------------------------+              |
//!     canceled or refused, denied, undone, or killed: from wherever the job stands ----------+
//!
//!  PreHooks <---> Deferred        Waiting <---> Placing <---> PreHooks
//! ```
//!
//! - Waiting: holds nothing. Granted its locks (first come first served by name, and at most [`RUNNING_MAX`] jobs on instances at
//!   once), a job checks and plans in the same input. Before that, it may wait for its `admission`.
//! - Placing: holds its locks while scripts and the allocator choose its nodes; see `placing`.
//! - Deferred: a pre script asked for a later attempt. The job holds nothing, and begins again after a pause.
//! - Step: fails, or is canceled, into Undo; after a final step the job only goes forward.
//! - Blocked: left when the node responds (Undo), or when an operator abandons the job (Ending).
//! - Children: before Ending, a workflow waits without locks for the jobs that it submitted; see `workflow`.
//! - Ending: the locks are free, and the end hooks run; skipped if there are none to run.
//! - A commit is not a phase: the last step's answer changes the configuration and the job's phase in one transaction.
//! - Every answer carries the id of the call that it answers; stale ones are counted and dropped before the match.
//! - One input is handled at a time: [`Engine::handle`] changes the state in memory and returns which records must be made
//!   durable ([`Changes`]) and which effects may be performed once they are ([`Effect`]).

mod admission;
mod advance;
mod approval;
mod backlog;
mod brief;
mod call_id;
mod checks;
mod cleanups;
mod deferral;
mod direct_change;
mod effect_posts;
mod elected;
mod emptying;
mod ending;
mod exports;
mod filtering;
mod follow_up;
mod global_run;
mod guards;
mod hooks_phase;
mod job;
mod job_filter;
mod kill;
mod lost_commits;
mod lost_replicas;
mod new_master;
mod operation_file;
mod other_runs;
mod outcome;
mod outline;
mod placing;
mod post_failures;
mod precedence;
mod present_state;
mod preview_file;
mod projects;
mod queue;
mod recover;
mod redelivery;
mod rerun;
mod retries;
mod revocation;
mod slots;
mod steps;
mod team_locks;
mod trash;
mod usage_totals;
mod workflow;

use std::{
    collections::{BTreeMap, BTreeSet, VecDeque},
    sync::Arc,
};

use uuid::Uuid;

pub use admission::Admitted;
pub use approval::{Approval, ApprovalRequest, Decision, Grant};
pub use backlog::{
    BACKLOG_BYTES_MAX, BACKLOG_RUNS_MAX, Backlog, BacklogPart, EffectRun, FailedRun, MissedRun, NodeBacklog,
    ScriptFailure,
};
pub use brief::JobBrief;
pub use call_id::{CallId, CallStep, END_STEP};
pub use deferral::Deferral;
pub use direct_change::DirectChange;
pub use elected::elected;
pub use ending::ENDING_MAX;
pub use follow_up::FollowUps;
pub use global_run::GlobalRun;
pub use job::{
    FailedUndo, Job, JobPhase, LOG_LINES_MAX, Level, LogEntry, LogLine, Stage, Status, Submission, Timings,
};
pub use job_filter::{FilterAction, FilterRule, JOB_FILTERS_MAX, JobFilter, deciding_filter};
pub use lost_replicas::ReplicaLoss;
pub use new_master::ROUND_ATTEMPTS;
pub use other_runs::DirectoryRun;
pub use outcome::{ErrorKind, JobError, Outcome};
pub use placing::{AllocatorCall, DENIALS_MAX, JobPlacement, PlaceQuery, PlacingStep};
pub use precedence::{MASTER_USER, STALLED_AFTER_MS};
pub use present_state::PresentState;
pub use preview_file::preview_file;
pub use recover::Stored;
pub use rerun::{HookRerun, RerunError, meaning};
pub use trash::TrashNews;
pub use usage_totals::UsageTotals;

pub use queue::{DEPENDS_MAX, Dependency, Ending, Priority, PriorityError, WaitReason};

use crate::{
    calls::{Call, CallAnswer},
    edit::ConfigPart,
    hooks::{Env, HookPhase, HookPolicy, NodeReport},
    locks::LockTable,
    model::{CleanupId, Cluster, Unconfirmed, backup::ExportChange},
    names::NodeName,
    ops::{Op, Refusal},
    placement::{Hosts, Ledger},
    recovery::{GuardReport, Permit},
};

/// Jobs on instances that may hold locks at once.
pub const RUNNING_MAX: usize = 20;
/// The same of one node's instances: a node that never answers leaves room for the others.
pub const RUNNING_ON_NODE_MAX: usize = 10;
/// The jobs that the members of one project can run whatever others do.
pub const RUNNING_SHARE: usize = 4;
/// Jobs that are not over; more are refused.
pub const QUEUED_MAX: usize = 10_000;
/// So many more are taken from admins, who can't help otherwise when others have filled the queue.
const QUEUED_BY_ADMINS_MAX: usize = 100;
/// A job interrupted this often in one place ends as failed, undone.
pub const INTERRUPTIONS_MAX: u32 = 3;
/// A pre run that a node lost track of is repeated this often.
const PRE_ATTEMPTS_MAX: u32 = 3;

/// The current time, supplied by the driver.
#[derive(Debug, Clone, Copy, Default)]
pub struct Now {
    /// Wall clock in ms since 1970, for people.
    pub wall_ms: u64,
    /// Monotonic clock in ms, for durations.
    pub mono_ms: u64,
}

/// An event that the engine handles.
#[derive(Debug, Clone)]
#[expect(clippy::large_enum_variant, reason = "the answers to calls are the most frequent inputs")]
pub enum Input {
    /// An operation is asked for; the driver drew what had to be drawn.
    Submit(Box<Submission>),
    /// The jobs that this one's commit asked for.
    FollowUps(u64, Vec<Submission>),
    /// The answer to [`Effect::Admit`].
    Admitted(u64, Result<Box<Admitted>, Refusal>),
    /// A job is to stop.
    Cancel(u64),
    /// A job is to stop now: its scripts and calls are ended on all nodes.
    Kill(u64),
    /// A blocked job's locks are given up: what it left undone is recorded, to be repaired.
    GiveUp(u64),
    /// A node's part in a phase of hooks.
    HooksAnswered(CallId, NodeReport),
    /// A step of this job has run a hook directory.
    DirectoryRan(u64, Box<DirectoryRun>),
    /// A step's, an undo's or a job's cleanup's end.
    CallAnswered(CallId, CallAnswer),
    /// Leftover cleanups and missed post runs are to be tried again, and nodes that did not confirm the end of a call are to be asked again.
    Retry,
    /// Time has passed: deferred jobs may be due, and waiting ones stalled. Sent about once a second.
    Tick,
    /// A user asks for a deferred job's scripts to run again now.
    RetryJob { job: u64, caller: Box<crate::access::Caller> },
    /// A person approves or rejects a job.
    Decide(Box<Decision>),
    /// The answer to [`Effect::RunEffectHooks`]; `None` if the call was never sent.
    EffectHooksAnswered(CallId, Option<NodeReport>),
    /// These failed post runs, by job and script, were repeated with success or dismissed.
    FailuresCleared(Vec<(u64, String)>),
    /// A node's answer to [`Effect::Redeliver`] for this job.
    Redelivered(u64, NodeReport),
    /// The nodes' resources, as the master now knows them.
    Hosts(Hosts),
    /// The nodes that an allocator chose, or what went wrong, to follow its name.
    AllocatorAnswered(CallId, Result<Vec<NodeName>, String>),
    /// Write guards that a node has reported.
    Guards(NodeName, Vec<GuardReport>),
    /// Replicas that the nodes have reported as out of sync or missing.
    ReplicasLost(Vec<ReplicaLoss>),
    /// The store may lack commits, after `master-failover --no-voting` or a restore.
    CommitsLost,
    /// The cluster has got this release's level.
    LevelRaised,
    /// The master has compared exports with the files on their node.
    ExportsChecked(Vec<(Uuid, ExportChange)>),
    /// The listing of a remote contradicts the configuration.
    RemoteListed(Box<crate::offsite::OffsiteChange>),
    /// The nodes agree with these parts of such a store.
    Confirmed(Unconfirmed),
    /// Nodes have reported on entries of the trash.
    Trash(TrashNews),
    /// The job filters are replaced.
    JobFilters(Vec<JobFilter>),
}

/// An action to perform once the records of the same input are durable.
#[derive(Debug, Clone, PartialEq)]
pub enum Effect {
    /// Check a job's operation with the nodes, as for a client's request.
    Admit {
        job: u64,
        op: Box<Op>,
        /// A guest may be down until it runs, so it must not wait for a node that hangs.
        is_urgent: bool,
    },
    /// Run a directory on a node.
    RunHooks(Box<HooksCall>),
    /// Run the site's allocator program on the master.
    RunAllocator(Box<AllocatorCall>),
    /// Send degrade permits to a primary node. It asks again if they are lost.
    GrantPermits {
        node: NodeName,
        permits: Vec<Permit>,
    },
    /// Deliver a post run that a node missed. Its job may be finished or archived.
    Redeliver {
        job_uuid: Uuid,
        call: Box<HooksCall>,
    },
    /// Run the post directories of a job's effects. The job may be finished or archived.
    RunEffectHooks {
        job_uuid: Uuid,
        call: Box<HooksCall>,
    },
    Execute {
        id: CallId,
        call: Call,
    },
    /// Have a node end what another job left going there, and carry a call out once that is confirmed; without
    /// that the node counts as not reached.
    ExecuteAfter {
        id: CallId,
        /// What, and on which node.
        call: Call,
        /// The other job.
        job: u64,
        /// Its calls, which may not begin any more where they have not yet.
        calls: Vec<CallId>,
    },
    /// End what still runs for a job on these nodes.
    EndJob {
        job: u64,
        nodes: Vec<NodeName>,
        /// Runs that may not begin any more, where they have not yet.
        calls: Vec<CallId>,
    },
    /// End a call that was sent, and answer how it ended, within 20 s: with its own answer, as failed if it never began,
    /// as not reached if nobody can tell.
    StopCall {
        id: CallId,
        /// What was asked for, and where.
        call: Call,
    },
}

/// One node's run of one directory.
#[derive(Debug, Clone, PartialEq)]
pub struct HooksCall {
    pub id: CallId,
    pub node: NodeName,
    /// Before or after.
    pub phase: HookPhase,
    pub prefix: String,
    /// Complete but for what the node adds.
    pub env: Env,
    pub policy: HookPolicy,
    /// The node was silent earlier in this job: it is waited for only if a short probe answers.
    pub probe: bool,
    /// The global directory and those of the effects. They run before the operation's own directory in the pre phase, and
    /// after it otherwise. With an empty prefix, they are all that runs.
    pub global: Option<GlobalRun>,
    /// Files that the node makes for the run: variable and content.
    pub files: BTreeMap<String, String>,
}

/// The records that an input changed.
#[derive(Debug, Clone, Default, PartialEq)]
pub struct Changes {
    pub jobs: BTreeSet<u64>,
    /// Parts of the configuration.
    pub config: BTreeSet<ConfigPart>,
    /// Parts of the backlog of post runs.
    pub backlog: BTreeSet<BacklogPart>,
    /// The configuration changed by more than notes on what is still to be destroyed, which is tried again and again.
    pub is_news: bool,
    /// The jobs that have just ended for those who wait for them.
    pub ended: Vec<u64>,
}

/// The result of handling an input.
#[derive(Debug, Clone, Default)]
pub struct Output {
    /// To be made durable, in one transaction.
    pub changes: Changes,
    /// To be performed after that, in order.
    pub effects: Vec<Effect>,
    /// To be answered at once by [`Input::FollowUps`], so that both are made durable together.
    pub follow_ups: Vec<FollowUps>,
}

/// The reason why a submission is rejected.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum SubmitError {
    /// The queue is at its bound.
    #[error("{QUEUED_MAX} jobs are already waiting: try again later")]
    QueueFull,
}

/// A job's volatile part: what is awaited at the moment; lost and rebuilt at a restart.
#[derive(Debug, Clone)]
struct Awaited {
    /// The call whose answer is awaited.
    call: CallId,
    /// In a phase of hooks: the nodes that have not answered, each with its attempt.
    nodes: BTreeMap<NodeName, u32>,
    /// In a phase of hooks: what came so far.
    reports: Vec<NodeReport>,
    /// When the present phase began, monotonic.
    since_ms: u64,
    /// In a post phase that is redelivered: the record for the nodes that miss it.
    missed: Option<Arc<MissedRun>>,
}

impl Awaited {
    fn call(call: CallId, since_ms: u64) -> Self {
        Awaited { call, nodes: BTreeMap::new(), reports: Vec::new(), since_ms, missed: None }
    }
}

#[derive(Debug, Clone)]
pub struct Engine {
    /// The node whose master daemon this is.
    local: NodeName,
    cluster: Option<Cluster>,
    /// Jobs that something can still happen to.
    jobs: BTreeMap<u64, Job>,
    /// The others, until they are archived.
    finished: BTreeMap<u64, Arc<JobBrief>>,
    locks: LockTable,
    awaited: BTreeMap<u64, Awaited>,
    /// When a waiting job was submitted, monotonic.
    waiting_since: BTreeMap<u64, u64>,
    /// Cleanups being tried outside of their job, each with the call that it awaits.
    retrying: BTreeMap<CleanupId, CallId>,
    active: usize,
    paused: bool,
    filtering: filtering::Filtering,
    dependents: queue::Dependents,
    admissions: admission::Admissions,
    /// Jobs that were killed and hold their locks until a node answers.
    blocked: BTreeSet<u64>,
    /// Jobs with an undo that failed and was not made good since.
    undone: BTreeSet<u64>,
    /// The jobs in the phase Deferred.
    deferred: BTreeSet<u64>,
    /// The effects that deferred jobs have shown, while those jobs look for nodes.
    last_rounds: BTreeMap<u64, retries::LastRound>,
    /// The restarts and recoveries that wait for their locks.
    interrupters: BTreeSet<u64>,
    ledger: Ledger,
    usage: UsageTotals,
    /// The jobs that wait for the site's allocator; the first is being served.
    allocations: VecDeque<u64>,
    backlog: Backlog,
    deliveries: redelivery::Deliveries,
    effect_queue: effect_posts::QueueState,
    /// Answers that came for calls no longer awaited.
    stale_answers: u64,
    output: Output,
}

impl Engine {
    /// An engine over a configuration, without jobs.
    pub fn new(local: NodeName, cluster: Option<Cluster>) -> Self {
        Engine {
            local,
            cluster,
            jobs: BTreeMap::new(),
            finished: BTreeMap::new(),
            locks: LockTable::default(),
            awaited: BTreeMap::new(),
            waiting_since: BTreeMap::new(),
            retrying: BTreeMap::new(),
            active: 0,
            paused: false,
            filtering: filtering::Filtering::default(),
            dependents: queue::Dependents::default(),
            admissions: BTreeMap::new(),
            blocked: BTreeSet::new(),
            undone: BTreeSet::new(),
            deferred: BTreeSet::new(),
            last_rounds: BTreeMap::new(),
            interrupters: BTreeSet::new(),
            ledger: Ledger::default(),
            usage: UsageTotals::default(),
            allocations: VecDeque::new(),
            backlog: Backlog::default(),
            deliveries: redelivery::Deliveries::default(),
            effect_queue: effect_posts::QueueState::default(),
            stale_answers: 0,
            output: Output::default(),
        }
    }

    /// The configuration, commits of unwritten records included.
    pub fn cluster(&self) -> Option<&Cluster> {
        self.cluster.as_ref()
    }

    /// A job by its number, unless it was put away.
    pub fn job(&self, id: u64) -> Option<&Job> {
        self.jobs.get(&id)
    }

    /// All jobs that were not put away, by number.
    pub fn jobs(&self) -> impl Iterator<Item = &Job> {
        self.jobs.values()
    }

    /// Jobs that have something to do: nodes end the runs of all others.
    pub fn alive(&self) -> impl Iterator<Item = u64> {
        self.jobs.values().filter(|job| job.alive()).map(Job::id)
    }

    /// Jobs that hold locks until a node confirms the end of a call.
    pub fn blocked(&self) -> impl Iterator<Item = &Job> {
        self.blocked.iter().map(|id| &self.jobs[id])
    }

    /// Returns the post runs that nodes have missed.
    pub fn backlog(&self) -> &Backlog {
        &self.backlog
    }

    /// Who holds and who waits.
    pub fn locks(&self) -> &LockTable {
        &self.locks
    }

    /// Number of answers that nobody waited for any more.
    pub fn stale_answers(&self) -> u64 {
        self.stale_answers
    }

    /// Adds the time that a job's commit took to become durable; written with the job's next record.
    pub fn note_commit(&mut self, id: u64, commit_ms: u64) {
        if let Some(job) = self.jobs.get_mut(&id) {
            job.timings.commit_ms.get_or_insert(commit_ms);
        }
    }

    /// Takes a submission's bound into account before it is handled.
    ///
    /// # Errors
    /// When the queue is full.
    pub fn admit(&self, is_admin: bool) -> Result<(), SubmitError> {
        let max = if is_admin { QUEUED_MAX + QUEUED_BY_ADMINS_MAX } else { QUEUED_MAX };
        if self.active >= max { Err(SubmitError::QueueFull) } else { Ok(()) }
    }

    /// Handles one input to its end.
    pub fn handle(&mut self, input: Input, now: Now) -> Output {
        match input {
            Input::Submit(submission) => self.submit(*submission, now),
            Input::FollowUps(job, submissions) => self.take_follow_ups(job, submissions, now),
            Input::Admitted(job, answer) => self.admitted(job, answer, now),
            Input::Cancel(job) => self.cancel(job, now),
            Input::Kill(job) => self.kill(job, now),
            Input::GiveUp(job) => self.give_up(job, now),
            Input::HooksAnswered(call, report) => self.hooks_answered(&call, report, now),
            Input::CallAnswered(call, answer) => self.call_answered(&call, answer, now),
            Input::DirectoryRan(job, run) => self.record_run(job, *run),
            Input::Retry => {
                self.expire_trash(now);
                self.retry();
                self.deliver_all(now);
                self.effect_queue.wake();
            }
            Input::Tick => {
                self.tick(now);
                self.mark_stalled(now);
                self.release_late_jobs(now);
            }
            Input::RetryJob { job, caller } => self.retry_job(job, *caller, now),
            Input::Decide(decision) => self.decide(*decision, now),
            Input::EffectHooksAnswered(call, report) => self.effect_hooks_answered(call, report, now),
            Input::FailuresCleared(scripts) => self.clear_failures(&scripts),
            Input::Redelivered(job, report) => self.redelivered(job, &report, now),
            Input::Guards(node, reports) => self.guards_reported(node, &reports),
            Input::ReplicasLost(losses) => self.replicas_lost(losses),
            Input::CommitsLost => self.discard_proofs(),
            Input::LevelRaised => self.level_raised(),
            Input::ExportsChecked(changes) => self.exports_checked(changes),
            Input::RemoteListed(change) => self.remote_listed(*change),
            Input::Confirmed(parts) => self.confirmed(parts),
            Input::Trash(news) => self.trash_reported(news),
            Input::JobFilters(filters) => self.change_filters(filters, now),
            Input::Hosts(hosts) => self.ledger.set_hosts(hosts),
            Input::AllocatorAnswered(call, answer) => self.allocator_answered(&call, answer, now),
        }
        self.start_ready(now);
        self.run_effect_hooks(now);
        std::mem::take(&mut self.output)
    }
}
