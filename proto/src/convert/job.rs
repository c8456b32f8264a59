//! Converts jobs for clients: status, log, the matrix of nodes and scripts, and the reasons for a denial.

use muster_core::{
    engine::{
        Deferral, ENDING_MAX, ErrorKind, FailedUndo, Job, JobBrief, JobError, JobPhase, Level, LogEntry,
        LogLine, PlacingStep, RUNNING_MAX, RUNNING_ON_NODE_MAX, Stage, Status, Timings, WaitReason,
    },
    hooks::{HookPhase, NodeAnswer, NodeReport, Objection},
    locks::LockWait,
    model::{CleanupId, Cluster},
    name_ranges::name_ranges,
    names::NodeName,
    refusal::{Cause, Reason},
    text::{hooks_line, on_node},
    uuids::with_names,
};

use super::{
    effects::{Audience, effect_details},
    parameters::parameters,
};
use crate::{
    transport::{cause_info, denial_info, error_info},
    v1,
};

impl From<Status> for v1::JobStatus {
    fn from(status: Status) -> Self {
        match status {
            Status::Queued => v1::JobStatus::Queued,
            Status::Waiting => v1::JobStatus::Waiting,
            Status::Running => v1::JobStatus::Running,
            Status::Canceling => v1::JobStatus::Canceling,
            Status::Canceled => v1::JobStatus::Canceled,
            Status::Success => v1::JobStatus::Success,
            Status::Error => v1::JobStatus::Error,
        }
    }
}

impl From<ErrorKind> for v1::ErrorKind {
    fn from(kind: ErrorKind) -> Self {
        match kind {
            ErrorKind::Refused => v1::ErrorKind::Refused,
            ErrorKind::Denied => v1::ErrorKind::Denied,
            ErrorKind::Failed => v1::ErrorKind::Failed,
            ErrorKind::Interrupted => v1::ErrorKind::Interrupted,
        }
    }
}

impl From<&Objection> for v1::Objection {
    fn from(objection: &Objection) -> Self {
        v1::Objection {
            node: objection.node.to_string(),
            script: objection.script.clone().map(Into::into),
            reason: objection.reason.clone(),
        }
    }
}

impl From<Cause> for v1::ErrorCause {
    fn from(cause: Cause) -> Self {
        let (object_kind, object_name) = cause.object.map(|it| (it.kind, it.name)).unwrap_or_default();
        v1::ErrorCause { reason: cause.reason.as_str().to_owned(), object_kind, object_name }
    }
}

impl From<&JobError> for v1::JobError {
    fn from(error: &JobError) -> Self {
        v1::JobError {
            kind: v1::ErrorKind::from(error.kind).into(),
            message: error.message.clone(),
            objections: error.objections.iter().map(Into::into).collect(),
            cause: error.cause.clone().map(Into::into),
            info: Some(job_error_info(error)),
        }
    }
}

/// A workflow has the objections or the cause of its first failed child, whatever its own kind.
fn job_error_info(error: &JobError) -> v1::ErrorInfo {
    if !error.objections.is_empty() {
        return denial_info(&error.objections);
    }
    if let Some(cause) = &error.cause {
        return cause_info(cause);
    }
    match error.kind {
        ErrorKind::Refused => cause_info(&Reason::Other.into()),
        ErrorKind::Denied => denial_info(&[]),
        ErrorKind::Failed => error_info("JOB_FAILED", &[]),
        ErrorKind::Interrupted => error_info("JOB_INTERRUPTED", &[]),
    }
}

impl From<&NodeReport> for v1::NodeReport {
    fn from(report: &NodeReport) -> Self {
        let (result, not_reached, lost) = match &report.answer {
            NodeAnswer::Answered(result) => (Some(result.clone().into()), None, false),
            NodeAnswer::NotReached { why, partial } => {
                (Some(partial.clone().into()), Some(why.reason.clone()), false)
            }
            NodeAnswer::Lost => (None, None, true),
        };
        v1::NodeReport {
            node: report.node.to_string(),
            result,
            not_reached,
            lost,
            duration_ms: report.duration_ms,
        }
    }
}

impl From<&Deferral> for v1::Deferral {
    fn from(deferral: &Deferral) -> Self {
        v1::Deferral {
            reason: deferral.reason.clone(),
            since_ms: deferral.since_ms,
            retry_ms: deferral.retry_ms,
            deadline_ms: deferral.deadline_ms,
            retried_by: deferral.retried_by.clone(),
        }
    }
}

impl From<&Timings> for v1::Timings {
    fn from(timings: &Timings) -> Self {
        let Timings { locks_ms, pre_ms, steps_ms, commit_ms, post_ms } = *timings;
        v1::Timings { locks_ms, pre_ms, steps_ms, commit_ms, post_ms }
    }
}

fn level(level: Level) -> v1::LogLevel {
    match level {
        Level::Debug => v1::LogLevel::Debug,
        Level::Info => v1::LogLevel::Info,
        Level::Warning => v1::LogLevel::Warning,
        Level::Error => v1::LogLevel::Error,
    }
}

fn entry_text(entry: &LogEntry) -> String {
    match entry {
        LogEntry::Text(text) | LogEntry::Script(text) => text.clone(),
        LogEntry::Hooks { phase, nodes, scripts, duration_ms } => {
            let phase = match phase {
                HookPhase::Pre => "pre",
                HookPhase::Post => "post",
                HookPhase::Failed => "end",
            };
            hooks_line(phase, *nodes, *scripts, *duration_ms)
        }
        LogEntry::Step { text, node } => on_node(text, node.as_ref()),
    }
}

impl From<&LogLine> for v1::LogLine {
    fn from(line: &LogLine) -> Self {
        v1::LogLine {
            time_ms: line.time_ms,
            level: level(line.level).into(),
            text: entry_text(&line.entry),
            is_detail: matches!(line.entry, LogEntry::Script(_) | LogEntry::Hooks { scripts: 0, .. }),
        }
    }
}

/// A line of a job's log as an event for those who follow the job.
pub fn log_event(line: &LogLine) -> v1::JobEvent {
    use v1::job_event::Event;
    let event = match &line.entry {
        LogEntry::Text(_) | LogEntry::Script(_) => Event::Log(line.into()),
        LogEntry::Hooks { phase, nodes, scripts, duration_ms } => Event::Hooks(v1::HooksSummary {
            phase: v1::HookPhase::from(*phase).into(),
            nodes: *nodes,
            scripts: *scripts,
            duration_ms: *duration_ms,
        }),
        LogEntry::Step { text, node } => Event::Progress(v1::StepProgress {
            step: text.clone(),
            node: node.as_ref().map(ToString::to_string).unwrap_or_default(),
            percent: None,
            copy: None,
        }),
    };
    v1::JobEvent { event: Some(event) }
}

impl From<&FailedUndo> for v1::FailedUndo {
    fn from(undo: &FailedUndo) -> Self {
        v1::FailedUndo {
            step: undo.what.clone(),
            node: undo.call.node().map(ToString::to_string).unwrap_or_default(),
            error: undo.error.clone(),
            repaired: undo.repaired,
        }
    }
}

/// What a waiting job waits for, in words.
fn waiting_for(job: &Job, reason: Option<&WaitReason>) -> String {
    if let (Some(deferral), true, None) = (&job.deferral, job.is_deferred(), reason) {
        return match job.awaited_approval() {
            Some(approval) => format!("an approval by the group {}: {}", approval.groups(), deferral.reason),
            None => deferral.reason.clone(),
        };
    }
    if !matches!(job.phase, JobPhase::Waiting) && !job.is_deferred() {
        return String::new();
    }
    match reason {
        Some(WaitReason::Lock(LockWait { lock, by, held: true })) => {
            format!(
                "job {by}, which holds the lock on {} (gnt-job cancel --kill {by} kills it)",
                locked(lock)
            )
        }
        Some(WaitReason::Lock(LockWait { lock, by, held: false })) => {
            format!("job {by}, which is ahead in the queue for the lock on {}", locked(lock))
        }
        Some(WaitReason::Job(dependency)) => {
            format!("job {} to finish with status {}", dependency.job, dependency.wanted())
        }
        Some(WaitReason::Filter(uuid)) => format!("job filter {uuid} (gnt-filter list)"),
        Some(WaitReason::Paused) => "the queue to be resumed (gnt-cluster queue resume)".to_owned(),
        Some(WaitReason::Node(node)) => {
            format!("one of {RUNNING_ON_NODE_MAX} running jobs on instances of {node} to finish")
        }
        Some(WaitReason::Admission { ahead: None }) => "its nodes to answer the master's checks".to_owned(),
        Some(WaitReason::Admission { ahead: Some(job) }) => format!("job {job} to be checked first"),
        Some(WaitReason::EndHooks) => format!("the end hooks of one of {ENDING_MAX} jobs to finish"),
        Some(WaitReason::Hooks(_)) | None => format!("one of {RUNNING_MAX} running jobs to finish"),
    }
}

/// What a lock such as `instance:web1` is on.
fn locked(lock: &str) -> String {
    match lock.split_once(':') {
        Some((kind, name)) => format!("{} {name}", kind.replace('-', " ")),
        None if lock == "cluster" => "the whole cluster".to_owned(),
        None => lock.replace('-', " "),
    }
}

/// What a job that has begun and is not over is doing, in words.
fn doing(job: &Job, reason: Option<&WaitReason>, cluster: Option<&Cluster>) -> String {
    let on = match reason {
        Some(WaitReason::Hooks(nodes)) => format!(" on {}", name_ranges(nodes.iter().map(NodeName::as_str))),
        Some(
            WaitReason::Job(_)
            | WaitReason::Lock(_)
            | WaitReason::Node(_)
            | WaitReason::Paused
            | WaitReason::Admission { .. }
            | WaitReason::EndHooks
            | WaitReason::Filter(_),
        )
        | None => String::new(),
    };
    let call = |what: &str| {
        let call = job.present_call().map(|call| on_node(&call.text(), call.node())).unwrap_or_default();
        format!("{what}{}", with_names(&call, job.prepared().map(|prepared| &prepared.plan), cluster))
    };
    match job.stage() {
        Some(Stage::Placing(PlacingStep::Scripts { .. })) => format!("placement hooks{on}"),
        Some(Stage::Placing(PlacingStep::Allocator)) => "waiting for the allocator".to_owned(),
        Some(Stage::Placing(PlacingStep::Retracting { .. })) => format!("failed hooks{on}"),
        Some(Stage::PreHooks) => format!("pre hooks{on}"),
        Some(Stage::Step { .. }) => call(""),
        Some(Stage::Cleanup { index }) => {
            // What has left the configuration has its name there.
            let id = CleanupId::new(job.id(), *index);
            let recorded = cluster.and_then(|cluster| cluster.cleanups.get(&id));
            recorded.map_or_else(|| call(""), |cleanup| cleanup.what.clone())
        }
        Some(Stage::PostHooks) => format!("post hooks{on}"),
        Some(Stage::Undo { .. }) => call("undo: "),
        None if job.awaits_children() => "waiting for the jobs that it submitted".to_owned(),
        None if job.is_ending() && !job.over() => format!("end hooks{on}"),
        Some(Stage::Blocked { .. }) | None => String::new(),
    }
}

fn phase_text(job: &Job, reason: Option<&WaitReason>) -> &'static str {
    match &job.phase {
        JobPhase::Waiting if !reason.is_some_and(WaitReason::blocks) => "queued",
        JobPhase::Waiting if !matches!(reason, Some(WaitReason::Lock(_))) => "waiting",
        phase @ (JobPhase::Waiting
        | JobPhase::Deferred { .. }
        | JobPhase::Children { .. }
        | JobPhase::Working { .. }
        | JobPhase::Ending { .. }
        | JobPhase::Done { .. }) => phase.as_str(),
    }
}

fn blocked_call(job: &Job, cluster: Option<&Cluster>) -> Option<v1::BlockedCall> {
    let plan = job.prepared().map(|prepared| &prepared.plan);
    job.blocked_call().map(|call| v1::BlockedCall {
        step: with_names(&call.text(), plan, cluster).into_owned(),
        node: call.node().map(ToString::to_string).unwrap_or_default(),
        locks: job.submission.locks().iter().map(|(name, _)| name.to_owned()).collect(),
    })
}

/// A job that is finished, for lists.
pub fn job_finished(job: &JobBrief) -> v1::Job {
    v1::Job {
        id: job.id,
        uuid: job.uuid.to_string(),
        op_id: job.row.op_id.to_owned(),
        summary: job.row.summary(&job.target),
        status: v1::JobStatus::from(job.ending.map_or(Status::Running, Status::from)).into(),
        error: job.error.as_deref().map(Into::into),
        user: job.user.clone(),
        caller: job.caller.as_deref().map(Into::into),
        project: job.project.as_ref().map(|it| it.name.to_string()).unwrap_or_default(),
        reason: job.reason.clone(),
        dry_run: job.dry_run,
        submitted_ms: job.submitted_ms,
        started_ms: job.started_ms,
        ended_ms: job.ended_ms,
        phase: "done".to_owned(),
        title: job.row.title_of(&job.target),
        timings: Some((&job.timings).into()),
        killed: job.killed,
        committed: job.committed,
        depends: job.depends.iter().map(Into::into).collect(),
        priority: i32::from(job.priority.value()),
        parent_job: job.parent.unwrap_or_default(),
        child_jobs: job.children.clone(),
        ..v1::Job::default()
    }
}

/// A job for lists: without reports, log and environment. `reason` is what a waiting job waits for; the cluster knows the names
/// of what it works on.
pub fn job_brief(job: &Job, reason: Option<&WaitReason>, cluster: Option<&Cluster>) -> v1::Job {
    v1::Job {
        status: v1::JobStatus::from(job.status(reason.is_some_and(WaitReason::blocks))).into(),
        phase: phase_text(job, reason).to_owned(),
        waiting_for: waiting_for(job, reason),
        doing: doing(job, reason, cluster),
        blocked: blocked_call(job, cluster),
        deferral: job.deferral.as_deref().map(Into::into),
        approval: super::approval::brief(job),
        ..job_finished(&job.brief())
    }
}

/// A job with everything that is known of it. `audience` limits its effects; the other arguments are those of [`job_brief`].
pub fn job_whole(
    job: &Job,
    reason: Option<&WaitReason>,
    cluster: Option<&Cluster>,
    audience: &Audience,
) -> v1::Job {
    let names = |nodes: &[NodeName]| nodes.iter().map(ToString::to_string).collect();
    let prepared = job.prepared();
    let env = prepared.map(|prepared| {
        prepared.env.iter().map(|(name, value)| (format!("GANETI_{name}"), value.to_owned())).collect()
    });
    let file = prepared.and_then(|prepared| prepared.operation_file.as_deref());
    let details = file.map(|file| effect_details(file, audience)).unwrap_or_default();
    v1::Job {
        pre: job.pre.iter().map(Into::into).collect(),
        post: job.post.iter().map(Into::into).collect(),
        log: job.log.iter().map(Into::into).collect(),
        failed_undos: job.failed_undos.iter().map(Into::into).collect(),
        result: job.result.clone().into_iter().collect(),
        env: env.unwrap_or_default(),
        pre_nodes: prepared.map(|prepared| names(&prepared.nodes.pre)).unwrap_or_default(),
        post_nodes: prepared.map(|prepared| names(&prepared.nodes.post)).unwrap_or_default(),
        operation: Some(job.submission.op.redacted().into()),
        parameters: parameters(&job.submission.op.redacted()),
        effects: prepared.map(|prepared| prepared.effects.lines.clone()).unwrap_or_default(),
        approval: super::approval::whole(job),
        effect_details: details.list,
        effects_omitted: details.omitted,
        ..job_brief(job, reason, cluster)
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{
        engine::{Effect, Engine, Input, Now, Priority, Submission},
        hooks::{Captured, HookResult, NotReached, ScriptOutcome, ScriptResult},
        ops::{InstanceStart, Op, examples},
    };

    use super::*;

    const NOW: Now = Now { wall_ms: 1_900_000_000_000, mono_ms: 5 };

    fn start(id: u64) -> Submission {
        let instance = muster_core::names::InstanceName::parse("db1").unwrap();
        Submission {
            id,
            uuid: uuid::Uuid::from_u128(u128::from(id)),
            op: Op::InstanceStart(InstanceStart::new(instance)),
            user: "root".to_owned(),
            reason: "test".to_owned(),
            dry_run: false,
            request_id: String::new(),
            context: examples::context(),
            depends: Vec::new(),
            priority: Priority::default(),
            parent: None,
        }
    }

    /// node1 denies, node3 is not reached.
    fn denied() -> Engine {
        let cluster = examples::cluster();
        let mut engine = Engine::new(cluster.master.clone(), Some(cluster));
        let output = engine.handle(Input::Submit(Box::new(start(1))), NOW);
        let mut told = Vec::new();
        for effect in output.effects {
            let Effect::RunHooks(call) = effect else { panic!("{effect:?}") };
            let answer = if call.node.as_str() == "node1" {
                let script = ScriptResult {
                    name: "10-no".to_owned(),
                    outcome: ScriptOutcome::Failed { code: 3 },
                    duration_ms: 1,
                    stdout: Captured {
                        head: b"not today\n".to_vec(),
                        total_bytes: 10,
                        ..Captured::default()
                    },
                    stderr: Captured::default(),
                    notes: Vec::new(),
                    same_as: None,
                    origin: None,
                };
                NodeAnswer::Answered(HookResult { scripts: vec![script], ..HookResult::default() })
            } else {
                let why = NotReached::new("connection refused".to_owned());
                NodeAnswer::NotReached { why, partial: HookResult::default() }
            };
            let report = NodeReport { node: call.node.clone(), answer, duration_ms: 2 };
            let output = engine.handle(Input::HooksAnswered(call.id, report), NOW);
            told.extend(output.effects);
        }
        // Scripts that hear of the end have nothing to say.
        for effect in told {
            let Effect::RunHooks(call) = effect else { continue };
            let answer = NodeAnswer::Answered(HookResult::default());
            let report = NodeReport { node: call.node.clone(), answer, duration_ms: 1 };
            engine.handle(Input::HooksAnswered(call.id, report), NOW);
        }
        engine
    }

    #[test]
    fn a_denied_job_names_node_script_code_and_output() {
        let engine = denied();
        let job = job_whole(engine.job(1).unwrap(), None, None, &Audience::Reader);
        let texts = Vec::from_iter(job.effect_details.iter().map(|effect| effect.text.clone()));
        assert_eq!(texts, job.effects);
        assert_eq!((job.status(), job.phase.as_str()), (v1::JobStatus::Error, "done"));
        let error = job.error.unwrap();
        assert_eq!(error.kind(), v1::ErrorKind::Denied);
        let info = error.info.clone().unwrap();
        assert_eq!((info.reason.as_str(), info.metadata["output"].as_str()), ("DENIED_BY_HOOK", "not today"));
        let script = error.objections[0].script.clone().unwrap();
        assert_eq!((error.objections[0].node.as_str(), script.name.as_str()), ("node1", "10-no"));
        assert_eq!(script.stdout.unwrap().head, b"not today\n");
        assert_eq!(job.pre.len(), 2);
        assert_eq!(job.pre[1].not_reached.as_deref(), Some("connection refused"));
        assert_eq!(
            (job.pre_nodes, job.env["GANETI_OP_TARGET"].as_str()),
            (vec!["node1".to_owned(), "node3".to_owned()], "db1")
        );
        assert!(
            job.log.iter().any(|line| line.text.starts_with("pre hooks: 1 script on 2 nodes, ")),
            "{:?}",
            job.log
        );
        assert!(
            job.log.iter().any(|line| line.level() == v1::LogLevel::Warning && line.text.contains("node3"))
        );
    }

    #[test]
    fn a_waiting_job_says_what_it_waits_for() {
        let cluster = examples::cluster();
        let mut engine = Engine::new(cluster.master.clone(), Some(cluster));
        for id in [1, 2, 3] {
            engine.handle(Input::Submit(Box::new(start(id))), NOW);
        }
        let show = |id| job_brief(engine.job(id).unwrap(), engine.wait_reason(id).as_ref(), None);
        assert_eq!((show(1).status(), show(1).phase), (v1::JobStatus::Running, "pre-hooks".to_owned()));
        assert_eq!(show(2).status(), v1::JobStatus::Waiting);
        assert_eq!(
            show(2).waiting_for,
            "job 1, which holds the lock on instance db1 (gnt-job cancel --kill 1 kills it)"
        );
        assert_eq!(show(3).waiting_for, "job 2, which is ahead in the queue for the lock on instance db1");
        assert_eq!(
            (show(1).summary, show(1).title),
            ("INSTANCE_START(db1)".to_owned(), "start of db1".to_owned())
        );
        assert_eq!((show(1).doing.as_str(), show(2).doing.as_str()), ("pre hooks on node1, node3", ""));
    }

    #[test]
    fn a_job_that_awaits_its_admission_is_queued_and_says_so() {
        let cluster = examples::cluster();
        let mut engine = Engine::new(cluster.master.clone(), Some(cluster));
        for id in [2, 3] {
            let mut child = start(id);
            (child.parent, child.context.awaits_admission) = (Some(1), true);
            engine.handle(child.into(), NOW);
        }
        for (id, text) in [(2, "its nodes to answer the master's checks"), (3, "job 2 to be checked first")] {
            let job = job_brief(engine.job(id).unwrap(), engine.wait_reason(id).as_ref(), None);
            assert_eq!((job.status(), job.phase.as_str()), (v1::JobStatus::Queued, "queued"));
            assert_eq!(job.waiting_for, text);
        }
    }

    #[test]
    fn lines_are_events_of_their_kind() {
        let line = |entry| LogLine { time_ms: 1, level: Level::Info, entry };
        let node = NodeName::parse("node1").unwrap();
        let step = LogEntry::Step { text: "start web1".to_owned(), node: Some(node) };
        assert_eq!(v1::LogLine::from(&line(step.clone())).text, "start web1 on node1");
        let hooks = LogEntry::Hooks { phase: HookPhase::Post, nodes: 1, scripts: 0, duration_ms: 9 };
        assert_eq!(v1::LogLine::from(&line(hooks.clone())).text, "post hooks: 0 scripts on 1 node, 9 ms");
        use v1::job_event::Event;
        assert!(matches!(log_event(&line(step)).event, Some(Event::Progress(_))));
        assert!(matches!(log_event(&line(hooks)).event, Some(Event::Hooks(_))));
        assert!(matches!(log_event(&line(LogEntry::Text("x".to_owned()))).event, Some(Event::Log(_))));
    }
}
