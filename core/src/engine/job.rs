//! The job record: submission, current phase and outcome. Each job is one record in the store.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Approval, CallStep, Deferral, DirectoryRun, ErrorKind, INTERRUPTIONS_MAX, JobError, JobPlacement,
    Outcome, PlacingStep,
    queue::{Dependency, Priority},
};
use crate::{
    calls::{Call, Output},
    edit::Edit,
    hooks::{Env, HookPhase, HookPolicy, NodeAnswer, Reports},
    locks::{LockName, Locks},
    names::NodeName,
    ops::{Op, Prepared, SubmitContext, examples},
    text::{duration, mark_dry_run},
};

/// Longest log of a job in lines; later ones are dropped, and the last line says so.
pub const LOG_LINES_MAX: usize = 2_000;

/// An operation and the context that the driver submits with it.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Submission {
    pub id: u64,
    pub uuid: Uuid,
    /// What is to be done.
    pub op: Op,
    pub user: String,
    /// Why, at most 1 KiB.
    pub reason: String,
    /// Locks, checks and pre scripts only.
    pub dry_run: bool,
    /// The client's own id for the request; empty for none.
    pub request_id: String,
    /// Drawn for this job.
    pub context: SubmitContext,
    /// Jobs that must be over before this one starts.
    pub depends: Vec<Dependency>,
    /// Its place among those that wait.
    pub priority: Priority,
    /// The job whose script asks for this one.
    pub parent: Option<u64>,
}

impl Submission {
    /// A job as `root` submits it, its uuid made of its number: for tests.
    pub fn example(id: u64, op: Op) -> Self {
        Submission {
            id,
            uuid: Uuid::from_u128(u128::from(id)),
            op,
            user: "root".to_owned(),
            reason: String::new(),
            dry_run: false,
            request_id: String::new(),
            context: examples::context(),
            depends: Vec::new(),
            priority: Priority::default(),
            parent: None,
        }
    }

    /// The names that the job locks.
    pub fn locks(&self) -> Locks {
        match (&self.context.repair, self.context.confined_to()) {
            (Some(repair), _) => repair.locks.clone(),
            (None, Some(project)) if self.op.properties().is_drill => {
                self.op.locks().exclusive(LockName::Drills(&project.name))
            }
            (None, _) => self.op.locks(),
        }
    }
}

/// The phase of a job, with the data that exists only in that phase.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "phase")]
pub enum JobPhase {
    /// For other jobs, for locks, or for a slot.
    Waiting,
    /// A pre script has deferred it. It holds nothing, and asks for its locks again when it is due.
    Deferred {
        /// The preparation for the last round of pre hooks.
        prepared: Box<Prepared>,
    },
    /// It holds its locks.
    Working { prepared: Box<Prepared>, stage: Stage },
    /// The locks are free, and it waits for the jobs that it submitted.
    Children { prepared: Box<Prepared> },
    /// The locks are free, and scripts are told of the job's end.
    Ending {
        outcome: Outcome,
        /// `None` when the job was over before its check passed.
        prepared: Option<Box<Prepared>>,
        /// Drawn up once, but for the phase and the path of the directory.
        env: Env,
        /// Contents of files that nodes make for their scripts, by variable.
        files: BTreeMap<String, String>,
        /// The nodes that hear of the operation's failure.
        failed_on: Vec<NodeName>,
        /// The cluster's hook parameters when the job began; when it ended, if it never did.
        policy: HookPolicy,
    },
    Done {
        outcome: Outcome,
        /// `None` when the job was over before its check passed.
        prepared: Option<Box<Prepared>>,
    },
}

/// The progress of a job that holds its locks. An index is that of a step of the plan, or of a cleanup.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Stage {
    /// Its nodes are being chosen.
    Placing(PlacingStep),
    PreHooks,
    /// The call of a step is going.
    Step {
        index: usize,
        /// Of the steps before.
        outputs: Vec<Output>,
    },
    /// The commit is recorded, and what it left to be destroyed is being destroyed.
    Cleanup {
        index: usize,
    },
    PostHooks,
    /// The undo of a step is going; those of the steps before it follow.
    Undo {
        index: usize,
        /// What the job then ends with.
        outcome: Outcome,
        /// A kill has told this undo to end.
        is_stopped: bool,
    },
    /// Killed in a step whose end the node has not confirmed: over for those who wait for the job, but its locks are held
    /// until the node answers, and its steps are undone then.
    Blocked {
        index: usize,
    },
}

impl JobPhase {
    /// The phase in a word, for lists and failpoints.
    pub fn as_str(&self) -> &'static str {
        match self {
            JobPhase::Waiting => "locking",
            JobPhase::Deferred { .. } => "deferred",
            JobPhase::Working { stage, .. } => match stage {
                Stage::Placing(_) => "placement",
                Stage::PreHooks => "pre-hooks",
                Stage::Step { .. } => "steps",
                Stage::Cleanup { .. } => "cleanup",
                Stage::PostHooks => "post-hooks",
                Stage::Undo { .. } => "undo",
                Stage::Blocked { .. } => "blocked",
            },
            JobPhase::Children { .. } => "child-jobs",
            JobPhase::Ending { .. } => "end-hooks",
            JobPhase::Done { .. } => "done",
        }
    }

    /// How the job ends, once that is settled.
    pub fn outcome(&self) -> Option<&Outcome> {
        match self {
            JobPhase::Waiting
            | JobPhase::Deferred { .. }
            | JobPhase::Children { .. }
            | JobPhase::Working { .. } => None,
            JobPhase::Ending { outcome, .. } | JobPhase::Done { outcome, .. } => Some(outcome),
        }
    }

    pub(super) fn into_prepared(self) -> Option<Box<Prepared>> {
        match self {
            JobPhase::Waiting => None,
            JobPhase::Deferred { prepared }
            | JobPhase::Children { prepared }
            | JobPhase::Working { prepared, .. } => Some(prepared),
            JobPhase::Ending { prepared, .. } | JobPhase::Done { prepared, .. } => prepared,
        }
    }
}

impl Stage {
    /// How the calls of this stage are named.
    pub(super) fn call_step(&self) -> CallStep {
        match self {
            Stage::Placing(step) => step.call_step(),
            Stage::PreHooks => CallStep::Hooks(HookPhase::Pre),
            Stage::PostHooks => CallStep::Hooks(HookPhase::Post),
            Stage::Step { index, .. } | Stage::Blocked { index } => CallStep::Step(*index),
            Stage::Cleanup { index } => CallStep::Cleanup(*index),
            Stage::Undo { index, .. } => CallStep::Undo(*index),
        }
    }
}

/// The severity of a line in a job's log.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Level {
    /// For authors of scripts.
    Debug,
    Info,
    /// Odd, but it goes on.
    Warning,
    /// What was asked did not happen.
    Error,
}

/// A line of a job's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogLine {
    /// Wall clock, ms since 1970.
    pub time_ms: u64,
    pub level: Level,
    pub entry: LogEntry,
}

/// The content of a line in a job's log.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LogEntry {
    Text(String),
    /// A script that succeeded after the operation; the line of its phase counts it.
    Script(String),
    /// A phase of hooks ended.
    Hooks {
        phase: HookPhase,
        nodes: u32,
        scripts: u32,
        /// Time used, in milliseconds.
        duration_ms: u64,
    },
    Step {
        text: String,
        node: Option<NodeName>,
    },
}

/// Milliseconds spent in each part, by a monotonic clock.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Timings {
    /// Waiting for locks or a slot.
    pub locks_ms: Option<u64>,
    pub pre_ms: Option<u64>,
    pub steps_ms: Option<u64>,
    /// From the last step to the durable commit.
    pub commit_ms: Option<u64>,
    pub post_ms: Option<u64>,
}

/// An undo that did not succeed: something may be left on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct FailedUndo {
    /// What should have been done.
    pub call: Call,
    /// The same in words.
    pub what: String,
    pub error: String,
    /// The same was done later, by another job.
    pub repaired: bool,
}

#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Job {
    pub submission: Submission,
    pub phase: JobPhase,
    /// A cancel was asked for and is being followed.
    pub canceling: bool,
    /// When it got its locks, wall clock in ms since 1970.
    pub started_ms: Option<u64>,
    /// When it was over.
    pub ended_ms: Option<u64>,
    pub log: Vec<LogLine>,
    /// What the nodes said before.
    pub pre: Reports,
    /// What the nodes said after.
    pub post: Reports,
    /// What nodes said of the job's end: of a failed operation, and of the global directory.
    pub end: Reports,
    pub timings: Timings,
    /// What may be left on nodes.
    pub failed_undos: Vec<FailedUndo>,
    /// What was left out, though the rest is done and stays, and what is to be done about it.
    pub left_out: Vec<String>,
    /// Edits that follow the plan's: those of optional steps that were left out, and write guards that changed meanwhile.
    pub extra_edits: Vec<Edit>,
    pub result: BTreeMap<String, String>,
    /// How often the master was restarted in the present phase and step.
    pub interruptions: u32,
    /// No master ran for so long while the job waited or asked its scripts that it is not wanted any more, in milliseconds.
    pub stale_after_ms: Option<u64>,
    /// Its scripts and calls were told to end.
    pub killed: bool,
    /// What it does is in the configuration, whatever became of it after.
    pub committed: bool,
    /// Steps whose call was made.
    pub steps_begun: usize,
    /// When all that the operation does was done or undone; scripts come after.
    pub work_ended_ms: Option<u64>,
    /// The masters that have carried it out, in order, since it began or since its end is told.
    pub masters: Vec<NodeName>,
    /// The master's node has no `global-post.d`.
    pub global_post_absent: bool,
    /// Jobs that its commit asked for.
    pub children: Vec<u64>,
    /// The history of its deferrals, if a pre script has ever deferred it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub deferral: Option<Box<Deferral>>,
    /// Set once a guard has asked for an approval.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub approval: Option<Box<Approval>>,
    /// Whether the post run of its effects has joined their queue.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub effects_queued: bool,
    /// The history of its placement, if it had nodes to choose or scripts to ask about them.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub placement: Option<Box<JobPlacement>>,
    /// The last run of each directory that belongs to none of its phases.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub other_runs: Vec<DirectoryRun>,
}

/// A job's status, as lists show it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Status {
    /// Waits for a slot only.
    Queued,
    /// Waits for a lock.
    Waiting,
    Running,
    /// Stops at the next safe point.
    Canceling,
    /// Over, on request.
    Canceled,
    /// Over, done.
    Success,
    /// Over, not done.
    Error,
}

impl Status {
    /// As lists and JSON show it.
    pub fn as_str(self) -> &'static str {
        match self {
            Status::Queued => "queued",
            Status::Waiting => "waiting",
            Status::Running => "running",
            Status::Canceling => "canceling",
            Status::Canceled => "canceled",
            Status::Success => "success",
            Status::Error => "error",
        }
    }
}

impl Job {
    /// A job just submitted.
    pub fn new(submission: Submission) -> Self {
        Job {
            submission,
            phase: JobPhase::Waiting,
            canceling: false,
            started_ms: None,
            ended_ms: None,
            log: Vec::new(),
            pre: Reports::default(),
            post: Reports::default(),
            end: Reports::default(),
            timings: Timings::default(),
            failed_undos: Vec::new(),
            left_out: Vec::new(),
            extra_edits: Vec::new(),
            result: BTreeMap::new(),
            interruptions: 0,
            stale_after_ms: None,
            killed: false,
            committed: false,
            steps_begun: 0,
            work_ended_ms: None,
            masters: Vec::new(),
            global_post_absent: false,
            children: Vec::new(),
            deferral: None,
            approval: None,
            effects_queued: false,
            placement: None,
            other_runs: Vec::new(),
        }
    }

    pub fn id(&self) -> u64 {
        self.submission.id
    }

    /// Whether the job is over, with nothing left to do and no lock held.
    pub fn done(&self) -> bool {
        matches!(self.phase, JobPhase::Done { .. })
    }

    /// Whether the job is over for those who wait for it: it is done, or was killed and is blocked.
    pub fn over(&self) -> bool {
        self.ending().is_some()
    }

    /// Whether the job has something to do: not when it is done, nor while it is blocked.
    pub fn alive(&self) -> bool {
        !self.done() && !self.is_blocked()
    }

    /// Whether the job has done what it will do, and its end is being told.
    pub fn is_ending(&self) -> bool {
        matches!(self.phase, JobPhase::Ending { .. })
    }

    pub fn is_deferred(&self) -> bool {
        matches!(self.phase, JobPhase::Deferred { .. })
    }

    /// Whether the job has no locks any more, and asks for none.
    pub fn is_unlocked(&self) -> bool {
        self.awaits_children() || self.is_ending() || self.done()
    }

    /// Whether the job was killed and holds its locks until a node confirms the end of a call.
    pub fn is_blocked(&self) -> bool {
        matches!(self.stage(), Some(Stage::Blocked { .. }))
    }

    /// How far the job has come, while it holds its locks.
    pub fn stage(&self) -> Option<&Stage> {
        match &self.phase {
            JobPhase::Working { stage, .. } => Some(stage),
            JobPhase::Waiting
            | JobPhase::Deferred { .. }
            | JobPhase::Children { .. }
            | JobPhase::Ending { .. }
            | JobPhase::Done { .. } => None,
        }
    }

    /// The call that is going for the job, or whose end no node has confirmed.
    pub fn present_call(&self) -> Option<&Call> {
        let JobPhase::Working { prepared, stage } = &self.phase else { return None };
        let plan = &prepared.plan;
        match stage {
            Stage::Step { index, .. } | Stage::Blocked { index } => {
                plan.steps.get(*index).map(|step| &step.call)
            }
            Stage::Cleanup { index } => plan.cleanups.get(*index).map(|(call, _)| call),
            Stage::Undo { index, .. } => plan.steps.get(*index)?.undo(),
            Stage::Placing(_) | Stage::PreHooks | Stage::PostHooks => None,
        }
    }

    /// The call whose end a node has not confirmed, where the job is blocked.
    pub fn blocked_call(&self) -> Option<&Call> {
        self.present_call().filter(|_| self.is_blocked())
    }

    /// What was prepared for a job that holds its locks, and how far it has come.
    pub(super) fn work(&self) -> (&Prepared, &Stage) {
        match &self.phase {
            JobPhase::Working { prepared, stage } => (prepared, stage),
            other @ (JobPhase::Waiting
            | JobPhase::Deferred { .. }
            | JobPhase::Children { .. }
            | JobPhase::Ending { .. }
            | JobPhase::Done { .. }) => {
                unreachable!("job {} is not at work: {other:?}", self.submission.id)
            }
        }
    }

    /// The same, to be changed.
    pub(super) fn work_mut(&mut self) -> (&mut Prepared, &mut Stage) {
        match &mut self.phase {
            JobPhase::Working { prepared, stage } => (prepared, stage),
            other @ (JobPhase::Waiting
            | JobPhase::Deferred { .. }
            | JobPhase::Children { .. }
            | JobPhase::Ending { .. }
            | JobPhase::Done { .. }) => {
                unreachable!("job {} is not at work: {other:?}", self.submission.id)
            }
        }
    }

    pub(super) fn enter(&mut self, stage: Stage) {
        *self.work_mut().1 = stage;
        self.interruptions = 0;
    }

    /// The status; for `waits`, see [`super::WaitReason::blocks`].
    pub fn status(&self, waits: bool) -> Status {
        match self.ending() {
            Some(ending) => ending.into(),
            None if self.is_deferred() => Status::Waiting,
            None if !matches!(self.phase, JobPhase::Waiting) => {
                if self.canceling {
                    Status::Canceling
                } else {
                    Status::Running
                }
            }
            None if waits => Status::Waiting,
            None => Status::Queued,
        }
    }

    /// What was computed at the start, where the job got that far.
    pub fn prepared(&self) -> Option<&Prepared> {
        match &self.phase {
            JobPhase::Waiting => None,
            JobPhase::Deferred { prepared }
            | JobPhase::Children { prepared }
            | JobPhase::Working { prepared, .. } => Some(prepared),
            JobPhase::Ending { prepared, .. } | JobPhase::Done { prepared, .. } => prepared.as_deref(),
        }
    }

    /// The nodes that could not be reached for its hooks so far.
    pub(super) fn silent_nodes(&self) -> BTreeSet<NodeName> {
        let reports = self.pre.iter().chain(self.post.iter());
        let silent = reports.filter(|report| matches!(report.answer, NodeAnswer::NotReached { .. }));
        silent.map(|report| report.node.clone()).collect()
    }

    /// Whether the master was restarted in the job's present place as often as is borne, or was away for too long.
    pub(super) fn interrupted_too_often(&self) -> bool {
        self.interruptions >= INTERRUPTIONS_MAX || self.stale_after_ms.is_some()
    }

    /// How a job ends then.
    pub(super) fn interrupted(&self) -> Outcome {
        let message = match self.stale_after_ms {
            Some(ms) => format!(
                "there was no master for {}, and the job had not started: submit it again if it is still needed",
                duration(ms)
            ),
            None => {
                format!("the master was restarted {INTERRUPTIONS_MAX} times at the same point of the job")
            }
        };
        Outcome::Error(JobError::new(ErrorKind::Interrupted, message))
    }

    /// For example `INSTANCE_START(web1)`, marked if it is a dry run.
    pub fn summary(&self) -> String {
        let Submission { op, dry_run, .. } = &self.submission;
        mark_dry_run(&op.row().summary(&op.target()), *dry_run)
    }

    /// Logs a text unless the log has it already. A job with several rounds would repeat it in each.
    pub(super) fn log_once(&mut self, time_ms: u64, level: Level, text: String) {
        let entry = LogEntry::Text(text);
        if (self.deferral.is_none() && self.placement.is_none())
            || !self.log.iter().any(|line| line.entry == entry)
        {
            self.log(time_ms, level, entry);
        }
    }

    pub(super) fn log(&mut self, time_ms: u64, level: Level, entry: LogEntry) {
        match self.log.len() {
            n if n < LOG_LINES_MAX => self.log.push(LogLine { time_ms, level, entry }),
            LOG_LINES_MAX => {
                let text = format!("log is full: lines after {LOG_LINES_MAX} are dropped");
                self.log.push(LogLine { time_ms, level: Level::Warning, entry: LogEntry::Text(text) });
            }
            _ => {}
        }
    }
}
