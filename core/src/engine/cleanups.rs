//! Executes the cleanups of a committed job, and retries those that are left after it.

use super::{CallId, CallStep, Effect, Engine, Level, LogEntry, Now, Stage};
use crate::{
    calls::{self, CallAnswer, Cleanup, FirewallCall, MasterCall, MirrorCall, NodeCall},
    edit::Edit,
    hooks::HookPhase,
    model::CleanupId,
    ops::common::survivors,
    text::on_node,
    uuids::with_names,
};

impl Engine {
    /// Returns the edits that record a job's cleanups at its commit, and then the further deletions that its trash holds back.
    pub(super) fn cleanup_records(&self, id: u64) -> Vec<Edit> {
        let plan = &self.jobs[&id].work().0.plan;
        let planned = plan.cleanups.iter().map(|(call, once)| (call, *once));
        let further =
            plan.trash.deletions().filter(|(call, _)| plan.cleanups.iter().all(|(own, _)| own != *call));
        let mut edits = Vec::new();
        for (index, (call, once)) in planned.chain(further.map(|(call, _)| (call, false))).enumerate() {
            // What is about to leave the configuration has its name there still.
            let mut cleanup = Cleanup::new(call.clone(), self.in_words(id, call), once);
            cleanup.trash = plan.trash.holder_of(call);
            if cleanup.trash.is_none() {
                cleanup.copy_of =
                    self.cluster.as_ref().and_then(|it| survivors::disk_losing_copy(it, plan, call));
            }
            edits.push(Edit::CleanupPut { id: CleanupId::new(id, index), cleanup });
        }
        edits
    }

    /// Begins the next cleanup, or the post phase after the last. One on a node marked offline stays recorded for later
    /// (hook rule R6).
    pub(super) fn run_cleanup(&mut self, id: u64, from: usize, now: Now) {
        match self.next_cleanup(id, from, |call| !call.follows_post_hooks() && !self.offline(call)) {
            Some(index) => self.execute_cleanup(id, index, now),
            None => {
                self.awaited.remove(&id);
                self.start_hooks(id, HookPhase::Post, now);
            }
        }
    }

    /// Begins the next cleanup that comes after the post phase; without one the job has succeeded.
    pub(super) fn run_late_cleanup(&mut self, id: u64, from: usize, now: Now) {
        match self.next_cleanup(id, from, calls::Call::follows_post_hooks) {
            Some(index) => self.execute_cleanup(id, index, now),
            None => self.succeed(id, now),
        }
    }

    fn next_cleanup(&self, id: u64, from: usize, is_meant: impl Fn(&calls::Call) -> bool) -> Option<usize> {
        let plan = &self.jobs[&id].work().0.plan;
        let cleanups = plan.cleanups.iter().enumerate().skip(from);
        cleanups
            // Even if its entry is gone by now: another job may have restored it.
            .filter(|(_, (call, _))| plan.trash.holder_of(call).is_none())
            .find(|(index, (call, _))| is_meant(call) && !self.is_held(CleanupId::new(id, *index)))
            .map(|(index, _)| index)
    }

    fn execute_cleanup(&mut self, id: u64, index: usize, now: Now) {
        self.job_mut(id).enter(Stage::Cleanup { index });
        self.execute(id, now);
    }

    pub(super) fn offline(&self, call: &calls::Call) -> bool {
        let nodes = self.cluster.as_ref().map(|cluster| &cluster.nodes);
        nodes.zip(call.node()).and_then(|(nodes, name)| nodes.get(name)).is_some_and(|node| node.offline)
    }

    /// Says in a job's log what a cleanup left, and what becomes of it. Copies that are not being made are what the job was
    /// asked for: its end says so.
    pub(super) fn tell_left(
        &mut self,
        id: CleanupId,
        (call, once): &(calls::Call, bool),
        why: &str,
        now: Now,
    ) {
        let cluster = self.cluster.as_ref();
        let what = cluster.and_then(|cluster| cluster.cleanups.get(&id)).map(|cleanup| cleanup.what.clone());
        let what = what.unwrap_or_else(|| on_node(&call.text(), call.node()));
        let left = format!("could not {what}: {}", with_names(why, None, cluster));
        let job = self.job_mut(id.job);
        let (level, next) = match call {
            calls::Call::Node(_, NodeCall::Mirror(MirrorCall::Start { .. }))
            | calls::Call::Master(MasterCall::Firewall(FirewallCall::Update { is_required: true })) => {
                return job.left_out.push(format!("{left}; the master will retry"));
            }
            calls::Call::Master(MasterCall::NodeLeave { .. }) => {
                let advice = "run `muster-noded leave` on that host before it joins a cluster again";
                (Level::Warning, advice)
            }
            calls::Call::Master(MasterCall::Firewall(_)) => (Level::Warning, "the master will retry"),
            // Serving copies, which is all that is left of this kind.
            calls::Call::Node(..) | calls::Call::Master(_) if *once => {
                (Level::Debug, "it will be stopped when the replicas are next used")
            }
            calls::Call::Node(..) | calls::Call::Master(_) => {
                (Level::Warning, "the master will retry until it succeeds")
            }
        };
        job.log(now.wall_ms, level, LogEntry::Text(format!("{left}; {next}")));
    }

    /// A cleanup is done and forgotten, or stays recorded with its error until it is.
    pub(super) fn cleanup_answered(&mut self, id: CleanupId, answer: CallAnswer) {
        let Some(mut cleanup) = self.cluster.as_ref().and_then(|c| c.cleanups.get(&id)).cloned() else {
            return;
        };
        let edit = match answer {
            CallAnswer::Done(_) => Edit::CleanupRemove { id },
            CallAnswer::Failed(_) | CallAnswer::NotReached(_) if cleanup.once => Edit::CleanupRemove { id },
            CallAnswer::Failed(why) | CallAnswer::NotReached(why) => {
                cleanup.attempts = cleanup.attempts.saturating_add(1);
                cleanup.last_error = Some(why);
                Edit::CleanupPut { id, cleanup }
            }
        };
        self.apply(vec![edit]);
    }

    /// Tries again what was left to destroy, outside of the jobs that left it, and asks again how killed calls ended.
    pub(super) fn retry(&mut self) {
        for id in self.blocked.clone() {
            self.stop_call(id);
        }
        let Some(cluster) = &self.cluster else { return };
        let is_due = |(id, cleanup): &(&CleanupId, &Cleanup)| {
            let in_job = self.jobs.get(&id.job).is_some_and(|job| !job.done());
            !in_job && !self.is_held(**id) && !self.offline(&cleanup.call) && !self.retrying.contains_key(id)
        };
        let due = Vec::from_iter(
            cluster.cleanups.iter().filter(is_due).map(|(id, it)| (*id, survivors::recheck(cluster, it))),
        );
        for (id, check) in due {
            match check {
                Ok(check) => self.send_retry(id, check),
                Err(why) => self.keep_copy(id, &why.message),
            }
        }
    }

    /// Sends the check that precedes a cleanup, or the cleanup itself.
    fn send_retry(&mut self, id: CleanupId, check: Option<calls::Call>) {
        let Some(cleanup) = self.cluster.as_ref().and_then(|it| it.cleanups.get(&id)) else { return };
        let index = usize::try_from(id.index).unwrap_or(usize::MAX);
        let (step, call) = match check {
            Some(check) => (CallStep::Survivor(index), check),
            None if self.offline(&cleanup.call) => return,
            None => (CallStep::Cleanup(index), cleanup.call.clone()),
        };
        let call_id = CallId { job: id.job, step, attempt: cleanup.attempts.saturating_add(1) };
        self.retrying.insert(id, call_id);
        self.output.effects.push(Effect::Execute { id: call_id, call });
    }

    pub(super) fn retry_answered(&mut self, id: CleanupId, call: &CallId, answer: CallAnswer) {
        self.retrying.remove(&id);
        if !matches!(call.step, CallStep::Survivor(_)) {
            return self.cleanup_answered(id, answer);
        }
        match answer {
            CallAnswer::Done(_) => self.send_retry(id, None),
            CallAnswer::Failed(why) | CallAnswer::NotReached(why) => self.keep_copy(id, &why),
        }
    }

    /// Records that a deletion was not tried, because it might remove the last copy of a disk.
    fn keep_copy(&mut self, id: CleanupId, why: &str) {
        let error = format!(
            "this copy is kept until the disk's current one is confirmed: {why}; if that one is lost, run \
             gnt-cluster reconcile"
        );
        self.cleanup_answered(id, CallAnswer::Failed(error));
    }
}

/// The cleanup that a call outside of its job's own phase was for.
pub(super) fn retried_cleanup(call: &CallId) -> Option<CleanupId> {
    let (CallStep::Cleanup(index) | CallStep::Survivor(index)) = call.step else { return None };
    Some(CleanupId { job: call.job, index: u32::try_from(index).ok()? })
}
