//! Runs a hook phase on all nodes in parallel, and combines the results when the last node has responded.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    Awaited, CallId, CallStep, Effect, Engine, ErrorKind, GlobalRun, HooksCall, JobError, Level, LogEntry,
    Now, Outcome, PRE_ATTEMPTS_MAX, Stage, new_master::GLOBAL_ATTEMPT,
};
use crate::{
    hooks::{Class, ExitCodes, HookPhase, NodeAnswer, NodeReport, Rules, fold_post, fold_pre, limit_output},
    names::NodeName,
    ops::{GLOBAL_PREFIX, Op, Prepared},
};

impl Engine {
    /// Begins a phase before or after the operation, on all of its nodes.
    pub(super) fn start_hooks(&mut self, id: u64, phase: HookPhase, now: Now) {
        let stage = if phase == HookPhase::Pre { Stage::PreHooks } else { Stage::PostHooks };
        self.job_mut(id).enter(stage);
        self.ask_nodes(id, phase, self.hooks_calls(id, phase), now);
    }

    pub(super) fn hooks_calls(&self, id: u64, phase: HookPhase) -> Vec<HooksCall> {
        let job = &self.jobs[&id];
        let set = &job.work().0.nodes.pre;
        let first = |node| {
            if phase == HookPhase::Pre { job.first_attempt(node, set.contains(node)) } else { 1 }
        };
        self.hook_nodes(id, phase).iter().map(|node| self.hooks_call(id, phase, node, first(node))).collect()
    }

    /// Makes the calls of a phase and awaits their answers; a phase without calls is over at once.
    pub(super) fn ask_nodes(&mut self, id: u64, phase: HookPhase, calls: Vec<HooksCall>, now: Now) {
        let call = CallId { job: id, step: CallStep::Hooks(phase), attempt: 1 };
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

    pub(super) fn hooks_call(&self, id: u64, phase: HookPhase, node: &NodeName, attempt: u32) -> HooksCall {
        let silent = |reports: &[NodeReport]| {
            reports.iter().any(|r| r.node == *node && matches!(r.answer, NodeAnswer::NotReached { .. }))
        };
        let job = &self.jobs[&id];
        let (prepared, _) = job.work();
        let is_pre = phase == HookPhase::Pre;
        let has_own = !is_pre || attempt < GLOBAL_ATTEMPT && prepared.nodes.pre.contains(node);
        let own = prepared.hook_prefix.as_ref().filter(|_| has_own);
        let prefix = own.cloned().unwrap_or_default();
        let is_told = prepared.policy.version.tells_of_job(phase);
        let (after, files) = if is_told { job.facts_after() } else { Default::default() };
        HooksCall {
            id: CallId { job: id, step: CallStep::Hooks(phase), attempt },
            node: node.clone(),
            phase,
            env: prepared.env_in(phase).with(after),
            policy: prepared.policy.of(&phase.directory(&prefix)),
            prefix,
            probe: !is_pre && silent(&job.pre),
            global: (is_pre && job.asks_global(node, attempt))
                .then(|| GlobalRun::new(phase, &prepared.policy)),
            files,
        }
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
                    let call = self.hooks_call(call.job, HookPhase::Pre, &report.node, attempt);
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
            CallStep::Step(_) | CallStep::Undo(_) | CallStep::Cleanup(_) => {
                unreachable!("job {id} ends its hooks while it awaits {call}")
            }
        }
    }

    fn pre_done(&mut self, id: u64, mut reports: Vec<NodeReport>, duration_ms: u64, now: Now) {
        let local = self.local.clone();
        let job = self.job_mut(id);
        let (prepared, _) = job.work();
        limit_output(&prepared.policy, &mut reports);
        // The guard of a failover is on the node that is to be the master.
        let master =
            if let Op::MasterFailover(failover) = &job.submission.op { &failover.new_master } else { &local };
        let verdict = fold_pre(&rules(prepared, HookPhase::Pre, &local), master, &reports);
        job.timings.pre_ms = Some(duration_ms);
        log_phase(job, HookPhase::Pre, &reports, duration_ms, now);
        for warning in verdict.warnings {
            job.log(now.wall_ms, Level::Warning, LogEntry::Text(warning));
        }
        job.pre = reports;
        let outcome = if job.canceling {
            Outcome::Canceled
        } else if job.interrupted_too_often() {
            job.interrupted()
        } else if !verdict.objections.is_empty() {
            let nodes: BTreeSet<&str> =
                verdict.objections.iter().map(|objection| objection.node.as_str()).collect();
            let message = format!("denied by hooks on {}", Vec::from_iter(nodes).join(", "));
            Outcome::Error(JobError { kind: ErrorKind::Denied, message, objections: verdict.objections })
        } else if let Some(message) = verdict.master_unasked {
            Outcome::Error(JobError { kind: ErrorKind::Failed, message, objections: Vec::new() })
        } else if job.submission.dry_run {
            self.tell_follow_ups(id, now);
            let text = "dry run: the operation would proceed; nothing was changed".to_owned();
            self.job_mut(id).log(now.wall_ms, Level::Info, LogEntry::Text(text));
            Outcome::Success
        } else {
            job.enter(Stage::Step { index: 0, outputs: Vec::new() });
            return self.run_step(id, now);
        };
        self.finish(id, outcome, now);
    }

    fn post_done(&mut self, id: u64, mut reports: Vec<NodeReport>, duration_ms: u64, now: Now) {
        let local = self.local.clone();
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
                (Class::Warning | Class::Error, _) => Level::Warning,
            };
            job.log(now.wall_ms, level, script_entry(class, text));
        }
        let outcome = post_outcome(job, &rules, &local, &reports);
        job.post = reports;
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
        Class::Warning | Class::Error => LogEntry::Text(text),
    }
}

/// How a job ends that has done its work: what it had to leave out is an error. Post scripts change nothing, but for a
/// verification, of which they are a part (hook rule R7). A node out of reach is a warning there too.
fn post_outcome(job: &super::Job, rules: &Rules, local: &NodeName, reports: &[NodeReport]) -> Outcome {
    if !job.left_out.is_empty() {
        let message = format!("{}; all other steps succeeded", job.left_out.join("; "));
        return Outcome::Error(JobError { kind: ErrorKind::Failed, message, objections: Vec::new() });
    }
    let is_part = matches!(job.submission.op, Op::ClusterVerify(_));
    let objections = match is_part {
        true => fold_pre(rules, local, reports).objections,
        false => Vec::new(),
    };
    let nodes: BTreeSet<&str> = objections.iter().map(|objection| objection.node.as_str()).collect();
    if nodes.is_empty() {
        return Outcome::Success;
    }
    let message = format!("site-specific checks failed on {}", Vec::from_iter(nodes).join(", "));
    Outcome::Error(JobError { kind: ErrorKind::Failed, message, objections })
}

/// What results mean in a phase of an operation. Where the master's node is not in the set it is asked for its global scripts
/// alone: where it is silent the operation goes on, with a warning, since R5 speaks of nodes that are in the set, and since
/// nothing could be repaired or changed otherwise while that node's daemon is down.
fn rules(prepared: &Prepared, phase: HookPhase, local: &NodeName) -> Rules {
    let global = phase.directory(GLOBAL_PREFIX);
    let is_outside = phase == HookPhase::Pre && !prepared.nodes.pre.contains(local);
    match &prepared.hook_prefix {
        Some(own) if is_outside => {
            Rules::new(&prepared.policy, &phase.directory(own), &global).with_outside(local)
        }
        Some(own) => Rules::new(&prepared.policy, &phase.directory(own), &global),
        None => Rules::global_alone(&prepared.policy, &global),
    }
}

pub(super) fn log_phase(
    job: &mut super::Job,
    phase: HookPhase,
    reports: &[NodeReport],
    duration_ms: u64,
    now: Now,
) {
    if reports.is_empty() {
        return;
    }
    let count = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let scripts = reports.iter().map(|report| report.scripts().len()).sum();
    let entry = LogEntry::Hooks { phase, nodes: count(reports.len()), scripts: count(scripts), duration_ms };
    job.log(now.wall_ms, Level::Info, entry);
}
