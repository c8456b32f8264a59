//! `gnt-job cancel --kill`: kills a job's running scripts and calls, and starts no new ones.
//!
//! In a hook phase the job finishes immediately. In a step it finishes when the node confirms that the call has stopped or
//! never started; completed steps are then undone. If the node confirms nothing within 20 s, the job is blocked: waiting
//! clients see it as finished, but it holds its locks until the node responds or an operator abandons it.

use super::{Awaited, CallId, Effect, Engine, FailedUndo, JobPhase, Level, LogEntry, Now, Outcome, Stage};
use crate::{
    calls::{Call, CallAnswer, MasterCall},
    hooks::{HookPhase, limit_output},
    model::CleanupId,
    names::NodeName,
    ops::Step,
};

impl Engine {
    /// Why a kill would do nothing, or `None` when it would do something.
    pub fn kill_refused(&self, id: u64) -> Option<String> {
        let Some(job) = self.jobs.get(&id) else { return self.refused_as_finished(id) };
        let why = match &job.phase {
            JobPhase::Done { .. } => "has already finished",
            JobPhase::Working { stage: Stage::Blocked { .. }, .. } => {
                return Some(format!(
                    "job {id} was killed and is blocked until its node confirms the kill: run `gnt-job repair \
                     {id}` to abandon it"
                ));
            }
            JobPhase::Working { prepared, stage: Stage::Step { index, .. } }
                if prepared.plan.is_past_final(*index) =>
            {
                "is past its final step and can no longer be killed"
            }
            JobPhase::Working { .. } if job.is_being_stopped() => "is already being killed",
            JobPhase::Waiting
            | JobPhase::Deferred { .. }
            | JobPhase::Children { .. }
            | JobPhase::Working { .. }
            | JobPhase::Ending { .. } => return None,
        };
        Some(format!("job {id} {why}"))
    }

    pub(super) fn kill(&mut self, id: u64, now: Now) {
        if !self.jobs.contains_key(&id) || self.kill_refused(id).is_some() {
            return;
        }
        let job = self.job_mut(id);
        job.log(now.wall_ms, Level::Warning, LogEntry::Text("kill requested".to_owned()));
        if job.is_ending() {
            // How the job ends is settled: only the scripts that are told so are ended.
            return self.kill_end(id, now);
        }
        if job.awaits_children() {
            return self.stop_children(id, Engine::kill, now);
        }
        job.killed = true;
        job.canceling = true;
        let JobPhase::Working { stage, .. } = &mut job.phase else {
            return self.finish(id, Outcome::Canceled, now);
        };
        match stage {
            Stage::Placing(_) => {
                if self.awaited.get(&id).is_some_and(|awaited| !awaited.nodes.is_empty()) {
                    self.stop_placing(id, now);
                }
                self.finish(id, Outcome::Canceled, now);
            }
            Stage::PreHooks => self.kill_hooks(id, HookPhase::Pre, now),
            Stage::PostHooks => self.kill_hooks(id, HookPhase::Post, now),
            Stage::Step { .. } => self.stop_call(id),
            Stage::Undo { outcome, is_stopped, .. } => {
                *is_stopped = true;
                if let Outcome::Error(error) = std::mem::replace(outcome, Outcome::Canceled) {
                    let text = format!("{}: {}", error.kind.as_str(), error.message);
                    job.log(now.wall_ms, Level::Error, LogEntry::Text(text));
                }
                self.stop_call(id);
            }
            Stage::Cleanup { index } => {
                let index = *index;
                self.kill_cleanup(id, index, now);
            }
            Stage::Blocked { .. } => unreachable!("the kill of a blocked job is refused"),
        }
    }

    /// A restart goes on with a kill where it stood: in a call that was told to end.
    pub(super) fn resume_kill(&mut self, id: u64, now: Now) {
        if !self.jobs[&id].is_blocked() {
            let text = "the master was restarted while the job was being killed".to_owned();
            self.job_mut(id).log(now.wall_ms, Level::Warning, LogEntry::Text(text));
        }
        self.await_stop(id, now);
    }

    /// After a restart: asks for the end of the call that an earlier master sent, and awaits it.
    pub(super) fn await_stop(&mut self, id: u64, now: Now) {
        let call = CallId { job: id, step: self.jobs[&id].work().1.call_step(), attempt: 1 };
        self.awaited.insert(id, Awaited::call(call, now.mono_ms));
        self.stop_call(id);
    }

    /// Asks for the end of the call that is awaited.
    pub(super) fn stop_call(&mut self, id: u64) {
        let call = self.jobs[&id].present_call().cloned();
        if let (Some(call), Some(awaited)) = (call, self.awaited.get(&id)) {
            self.output.effects.push(Effect::StopCall { id: awaited.call, call });
        }
    }

    /// The scripts are told to end, and the job does not wait for it.
    fn kill_hooks(&mut self, id: u64, phase: HookPhase, now: Now) {
        let mut reports = self.awaited.remove(&id).map(|awaited| awaited.reports).unwrap_or_default();
        reports.sort_by(|a, b| a.node.cmp(&b.node));
        limit_output(&self.jobs[&id].work().0.policy, &mut reports);
        let nodes = self.hook_nodes(id, phase);
        let job = self.job_mut(id);
        match phase {
            HookPhase::Pre => job.pre = reports.into(),
            HookPhase::Post | HookPhase::Failed => {
                job.post = reports.into();
                let text = "killed during its post hooks: the operation's changes remain".to_owned();
                job.log(now.wall_ms, Level::Warning, LogEntry::Text(text));
            }
        }
        if !nodes.is_empty() {
            self.end_hooks(id, phase, nodes);
        }
        self.finish(id, Outcome::Canceled, now);
    }

    /// What was to be destroyed stays recorded, and is tried again outside of the job.
    fn kill_cleanup(&mut self, id: u64, index: usize, now: Now) {
        self.cleanup_answered(CleanupId::new(id, index), CallAnswer::Failed("its job was killed".to_owned()));
        if let Some(Call::Node(node, _)) = self.jobs[&id].present_call() {
            let nodes = vec![node.clone()];
            let calls = self.awaited.get(&id).map(|awaited| awaited.call).into_iter().collect();
            self.output.effects.push(Effect::EndJob { job: id, nodes, calls });
        }
        let text = "killed during cleanup: the operation's changes remain".to_owned();
        self.job_mut(id).log(now.wall_ms, Level::Warning, LogEntry::Text(text));
        self.finish(id, Outcome::Canceled, now);
    }

    /// The call of a killed job's step has ended, or nobody can tell.
    pub(super) fn killed_step_answered(&mut self, id: u64, index: usize, answer: CallAnswer, now: Now) {
        match answer {
            CallAnswer::Done(_) | CallAnswer::Failed(_) => {
                self.start_undo(id, index, Outcome::Canceled, now);
            }
            CallAnswer::NotReached(why) => {
                let call = self.jobs[&id].present_call().expect("a step has a call");
                let text = format!(
                    "blocked: no node has confirmed that this step stopped: {}: {why}; the job holds its \
                     locks until the node responds or you run `gnt-job repair {id}`",
                    self.in_words(id, call)
                );
                let job = self.job_mut(id);
                job.log(now.wall_ms, Level::Error, LogEntry::Text(text));
                // A canceled copy whose end nobody confirms is in the same state as a killed one.
                job.killed = true;
                // The answer may still come: it is awaited as before.
                job.enter(Stage::Blocked { index });
                self.blocked.insert(id);
                self.is_over(id, now);
            }
        }
    }

    /// A blocked job's node has answered, or not yet.
    pub(super) fn blocked_answered(&mut self, id: u64, index: usize, answer: CallAnswer, now: Now) {
        match answer {
            CallAnswer::NotReached(_) => {}
            CallAnswer::Done(_) | CallAnswer::Failed(_) => {
                self.unblock(id, index, "the node has responded: undoing the job's changes".to_owned(), now);
            }
        }
    }

    /// Logs why a blocked job continues, and starts its undo.
    pub(super) fn unblock(&mut self, id: u64, index: usize, why: String, now: Now) {
        self.blocked.remove(&id);
        self.awaited.remove(&id);
        self.job_mut(id).log(now.wall_ms, Level::Info, LogEntry::Text(why));
        self.start_undo(id, index, Outcome::Canceled, now);
    }

    /// Frees the locks of a blocked job; what it did and could not undo is recorded as failed undos.
    pub(super) fn give_up(&mut self, id: u64, now: Now) {
        let Some(job) = self.jobs.get(&id) else { return };
        let JobPhase::Working { prepared, stage: Stage::Blocked { index } } = &job.phase else { return };
        let steps = &prepared.plan.steps[..=*index];
        let unconfirmed = self.in_words(id, &steps[*index].call);
        let error = format!("not attempted: no node confirmed that this step stopped: {unconfirmed}");
        let failed = |call: &Call| FailedUndo {
            call: call.clone(),
            what: self.in_words(id, call),
            error: error.clone(),
            repaired: false,
        };
        let failed: Vec<FailedUndo> = steps.iter().rev().filter_map(Step::undo).map(failed).collect();
        self.blocked.remove(&id);
        let job = self.job_mut(id);
        job.log(
            now.wall_ms,
            Level::Warning,
            LogEntry::Text("abandoned without the node's confirmation".to_owned()),
        );
        if !failed.is_empty() {
            job.failed_undos.extend(failed);
            self.undone.insert(id);
        }
        self.finish(id, Outcome::Canceled, now);
    }

    /// What a job's failed undos would have done and nothing has done since.
    pub fn undone_by(&self, id: u64) -> Vec<Call> {
        let failed = self.jobs.get(&id).into_iter().flat_map(|job| &job.failed_undos);
        failed.filter(|failed| !failed.repaired).map(|failed| failed.call.clone()).collect()
    }
}

impl super::Job {
    /// Whether it is blocked in a call to this node, or in a copy from or to it.
    pub fn is_blocked_on(&self, node: &NodeName) -> bool {
        match self.blocked_call() {
            Some(Call::Master(MasterCall::CopyImage { from_node, to_node, .. })) => {
                [from_node, to_node].contains(&node)
            }
            call => call.and_then(Call::node) == Some(node),
        }
    }

    /// Whether it is canceled during a copy, which is then stopped like the step of a killed job.
    pub(super) fn interrupts_copy(&self) -> bool {
        let JobPhase::Working { prepared, stage: Stage::Step { index, .. } } = &self.phase else {
            return false;
        };
        self.canceling
            && !prepared.plan.is_past_final(*index)
            && self.present_call().is_some_and(Call::is_copy)
    }

    /// Whether a kill has told the present call to end. The undo of a killed job is no such, unless it was killed too.
    pub(super) fn is_being_stopped(&self) -> bool {
        match self.stage() {
            Some(Stage::Undo { is_stopped, .. }) => *is_stopped,
            Some(
                Stage::Placing(_)
                | Stage::PreHooks
                | Stage::Step { .. }
                | Stage::Cleanup { .. }
                | Stage::PostHooks
                | Stage::Blocked { .. },
            ) => self.killed,
            None => false,
        }
    }
}
