//! Runs a hook phase on all nodes in parallel, and combines the results when the last node has responded.

use std::collections::BTreeMap;

use super::{
    Awaited, CallId, CallStep, Effect, Engine, ErrorKind, GlobalRun, HooksCall, Job, JobError, Level,
    LogEntry, Now, Outcome, PRE_ATTEMPTS_MAX, Stage, new_master::is_global_only,
};
use crate::{
    hooks::{
        Class, Env, ExitCodes, Guards, HookPhase, NodeAnswer, NodeReport, Rules, Verdict, fold_post,
        fold_pre, limit_output,
    },
    names::NodeName,
    ops::{GLOBAL_PREFIX, GlobalGuard, Op, Prepared},
};

/// The input of a phase's scripts, which is the same on all nodes.
pub(super) struct PhaseInput {
    phase: HookPhase,
    pub(super) env: Env,
    pub(super) files: BTreeMap<String, String>,
}

impl Job {
    pub(super) fn phase_input(&self, phase: HookPhase) -> PhaseInput {
        let (prepared, _) = self.work();
        let is_told = prepared.policy.version.tells_of_job(phase);
        let (after, mut files) = if is_told { self.facts_after() } else { Default::default() };
        files.extend(prepared.files());
        PhaseInput { phase, env: prepared.env_in(phase).with(after), files }
    }

    fn is_in_pre_set(&self, node: &NodeName) -> bool {
        self.work().0.nodes.pre.binary_search(node).is_ok()
    }

    pub(super) fn hooks_call(&self, input: &PhaseInput, node: &NodeName, attempt: u32) -> HooksCall {
        let ((prepared, _), phase) = (self.work(), input.phase);
        let is_pre = phase == HookPhase::Pre;
        let has_own = !is_pre || !is_global_only(attempt) && self.is_in_pre_set(node);
        let prefix = prepared.hook_prefix.clone().filter(|_| has_own).unwrap_or_default();
        HooksCall {
            id: CallId { job: self.id(), step: CallStep::Hooks(phase), attempt },
            node: node.clone(),
            phase,
            env: input.env.clone(),
            policy: prepared.policy.of(&phase.directory(&prefix)),
            prefix,
            probe: !is_pre && self.pre.is_unreached(node),
            global: (is_pre && self.asks_global(node, attempt))
                .then(|| GlobalRun::new(phase, &prepared.policy, prepared.effects.kinds.iter().copied())),
            files: input.files.clone(),
        }
    }
}

impl Engine {
    /// Begins a phase before or after the operation, on all of its nodes.
    pub(super) fn start_hooks(&mut self, id: u64, phase: HookPhase, now: Now) {
        let stage = if phase == HookPhase::Pre { Stage::PreHooks } else { Stage::PostHooks };
        self.job_mut(id).enter(stage);
        self.run_hooks(id, phase, now);
    }

    /// Calls the nodes of the pre or post phase, for the first time or again after a restart.
    pub(super) fn run_hooks(&mut self, id: u64, phase: HookPhase, now: Now) {
        let input = self.jobs[&id].phase_input(phase);
        let mut nodes = self.hook_nodes(id, phase);
        let missed =
            if phase == HookPhase::Post { self.queue_post(id, &input, &mut nodes, now) } else { None };
        let job = &self.jobs[&id];
        let first = |node| match phase {
            HookPhase::Pre => job.first_attempt(phase, node, job.is_in_pre_set(node)),
            HookPhase::Post | HookPhase::Failed => 1,
        };
        let calls = nodes.iter().map(|node| job.hooks_call(&input, node, first(node))).collect();
        self.ask_nodes(id, CallStep::Hooks(phase), calls, now);
        if let Some(awaited) = self.awaited.get_mut(&id).filter(|_| !nodes.is_empty()) {
            awaited.missed = missed;
        }
    }

    /// Makes the calls of a phase and awaits their answers; a phase without calls is over at once.
    pub(super) fn ask_nodes(&mut self, id: u64, step: CallStep, calls: Vec<HooksCall>, now: Now) {
        let call = CallId { job: id, step, attempt: 1 };
        let nodes: BTreeMap<NodeName, u32> =
            calls.iter().map(|call| (call.node.clone(), call.id.attempt)).collect();
        self.awaited.insert(id, Awaited { nodes, ..Awaited::call(call, now.mono_ms) });
        if calls.is_empty() {
            return self.hooks_done(id, now);
        }
        let effects = calls.into_iter().map(|call| Effect::RunHooks(Box::new(call)));
        self.output.effects.extend(effects);
    }

    /// The phase's nodes. In pre the master's own is one of them, where the operation can be denied: it runs the global
    /// directory.
    pub(super) fn hook_nodes(&self, id: u64, phase: HookPhase) -> Vec<NodeName> {
        let mut nodes = self.own_nodes(self.jobs[&id].work().0, phase);
        let is_asked = phase == HookPhase::Pre && self.jobs[&id].submission.op.asks_global_scripts();
        if is_asked && !nodes.contains(&self.local) {
            nodes.push(self.local.clone());
            nodes.sort();
        }
        nodes
    }

    /// The nodes that run the operation's own directory; one marked offline since the sets were computed is left out
    /// (hook rule R6).
    pub(super) fn own_nodes(&self, prepared: &Prepared, phase: HookPhase) -> Vec<NodeName> {
        if prepared.hook_prefix.is_none() {
            return Vec::new();
        }
        let set = match phase {
            HookPhase::Pre => &prepared.nodes.pre,
            HookPhase::Post | HookPhase::Failed => &prepared.nodes.post,
        };
        let offline = |name: &NodeName| {
            self.cluster.as_ref().and_then(|c| c.nodes.get(name)).is_some_and(|node| node.offline)
        };
        set.iter().filter(|name| !offline(name)).cloned().collect()
    }

    pub(super) fn hooks_answered(&mut self, call: &CallId, report: NodeReport, now: Now) {
        if !self.awaits(call) {
            self.stale_answers += 1;
            return;
        }
        let awaited = self.awaited.get_mut(&call.job).expect("just seen");
        match awaited.nodes.get_mut(&report.node) {
            Some(attempt) if *attempt == call.attempt => {
                // R8: a run that its node lost track of is repeated, with the same environment.
                let is_wanted = self.jobs.get(&call.job).is_some_and(|job| !job.interrupted_too_often());
                let repeats = is_wanted
                    && !attempt.is_multiple_of(PRE_ATTEMPTS_MAX)
                    && call.step == CallStep::Hooks(HookPhase::Pre);
                if report.answer == NodeAnswer::Lost && repeats {
                    *attempt += 1;
                    let attempt = *attempt;
                    let job = &self.jobs[&call.job];
                    let call = job.hooks_call(&job.phase_input(HookPhase::Pre), &report.node, attempt);
                    return self.output.effects.push(Effect::RunHooks(Box::new(call)));
                }
                awaited.nodes.remove(&report.node);
            }
            Some(_) | None => {
                self.stale_answers += 1;
                return;
            }
        }
        if let (true, NodeAnswer::Answered(result)) = (report.node == self.local, &report.answer)
            && call.step == CallStep::Hooks(HookPhase::Pre)
        {
            let is_absent = result.global_post_absent;
            self.job_mut(call.job).global_post_absent = is_absent;
        }
        if let (Some(run), NodeAnswer::NotReached { .. }) = (&self.awaited[&call.job].missed, &report.answer)
        {
            self.add_missed(&run.clone(), &report.node, now);
        }
        let next = self.global_call(call, &report);
        let awaited = self.awaited.get_mut(&call.job).expect("just seen");
        if let Some(next) = next {
            awaited.nodes.insert(report.node.clone(), next.id.attempt);
            self.output.effects.push(Effect::RunHooks(Box::new(next)));
        }
        awaited.reports.push(report);
        if awaited.nodes.is_empty() {
            self.hooks_done(call.job, now);
        }
    }

    /// Every node of the phase has answered.
    fn hooks_done(&mut self, id: u64, now: Now) {
        let Awaited { call, mut reports, since_ms, .. } =
            self.awaited.remove(&id).expect("a phase of hooks awaits its nodes");
        reports.sort_by(|a, b| a.node.cmp(&b.node));
        let duration_ms = now.mono_ms.saturating_sub(since_ms);
        match call.step {
            CallStep::Hooks(HookPhase::Pre) => self.pre_done(id, reports, duration_ms, now),
            CallStep::Hooks(HookPhase::Post) => self.post_done(id, reports, duration_ms, now),
            CallStep::Hooks(HookPhase::Failed) => self.end_told(id, reports, duration_ms, now),
            CallStep::Place => self.scripts_done(id, reports, now),
            CallStep::Retract => self.retracted(id, &reports, now),
            CallStep::Allocator
            | CallStep::Effects
            | CallStep::Step(_)
            | CallStep::Undo(_)
            | CallStep::Cleanup(_)
            | CallStep::Survivor(_) => {
                unreachable!("job {id} ends its hooks while it awaits {call}")
            }
        }
    }

    /// Combines the reports of a job's pre phase.
    pub(super) fn pre_verdict(&self, id: u64, prepared: &Prepared, reports: &[NodeReport]) -> Verdict {
        // The guard of a failover is on the node that is to be the master.
        let submission = &self.jobs[&id].submission;
        let op = &submission.op;
        let master = if let Op::MasterFailover(failover) = op { &failover.new_master } else { &self.local };
        let rules = rules(prepared, HookPhase::Pre, &self.local);
        let rules = match op.properties().global_guard {
            GlobalGuard::Applies => rules.with_guards(Guards {
                node: self.local.clone(),
                directories: prepared
                    .effects
                    .master_prefixes()
                    .map(|it| HookPhase::Pre.directory(it))
                    .collect(),
                is_exempt: submission.is_repair() || prepared.effects.changes_nothing,
            }),
            GlobalGuard::IfReachable | GlobalGuard::Skipped => rules.with_outside(&self.local),
        };
        let mut verdict =
            fold_pre(&rules.with_submitter(submission.submitter()).with_approvals(), master, reports);
        self.jobs[&id].apply_grants(prepared, &mut verdict);
        verdict
    }

    fn pre_done(&mut self, id: u64, mut reports: Vec<NodeReport>, duration_ms: u64, now: Now) {
        let (prepared, _) = self.jobs[&id].work();
        limit_output(&prepared.policy, &mut reports);
        let mut verdict = self.pre_verdict(id, prepared, &reports);
        let may_wait = self.jobs[&id].is_deferred_by(&verdict) && self.may_wait(id);
        let job = self.job_mut(id);
        if job.submission.context.assumes.is_some() && !may_wait && !verdict.deferrals.is_empty() {
            // Rule W6: the dry run of a workflow shows that it would wait.
            let deferrals = std::mem::take(&mut verdict.deferrals);
            let text =
                JobError::of_hooks(ErrorKind::Denied, "the job would be deferred by hooks", deferrals).text();
            verdict.warnings.push(text.trim_start_matches("denied: ").trim_end().to_owned());
        }
        let is_stopped = job.canceling || job.interrupted_too_often();
        let defers = !is_stopped && may_wait;
        job.timings.pre_ms = Some(duration_ms);
        if !defers || job.deferral.is_none() {
            log_phase(job, HookPhase::Pre, &reports, duration_ms, now);
            for warning in &verdict.warnings {
                job.log_once(now.wall_ms, Level::Warning, warning.clone());
            }
        }
        job.pre = reports.into();
        let may_choose_again =
            !is_stopped && !verdict.objections.is_empty() && verdict.master_unasked.is_none();
        if may_choose_again && self.retract(id, &verdict.objections, now) {
            return;
        }
        let job = self.job_mut(id);
        let denied =
            |what, objections| Outcome::Error(JobError::of_hooks(ErrorKind::Denied, what, objections));
        let outcome = if defers {
            return self.defer(id, &verdict, now);
        } else if job.canceling {
            Outcome::Canceled
        } else if job.interrupted_too_often() {
            job.interrupted()
        } else if !verdict.objections.is_empty() {
            denied("denied by hooks", verdict.objections)
        } else if let Some(message) = verdict.master_unasked {
            Outcome::Error(JobError::new(ErrorKind::Failed, message))
        } else if !verdict.deferrals.is_empty() {
            let why = match (job.submission.dry_run, verdict.approvals.is_empty()) {
                (true, true) => "a dry run does not wait, and the job would be deferred by hooks",
                (true, false) => {
                    "a dry run does not wait, and the job would need an approval, as required by hooks"
                }
                (false, _) => "it cannot wait while its guest is stopped, and would be deferred by hooks",
            };
            denied(why, verdict.deferrals)
        } else if job.submission.dry_run {
            return self.end_dry_run(id, now);
        } else {
            job.enter(Stage::Step { index: 0, outputs: Vec::new() });
            return self.run_step(id, now);
        };
        self.finish(id, outcome, now);
    }

    fn end_dry_run(&mut self, id: u64, now: Now) {
        let job = self.job_mut(id);
        for line in job.work().0.effects.lines.clone() {
            job.log(now.wall_ms, Level::Info, LogEntry::Text(format!("would {line}")));
        }
        self.tell_follow_ups(id, now);
        // A workflow's verdict is that of its children.
        if !self.jobs[&id].work().0.plan.awaits_follow_ups {
            let text = "dry run: the operation would proceed; nothing was changed".to_owned();
            self.job_mut(id).log(now.wall_ms, Level::Info, LogEntry::Text(text));
        }
        self.pass_approvals_on(id);
        self.succeed(id, now);
    }

    fn post_done(&mut self, id: u64, mut reports: Vec<NodeReport>, duration_ms: u64, now: Now) {
        let (local, queued) = (self.local.clone(), self.queued_line(id));
        let job = self.job_mut(id);
        job.timings.post_ms = Some(duration_ms);
        log_phase(job, HookPhase::Post, &reports, duration_ms, now);
        let (prepared, _) = job.work();
        limit_output(&prepared.policy, &mut reports);
        let own = HookPhase::Post.directory(prepared.hook_prefix.as_deref().unwrap_or_default());
        let exit_codes = prepared.policy.of(&own).exit_codes;
        let rules = rules(prepared, HookPhase::Post, &local);
        for (class, text) in fold_post(&rules, &job.silent_nodes(), &reports) {
            let level = match (class, exit_codes) {
                (Class::Success, ExitCodes::Strict) => Level::Info,
                (Class::Success, ExitCodes::Graded) => Level::Debug,
                (Class::Warning | Class::Deferred | Class::Error, _) => Level::Warning,
            };
            job.log(now.wall_ms, level, script_entry(class, text));
        }
        if let Some(text) = queued {
            job.log(now.wall_ms, Level::Info, LogEntry::Text(text));
        }
        let outcome = post_outcome(job, &rules, &local, &reports);
        job.post = reports.into();
        match outcome {
            Outcome::Success => self.run_late_cleanup(id, 0, now),
            Outcome::Canceled | Outcome::Error(_) => self.finish(id, outcome, now),
        }
    }
}

/// A line about a script of the post phase, or of a job's end.
pub(super) fn script_entry(class: Class, text: String) -> LogEntry {
    match class {
        Class::Success => LogEntry::Script(text),
        Class::Warning | Class::Deferred | Class::Error => LogEntry::Text(text),
    }
}

/// How a job ends that has done its work: what it had to leave out is an error. Post scripts change nothing, but for a
/// verification, of which they are a part (hook rule R7). A node out of reach is a warning there too.
fn post_outcome(job: &Job, rules: &Rules, local: &NodeName, reports: &[NodeReport]) -> Outcome {
    if !job.left_out.is_empty() {
        let message = format!("{}; all other steps succeeded", job.left_out.join("; "));
        return Outcome::Error(JobError::new(ErrorKind::Failed, message));
    }
    let is_part = job.submission.op.properties().post_hooks_decide;
    let objections = match is_part {
        true => fold_pre(rules, local, reports).objections,
        false => Vec::new(),
    };
    if objections.is_empty() {
        return Outcome::Success;
    }
    Outcome::Error(JobError::of_hooks(ErrorKind::Failed, "site-specific checks failed", objections))
}

/// Returns the meaning of results in a phase. If the master's node is not in the operation's set, it runs only the directories
/// of hook rule R11, and R5 does not apply to it.
fn rules(prepared: &Prepared, phase: HookPhase, local: &NodeName) -> Rules {
    let global = phase.directory(GLOBAL_PREFIX);
    let is_outside = phase == HookPhase::Pre && !prepared.nodes.pre.contains(local);
    match &prepared.hook_prefix {
        Some(own) if is_outside => Rules::new(&prepared.policy, &phase.directory(own)).with_outside(local),
        Some(own) => Rules::new(&prepared.policy, &phase.directory(own)),
        None => Rules::global_alone(&prepared.policy, &global),
    }
}

pub(super) fn log_phase(job: &mut Job, phase: HookPhase, reports: &[NodeReport], duration_ms: u64, now: Now) {
    if reports.is_empty() {
        return;
    }
    let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let scripts = reports.iter().map(|report| report.scripts().len()).sum();
    let entry = LogEntry::Hooks { phase, nodes: count(reports.len()), scripts: count(scripts), duration_ms };
    job.log(now.wall_ms, Level::Info, entry);
}
