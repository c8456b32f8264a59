//! The queue of the post runs of effects (hook rules O1 to O4).
//!
//! A job's run joins the queue in the commit that releases the job's locks, and the master's node gets one run at a time. The
//! run's record names that node before the call is sent. A new master therefore asks the same node under the same ID, and
//! nothing runs twice.
//!
//! A job at its end waits for its run, as it does for `global-post.d`, unless the queue does not move.

use std::{collections::BTreeMap, sync::Arc};

use super::{
    BACKLOG_BYTES_MAX, Backlog, BacklogPart, CallId, CallStep, Effect, EffectRun, Engine, GlobalRun,
    HooksCall, Input, Level, LogEntry, Now,
};
use crate::{
    hooks::{DELAY_VARIABLE, Env, HookPhase, HookResult, NodeAnswer, NodeReport, limit_output},
    names::NodeName,
};

const RUNS_MAX: usize = 10_000;
/// A job waits this long for the runs ahead of its own. One of those may be waiting for the job.
const TURN_WAIT_MS: u64 = 10_000;
/// The pause before a failed run is repeated doubles up to this.
const PAUSE_MS_MAX: u64 = 60_000;

/// The volatile state of the queue. Times are monotonic.
#[derive(Debug, Clone, Default)]
pub(super) struct QueueState {
    /// The position of each job's run.
    orders: BTreeMap<u64, u64>,
    next_order: u64,
    bytes: usize,
    head: Head,
    /// The jobs that wait for their runs, and since when.
    waiting: BTreeMap<u64, u64>,
    /// The calls of the postponed orders to end a job's scripts, by job and node.
    ends: BTreeMap<(u64, NodeName), Vec<CallId>>,
}

/// The state of the first run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Head {
    #[default]
    Ready,
    /// `is_first` says that no earlier call can have started it.
    Sent { call: CallId, is_first: bool },
    /// Its node is tried again at the next [`Input::Retry`].
    Unreachable,
    /// It has failed, and is repeated at this time.
    Paused { until_ms: u64 },
}

impl QueueState {
    pub(super) fn load(&mut self, backlog: &Backlog) {
        self.orders = backlog.effect_runs.values().map(|run| (run.job, run.order)).collect();
        self.next_order = backlog.effect_runs.keys().next_back().map_or(0, |order| order + 1);
        self.bytes = backlog.effect_runs.values().map(|run| run.bytes()).sum();
    }

    pub(super) fn wake(&mut self) {
        if self.head == Head::Unreachable {
            self.head = Head::Ready;
        }
    }

    /// Whether a job at its end waits for its run.
    pub(super) fn holds(&self, job: u64) -> bool {
        self.waiting.contains_key(&job)
    }

    fn is_running(&self, job: u64) -> bool {
        matches!(self.head, Head::Sent { call, .. } if call.job == job)
    }

    fn is_stalled(&self) -> bool {
        matches!(self.head, Head::Unreachable | Head::Paused { .. })
    }
}

impl HooksCall {
    /// Returns the answer to an [`Effect::RunEffectHooks`] whose directories have no scripts, for rehearsals and tests.
    pub fn without_scripts(&self) -> Input {
        let answer = NodeAnswer::Answered(HookResult::default());
        Input::EffectHooksAnswered(
            self.id,
            Some(NodeReport { node: self.node.clone(), answer, duration_ms: 0 }),
        )
    }
}

impl Engine {
    /// Adds the run of a job that is releasing its locks. `env` and `files` are those of its end.
    pub(super) fn queue_effect_run(
        &mut self,
        id: u64,
        env: &Env,
        files: &BTreeMap<String, String>,
        now: Now,
    ) {
        let job = &self.jobs[&id];
        let has_no_scripts = job.global_post_absent && job.is_first_master(&self.local);
        // Without a store that can keep the run, its directories run with `global-post.d`.
        let has_queue = self.cluster.as_ref().is_some_and(|cluster| !cluster.is_upgrading);
        let Some(prepared) = job.prepared().filter(|_| has_queue && !has_no_scripts) else { return };
        if job.effects_queued || job.done_effects().next().is_none() {
            return;
        }
        let run = EffectRun {
            job: id,
            job_uuid: job.submission.uuid,
            order: self.effect_queue.next_order,
            queued_ms: now.wall_ms,
            kinds: job.done_effects().collect(),
            env: env.clone().set("HOOKS_PHASE", prepared.policy.version.phase(HookPhase::Post)),
            files: prepared.files().into_iter().chain(files.clone()).collect(),
            policy: prepared.policy.clone(),
            attempt: 1,
            sent_to: None,
        };
        self.job_mut(id).effects_queued = true;
        self.effect_queue.next_order += 1;
        self.effect_queue.bytes += run.bytes();
        self.effect_queue.orders.insert(id, run.order);
        self.put_effect_run(run);
        while self.backlog.effect_runs.len() > RUNS_MAX || self.effect_queue.bytes > BACKLOG_BYTES_MAX {
            // The first may be running, and the last is this job's.
            let oldest = self.backlog.effect_runs.values().nth(1).filter(|run| run.job != id);
            let Some(oldest) = oldest.cloned() else { break };
            self.record_dropped(&oldest);
            self.remove_effect_run(&oldest);
        }
    }

    fn put_effect_run(&mut self, run: EffectRun) {
        self.output.changes.backlog.insert(BacklogPart::EffectRun(run.order));
        self.backlog.effect_runs.insert(run.order, Arc::new(run));
    }

    fn remove_effect_run(&mut self, run: &EffectRun) {
        self.output.changes.backlog.insert(BacklogPart::EffectRun(run.order));
        self.backlog.effect_runs.remove(&run.order);
        self.effect_queue.orders.remove(&run.job);
        self.effect_queue.bytes -= run.bytes();
    }

    /// Discards the runs and the failures of a cluster that is destroyed.
    pub(super) fn forget_effect_runs(&mut self) {
        for run in self.backlog.effect_runs.clone().values() {
            self.remove_effect_run(run);
        }
        self.output.changes.backlog.extend(self.backlog.failures.keys().copied().map(BacklogPart::Failure));
        self.backlog.failures.clear();
        self.effect_queue.head = Head::Ready;
    }

    /// Holds back an order to end a job's scripts on a node, if it could reach the job's run. Returns whether it did.
    pub(super) fn postpone_end(&mut self, id: u64, node: &NodeName, calls: &[CallId]) -> bool {
        let run = self.effect_queue.orders.get(&id).and_then(|order| self.backlog.effect_runs.get(order));
        let has_run = run.is_some_and(|run| run.sent_to.as_ref().unwrap_or(&self.local) == node);
        if has_run {
            self.effect_queue.ends.entry((id, node.clone())).or_default().extend(calls);
        }
        has_run
    }

    /// Sends those orders once the job and its run are over.
    fn send_postponed_ends(&mut self) {
        let QueueState { ends, orders, .. } = &mut self.effect_queue;
        let is_over = |id: &u64| !orders.contains_key(id) && self.jobs.get(id).is_none_or(|job| job.done());
        for ((job, node), calls) in ends.extract_if(.., |(id, _), _| is_over(id)) {
            self.output.effects.push(Effect::EndJob { job, nodes: vec![node], calls });
        }
    }

    /// Makes a job at its end wait for its run. Returns false if it has none, or should not wait.
    pub(super) fn await_effect_run(&mut self, id: u64, now: Now) -> bool {
        if !self.effect_queue.orders.contains_key(&id) {
            return false;
        }
        if self.effect_queue.is_stalled() {
            self.log_late(id, now);
            return false;
        }
        self.effect_queue.waiting.insert(id, now.mono_ms);
        true
    }

    fn log_late(&mut self, id: u64, now: Now) {
        let text =
            "the post hooks of its effects are queued, and run later: see `gnt-hooks post list`".to_owned();
        self.job_mut(id).log(now.wall_ms, Level::Warning, LogEntry::Text(text));
    }

    /// Lets the jobs end whose runs are over, or are not about to be.
    pub(super) fn release_late_jobs(&mut self, now: Now) {
        for (id, since_ms) in self.effect_queue.waiting.clone() {
            let queue = &self.effect_queue;
            let is_queued = queue.orders.contains_key(&id);
            let is_late =
                queue.is_stalled() || (!queue.is_running(id) && now.mono_ms >= since_ms + TURN_WAIT_MS);
            if is_queued && !is_late {
                continue;
            }
            self.effect_queue.waiting.remove(&id);
            if is_queued {
                self.log_late(id, now);
            }
            self.ask_at_end(id, now);
        }
    }

    /// Stops the wait of a job that is killed at its end, and its run if that has begun.
    pub(super) fn kill_effect_run(&mut self, id: u64) {
        self.effect_queue.waiting.remove(&id);
        let node = self.backlog.next_effect_run().and_then(|run| run.sent_to.clone());
        if let Some(node) = node.filter(|_| self.effect_queue.is_running(id)) {
            self.output.effects.push(Effect::EndJob { job: id, nodes: vec![node], calls: Vec::new() });
        }
    }

    /// Sends the first run if it is due, and the orders that have waited for earlier ones.
    pub(super) fn run_effect_hooks(&mut self, now: Now) {
        self.send_postponed_ends();
        let is_due = match self.effect_queue.head {
            Head::Ready => true,
            Head::Paused { until_ms } => now.mono_ms >= until_ms,
            Head::Sent { .. } | Head::Unreachable => false,
        };
        let Some(run) = self.backlog.next_effect_run().filter(|_| is_due).cloned() else { return };
        if run.attempt > 1 && run.sent_to.is_none() {
            // The failures may have been dismissed meanwhile, or the policy turned off.
            let kinds = self.kinds_to_repeat(&run);
            if kinds.is_empty() {
                self.remove_effect_run(&run);
                self.effect_queue.head = Head::Ready;
                return self.run_effect_hooks(now);
            }
            return self.send_effect_run(EffectRun { kinds, ..EffectRun::clone(&run) }, now);
        }
        self.send_effect_run(EffectRun::clone(&run), now);
    }

    fn send_effect_run(&mut self, mut run: EffectRun, now: Now) {
        let id = CallId { job: run.job, step: CallStep::Effects, attempt: run.attempt };
        self.effect_queue.head = Head::Sent { call: id, is_first: run.sent_to.is_none() };
        let node = run.sent_to.get_or_insert_with(|| self.local.clone()).clone();
        let delay_ms = now.wall_ms.saturating_sub(run.queued_ms);
        let delay = (run.attempt > 1 || delay_ms >= TURN_WAIT_MS).then(|| (delay_ms / 1000).to_string());
        let global = GlobalRun::new(HookPhase::Post, &run.policy, run.kinds.iter().copied());
        let call = HooksCall {
            id,
            node,
            phase: HookPhase::Post,
            prefix: String::new(),
            env: run.env.clone().optional(DELAY_VARIABLE, delay),
            policy: global.policy.clone(),
            probe: false,
            global: Some(GlobalRun { is_effects_only: true, ..global }),
            files: run.files.clone(),
        };
        self.output.effects.push(Effect::RunEffectHooks { job_uuid: run.job_uuid, call: Box::new(call) });
        self.put_effect_run(run);
    }

    pub(super) fn effect_hooks_answered(&mut self, call: CallId, report: Option<NodeReport>, now: Now) {
        let (Head::Sent { call: sent, is_first }, Some(run)) =
            (self.effect_queue.head, self.backlog.next_effect_run().cloned())
        else {
            self.stale_answers += 1;
            return;
        };
        if sent != call {
            self.stale_answers += 1;
            return;
        }
        match report {
            Some(report) if !matches!(report.answer, NodeAnswer::NotReached { .. }) => {
                self.end_effect_run(&run, report, now)
            }
            Some(_) => self.effect_queue.head = Head::Unreachable,
            None => {
                self.effect_queue.head = Head::Unreachable;
                if is_first {
                    self.put_effect_run(EffectRun { sent_to: None, ..EffectRun::clone(&run) });
                }
            }
        }
        self.release_late_jobs(now);
    }

    fn end_effect_run(&mut self, run: &EffectRun, report: NodeReport, now: Now) {
        self.record_results(run, &report);
        if run.attempt == 1 && self.jobs.get(&run.job).is_some_and(|job| !job.done()) {
            let mut reports = vec![report];
            limit_output(&run.policy, &mut reports);
            self.job_mut(run.job).end = reports.into();
        }
        if self.kinds_to_repeat(run).is_empty() {
            self.remove_effect_run(run);
            self.effect_queue.head = Head::Ready;
        } else {
            let pause_ms = (1_000 << run.attempt.min(6)).min(PAUSE_MS_MAX);
            self.effect_queue.head = Head::Paused { until_ms: now.mono_ms + pause_ms };
            self.put_effect_run(EffectRun {
                attempt: run.attempt.saturating_add(1),
                sent_to: None,
                ..run.clone()
            });
        }
    }

    /// Forgets failures. A run that waited to be repeated for them holds the queue no longer.
    pub(super) fn clear_failures(&mut self, scripts: &[(u64, String)]) {
        for (job, script) in scripts {
            self.remove_failure(*job, script);
        }
        if matches!(self.effect_queue.head, Head::Paused { .. }) {
            self.effect_queue.head = Head::Ready;
        }
    }
}
