//! Resumes jobs that started under a previous master.
//!
//! The scripts' environment does not change (hook rule E4). The new master's node takes over the work of the old master's
//! node: the global directories, and the guard that must run on the master (hook rule R5).
//!
//! A node returns its first response for a repeated call ID, and rejects a different request with that ID. So the old
//! master's node, if it is still in the node set, receives the same request as before. The new master's node first runs its
//! part of the operation, and then the global directory under a separate ID.

use std::collections::BTreeSet;

use super::{
    CallId, CallStep, Engine, HooksCall, Job, JobPhase, Level, LogEntry, Now, PRE_ATTEMPTS_MAX, Stage,
};
use crate::{
    calls::{Call, MasterCall},
    edit::Edit,
    hooks::{HookPhase, NodeAnswer, NodeReport},
    names::NodeName,
    ops::{Op, Plan, Refusal, master_edits},
};

/// From this attempt on a node runs the global directory alone.
const GLOBAL_ATTEMPT: u32 = 1 + PRE_ATTEMPTS_MAX;

/// The attempt numbers that one round of pre hooks may use. A deferral or a denied choice of nodes starts another.
pub const ROUND_ATTEMPTS: u32 = 2 * PRE_ATTEMPTS_MAX;

/// Whether a node runs only the global directory in this attempt.
pub(super) fn is_global_only(attempt: u32) -> bool {
    attempt.saturating_sub(1) % ROUND_ATTEMPTS + 1 >= GLOBAL_ATTEMPT
}

impl Job {
    /// Returns the attempt numbers of a phase that earlier rounds have used up.
    pub(super) fn attempts_before(&self, phase: HookPhase) -> u32 {
        let deferrals = self.deferral.as_ref().map_or(0, |deferral| deferral.round);
        let rounds =
            deferrals.saturating_add(self.placement.as_ref().map_or(0, |placement| placement.denials));
        if phase == HookPhase::Pre { rounds.saturating_mul(ROUND_ATTEMPTS) } else { 0 }
    }

    /// The attempt with which a node is asked first.
    pub(super) fn first_attempt(&self, phase: HookPhase, node: &NodeName, is_in_set: bool) -> u32 {
        self.attempts_before(phase) + if is_in_set || self.is_first_master(node) { 1 } else { GLOBAL_ATTEMPT }
    }

    /// Whether a run of scripts has the global directory.
    pub(super) fn asks_global(&self, node: &NodeName, attempt: u32) -> bool {
        is_global_only(attempt) || self.is_first_master(node)
    }

    /// Whether the master that began the present phase of hooks is on the node.
    pub(super) fn is_first_master(&self, node: &NodeName) -> bool {
        self.masters.first().is_none_or(|first| first == node)
    }
}

impl Engine {
    /// The configuration says that this is the master, before a job is looked at.
    pub(super) fn record_master(&mut self) {
        let Some(cluster) = &self.cluster else { return };
        if cluster.master != self.local && cluster.nodes.contains_key(&self.local) {
            self.apply(master_edits(cluster, &self.local));
        }
    }

    /// Notes that this master carries the job out; whether another one did before.
    pub(super) fn take_over(&mut self, id: u64) -> bool {
        let local = self.local.clone();
        if self.jobs[&id].masters.last().is_none_or(|last| *last == local) {
            return false;
        }
        let job = self.job_mut(id);
        match &mut job.phase {
            // The other master's node said so of its own.
            JobPhase::Working { .. } | JobPhase::Children { .. } => job.global_post_absent = false,
            // Nobody was asked before, so the master's node alone hears of the failure.
            JobPhase::Ending { prepared: Some(prepared), failed_on, .. } if prepared.nodes.pre.is_empty() => {
                failed_on.iter_mut().for_each(|node| node.clone_from(&local));
            }
            JobPhase::Waiting
            | JobPhase::Deferred { .. }
            | JobPhase::Ending { .. }
            | JobPhase::Done { .. } => {}
        }
        job.masters.push(local);
        true
    }

    /// Nobody waits for what former masters' nodes run for the job.
    pub(super) fn end_former_masters(&mut self, id: u64, phase: HookPhase) {
        // This one may be among them: the office can come back to a host that still runs what it was asked for then.
        let former = self.jobs[&id].masters.split_last().map(|(_, former)| former).unwrap_or_default();
        let nodes: BTreeSet<NodeName> = former.iter().cloned().collect();
        if !nodes.is_empty() {
            self.end_hooks(id, phase, nodes.into_iter().collect());
        }
        self.job_mut(id).masters = vec![self.local.clone()];
    }

    /// Not all pre scripts were heard: this master's node is asked in place of the old one's, and has to answer (hook rule R5).
    /// The others give the answers that they gave before. Nothing was done yet, so an operation that the change of master forbids
    /// is refused.
    pub(super) fn ask_on_new_master(&mut self, id: u64, now: Now) {
        // What a failover's scripts were told of the old master is wrong now.
        let prepared = if matches!(self.jobs[&id].submission.op, Op::MasterFailover(_)) {
            Err(Refusal::conflict(format!("node {} has become the master in the meantime", self.local)))
        } else {
            self.prepare(id)
        };
        match prepared {
            Ok(prepared) => {
                let (stored, _) = self.job_mut(id).work_mut();
                (stored.nodes, stored.post_offline) = (prepared.nodes, prepared.post_offline);
                self.resume_hooks(id, HookPhase::Pre, now);
            }
            Err(refusal) => {
                self.end_hooks(id, HookPhase::Pre, self.hook_nodes(id, HookPhase::Pre));
                self.refuse(id, &refusal, now);
            }
        }
    }

    /// The call that follows an answer of the new master's own node: for the global directory.
    pub(super) fn global_call(&self, call: &CallId, report: &NodeReport) -> Option<HooksCall> {
        let job = &self.jobs[&call.job];
        let is_heard = matches!(report.answer, NodeAnswer::Answered(_));
        if report.node != self.local || job.asks_global(&report.node, call.attempt) || !is_heard {
            return None;
        }
        match call.step {
            CallStep::Hooks(HookPhase::Pre) if job.canceling || !job.submission.op.asks_global_scripts() => {
                None
            }
            CallStep::Hooks(HookPhase::Pre) => {
                let attempt = job.attempts_before(HookPhase::Pre) + GLOBAL_ATTEMPT;
                Some(job.hooks_call(&job.phase_input(HookPhase::Pre), &report.node, attempt))
            }
            CallStep::Hooks(HookPhase::Failed) => self.end_call(call.job, &report.node, GLOBAL_ATTEMPT),
            CallStep::Hooks(HookPhase::Post)
            | CallStep::Effects
            | CallStep::Place
            | CallStep::Allocator
            | CallStep::Retract
            | CallStep::Step(_)
            | CallStep::Undo(_)
            | CallStep::Cleanup(_)
            | CallStep::Survivor(_) => None,
        }
    }

    /// Why the step that the job has come to can't be done any more, now that this is the master.
    pub(super) fn step_refused(&self, id: u64) -> Option<String> {
        let local = &self.local;
        let call = self.jobs[&id].present_call()?;
        if let Call::Master(MasterCall::HandOver { to }) = call
            && to != local
        {
            return Some(format!("could not make {to} the master: {local} was elected"));
        }
        matches!(call, Call::Master(MasterCall::CandidateRemove { node, .. }) if node == local)
            .then(|| format!("node {local} has become the master, so it remains a master candidate"))
    }

    /// A failover waits for no job, and so a job may be going that would drain the new master, or mark it offline.
    pub(super) fn cancel_if_against_master(&mut self, id: u64, now: Now) {
        let (prepared, stage) = self.jobs[&id].work();
        if matches!(stage, Stage::Step { .. }) && is_against(&prepared.plan, &self.local) {
            let text = format!("canceled: node {} has become the master", self.local);
            let job = self.job_mut(id);
            job.canceling = true;
            job.log(now.wall_ms, Level::Warning, LogEntry::Text(text));
        }
    }
}

/// Whether a plan's edits leave a node in a state in which it can't be the master.
fn is_against(plan: &Plan, master: &NodeName) -> bool {
    plan.edits.iter().any(|edit| {
        matches!(edit, Edit::NodeRemove { node } if node == master)
            || matches!(edit, Edit::NodePut { node } if node.name == *master && (node.offline || node.drained))
    })
}
