//! The last phase of a job: its locks are released and its end hooks run.
//!
//! An operation that was denied or failed runs `PREFIX-failed.d` on the nodes of its pre phase; every job runs
//! `global-post.d` on the master. If it has committed, it first waits for the post run of its effects: see `effect_posts`.
//!
//! The environment of these scripts is built once and recorded with the phase, so a
//! restarted master makes the same calls with the same IDs, and the nodes return their first response.
//!
//! Clients that wait for the job are notified after the end hooks, as with post hooks. They are notified before them if the
//! job was killed or never started, or if the master's own node is unresponsive.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    CallId, CallStep, Engine, ErrorKind, GlobalRun, HooksCall, Job, JobPhase, Level, LogEntry, Now, Outcome,
    hooks_phase::{log_phase, script_entry},
    new_master::is_global_only,
    operation_file::unplanned_file,
};
use crate::{
    calls::{Call, MasterCall},
    hooks::{
        Class, Env, HookPhase, HookPolicy, NodeAnswer, NodeReport, OPERATION_VARIABLE, Rules, fold_post,
        limit_output, timestamp,
    },
    model::Cluster,
    names::NodeName,
    ops::{EffectKind, JobFacts, Prepared, job_env},
};

/// Jobs that may be at their end at once, those aside that are over already for whoever waits for them: while there are so
/// many no other begins. They hold no locks, so this bounds nothing but the scripts that run.
pub const ENDING_MAX: usize = 100;

/// The variable that names the file with a failure's message.
pub(super) const ERROR_VARIABLE: &str = "ERROR_MESSAGE_PATH";

/// How a job ended, as global scripts see it.
pub(super) fn status(outcome: &Outcome) -> &'static str {
    match outcome {
        Outcome::Success => "success",
        Outcome::Canceled => "canceled",
        Outcome::Error(error) => match error.kind {
            ErrorKind::Refused | ErrorKind::Denied | ErrorKind::Failed => "error",
            // Its master died too often to carry it on.
            ErrorKind::Interrupted => "disappeared",
        },
    }
}

/// The nodes on which calls were made.
fn nodes_of<'a>(calls: impl Iterator<Item = &'a Call>) -> BTreeSet<NodeName> {
    let mut nodes = BTreeSet::new();
    for call in calls {
        nodes.extend(call.node().cloned());
        if let Call::Master(MasterCall::CopyImage { to_node, .. }) = call {
            nodes.insert(to_node.clone());
        }
    }
    nodes
}

impl Job {
    /// What scripts after the operation are told of the job: variables, and the contents of files that each node makes.
    pub(super) fn facts_after(&self) -> (Env, BTreeMap<String, String>) {
        let nodes = self.nodes_worked_on();
        let env = Env::new()
            .optional("JOB_STARTED", self.started_ms.map(timestamp))
            .optional("JOB_ENDED", self.work_ended_ms.map(timestamp))
            .set("POST_NODES_COUNT", nodes.len().to_string());
        let names: String = nodes.iter().map(|node| format!("{node}\n")).collect();
        (env, [("POST_NODES_PATH".to_owned(), names)].into())
    }

    /// What scripts at the job's end see of the operation: the state afterwards where it was committed, also when the job
    /// was killed after that.
    pub(super) fn env_at_end(&self, prepared: &Prepared) -> Env {
        prepared.env_in(if self.committed { HookPhase::Post } else { HookPhase::Pre })
    }

    /// Iterates over the kinds of effect that it has had: those of its plan, once that is committed.
    pub(super) fn done_effects(&self) -> impl Iterator<Item = EffectKind> {
        let prepared = self.prepared().filter(|_| self.committed && !self.submission.dry_run);
        prepared.into_iter().flat_map(|prepared| prepared.effects.kinds.iter().copied())
    }

    /// The nodes on which the operation made calls.
    pub fn nodes_worked_on(&self) -> BTreeSet<NodeName> {
        let prepared = self.prepared();
        let steps =
            prepared.into_iter().flat_map(|prepared| prepared.plan.steps.iter().take(self.steps_begun));
        nodes_of(steps.map(|step| &step.call))
    }

    /// The job's facts for environments.
    pub(super) fn facts(&self) -> JobFacts<'_> {
        let submission = &self.submission;
        JobFacts {
            id: submission.id,
            user: &submission.user,
            reason: &submission.reason,
            dry_run: submission.dry_run,
            caller: submission.context.caller.as_deref(),
            project: submission.context.project.as_ref().map(|it| it.name.as_str()),
            is_repair: submission.is_repair(),
        }
    }
}

impl Engine {
    /// The job has done what it will do: its locks are free, and who hears of every end is told.
    pub(super) fn finish(&mut self, id: u64, outcome: Outcome, now: Now) {
        self.record_failure(id, &outcome, now);
        self.locks.release(id);
        self.filtering.forget(&self.jobs[&id].submission);
        self.awaited.remove(&id);
        self.deferred.remove(&id);
        self.last_rounds.remove(&id);
        self.allocations.retain(|waiting| *waiting != id);
        self.job_mut(id).work_ended_ms.get_or_insert(now.wall_ms);
        let job = &self.jobs[&id];
        let failed_on = self.failed_on(job, &outcome);
        let env = self.end_env(job, &outcome);
        let (_, mut files) = job.facts_after();
        if job.prepared().is_none() {
            files.insert(OPERATION_VARIABLE.to_owned(), unplanned_file(job, self.cluster.as_ref()));
        }
        if let Outcome::Error(error) = &outcome {
            files.insert(ERROR_VARIABLE.to_owned(), error.text());
        }
        self.queue_effect_run(id, &env, &files, now);
        self.end_silent(id);
        self.end_former_masters(id, HookPhase::Pre);
        let job = &self.jobs[&id];
        let policy = job.prepared().map(|prepared| &prepared.policy);
        let policy = policy.or(self.cluster_of(job).map(|cluster| &cluster.hooks));
        let policy = policy.cloned().unwrap_or_default();
        let is_told_first = self.is_told_first(job);
        let job = self.job_mut(id);
        let prepared = std::mem::replace(&mut job.phase, JobPhase::Waiting).into_prepared();
        job.phase = JobPhase::Ending { outcome, prepared, env, files, failed_on, policy };
        if is_told_first {
            self.is_over(id, now);
        }
        self.tell_end(id, now);
    }

    fn is_told_first(&self, job: &Job) -> bool {
        let mut asked = job.other_runs.iter().map(|run| &run.reports).chain([&job.pre]);
        job.killed || job.started_ms.is_none() || asked.any(|reports| reports.is_unreached(&self.local))
    }

    /// The nodes that hear of the operation's failure: those that were asked.
    fn failed_on(&self, job: &Job, outcome: &Outcome) -> Vec<NodeName> {
        match (outcome, job.prepared()) {
            // Nobody was asked before an operation with hooks after it alone: its failure is told here.
            (Outcome::Error(_), Some(prepared)) if prepared.nodes.pre.is_empty() => {
                prepared.hook_prefix.iter().map(|_| self.local.clone()).collect()
            }
            (Outcome::Error(_), Some(prepared)) => self.own_nodes(prepared, HookPhase::Pre),
            (Outcome::Error(_), None) | (Outcome::Success | Outcome::Canceled, _) => Vec::new(),
        }
    }

    /// What scripts at the job's end see, but for the phase and the path of their directory.
    pub(super) fn end_env(&self, job: &Job, outcome: &Outcome) -> Env {
        let env = match job.prepared() {
            Some(prepared) => job.env_at_end(prepared),
            None => job_env(&job.submission.op, self.cluster_of(job), &job.facts()),
        };
        env.with(job.facts_after().0).set("POST_STATUS", status(outcome))
    }

    /// The cluster that a job is about: the one that there is, else the one that it would make.
    fn cluster_of<'a>(&'a self, job: &'a Job) -> Option<&'a Cluster> {
        self.cluster.as_ref().or(job.submission.context.new_cluster.as_deref())
    }

    pub(super) fn tell_end(&mut self, id: u64, now: Now) {
        if !self.await_effect_run(id, now) {
            self.ask_at_end(id, now);
        }
    }

    /// Makes the calls of the job's end; without any it is done.
    pub(super) fn ask_at_end(&mut self, id: u64, now: Now) {
        self.ask_nodes(id, CallStep::Hooks(HookPhase::Failed), self.end_calls(id), now);
    }

    fn end_calls(&self, id: u64) -> Vec<HooksCall> {
        let job = &self.jobs[&id];
        let JobPhase::Ending { failed_on, .. } = &job.phase else { return Vec::new() };
        let mut nodes: BTreeSet<&NodeName> = failed_on.iter().collect();
        if !job.global_post_absent || !job.is_first_master(&self.local) {
            nodes.insert(&self.local);
        }
        let first = |node| job.first_attempt(HookPhase::Failed, node, failed_on.binary_search(node).is_ok());
        let call = |node| self.end_call(id, node, first(node));
        nodes.into_iter().filter_map(call).collect()
    }

    /// What a node is told of the job's end.
    pub(super) fn end_call(&self, id: u64, node: &NodeName, attempt: u32) -> Option<HooksCall> {
        let job = &self.jobs[&id];
        let JobPhase::Ending { prepared, env, files, failed_on, policy, .. } = &job.phase else {
            return None;
        };
        let is_failed = !is_global_only(attempt) && failed_on.binary_search(node).is_ok();
        let phase = if is_failed { HookPhase::Failed } else { HookPhase::Post };
        let prefix =
            prepared.as_ref().filter(|_| is_failed).and_then(|prepared| prepared.hook_prefix.clone());
        let prefix = prefix.unwrap_or_default();
        let is_absent = job.global_post_absent && job.is_first_master(node);
        let is_global = job.asks_global(node, attempt) && !is_absent;
        Some(HooksCall {
            id: CallId { job: id, step: CallStep::Hooks(HookPhase::Failed), attempt },
            node: node.clone(),
            phase,
            env: env.clone().set("HOOKS_PHASE", policy.version.phase(phase)),
            policy: policy.of(&phase.directory(&prefix)),
            prefix,
            probe: job.pre.is_unreached(node),
            global: is_global.then(|| {
                GlobalRun::new(HookPhase::Post, policy, job.done_effects().filter(|_| !job.effects_queued))
            }),
            files: prepared.iter().flat_map(|prepared| prepared.files()).chain(files.clone()).collect(),
        })
    }

    /// All that were told at the job's end have answered.
    pub(super) fn end_told(&mut self, id: u64, mut reports: Vec<NodeReport>, duration_ms: u64, now: Now) {
        let JobPhase::Ending { prepared, policy, .. } = &self.jobs[&id].phase else { return };
        let prefix = prepared.as_ref().and_then(|prepared| prepared.hook_prefix.clone()).unwrap_or_default();
        add_earlier(&mut reports, &self.jobs[&id].end);
        let lines = fold_post(&end_rules(policy, &prefix), &self.jobs[&id].silent_nodes(), &reports);
        limit_output(policy, &mut reports);
        let job = self.job_mut(id);
        log_phase(job, HookPhase::Failed, &reports, duration_ms, now);
        for (class, text) in lines {
            let level = match class {
                Class::Success => Level::Info,
                Class::Warning | Class::Deferred | Class::Error => Level::Warning,
            };
            job.log(now.wall_ms, level, script_entry(class, text));
        }
        job.end = reports.into();
        self.done(id, now);
    }

    /// Nothing is left to be done for the job.
    fn done(&mut self, id: u64, now: Now) {
        self.awaited.remove(&id);
        self.is_over(id, now);
        let job = self.job_mut(id);
        let JobPhase::Ending { outcome, prepared, .. } = &mut job.phase else {
            unreachable!("job {id} is done before its end was told")
        };
        job.phase = JobPhase::Done { outcome: outcome.clone(), prepared: prepared.take() };
        let job = &self.jobs[&id];
        let silent = job.end.iter().filter(|report| matches!(report.answer, NodeAnswer::NotReached { .. }));
        let nodes: Vec<NodeName> = silent.map(|report| report.node.clone()).collect();
        if !nodes.is_empty() {
            self.end_hooks(id, HookPhase::Failed, nodes);
        }
        self.end_former_masters(id, HookPhase::Failed);
    }

    /// The scripts at the job's end are told to end, and nobody waits for them.
    pub(super) fn kill_end(&mut self, id: u64, now: Now) {
        self.kill_effect_run(id);
        let nodes = self.awaited.remove(&id).map(|awaited| awaited.nodes).unwrap_or_default();
        if !nodes.is_empty() {
            self.end_hooks(id, HookPhase::Failed, nodes.into_keys().collect());
        }
        let text = "killed during its end hooks: the operation's changes remain".to_owned();
        self.job_mut(id).log(now.wall_ms, Level::Warning, LogEntry::Text(text));
        self.done(id, now);
    }
}

/// Puts the results of the effects' post directories before those of the job's end.
fn add_earlier(reports: &mut Vec<NodeReport>, earlier: &[NodeReport]) {
    for first in earlier {
        let same = reports.iter_mut().find(|report| report.node == first.node);
        match (same.map(|report| &mut report.answer), &first.answer) {
            (Some(NodeAnswer::Answered(result)), NodeAnswer::Answered(before)) => {
                result.scripts.splice(..0, before.scripts.iter().cloned());
                result.skipped.splice(..0, before.skipped.iter().cloned());
                result.failure = before.failure.clone().or(result.failure.take());
            }
            (Some(_) | None, _) => reports.push(first.clone()),
        }
    }
}

fn end_rules(policy: &HookPolicy, prefix: &str) -> Rules {
    Rules::new(policy, &HookPhase::Failed.directory(prefix))
}
