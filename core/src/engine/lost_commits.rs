//! Ends the jobs of a store that may lack commits.
//!
//! Such a job may have succeeded long ago. Run again, it would overwrite the disks that it created, or fail and delete them
//! in its undo. So it ends where it is, and the comparison with the nodes finds out what became of its instance.

use super::{Effect, Engine, ErrorKind, FailedUndo, JobError, Now, Outcome, Stage};
use crate::{
    calls::{Call, MigrationCall, NodeCall, VolumeCall},
    edit::Edit,
    hooks::HookPhase,
    model::{CleanupId, Unconfirmed},
    ops::{ObjectKind, Step},
};

const MESSAGE: &str = "the configuration was restored, so this job may already have run; it was neither continued nor \
                       undone: see gnt-cluster reconcile";

impl Engine {
    /// Ends a job that must not resume, and returns whether it was one.
    pub(super) fn end_if_outdated(&mut self, id: u64, now: Now) -> bool {
        let job = &self.jobs[&id];
        if !self.cluster.as_ref().is_some_and(|it| it.unconfirmed.jobs) || job.is_ending() {
            return false;
        }
        if let Some(&Stage::Cleanup { index }) = job.stage()
            && self.is_held(CleanupId::new(id, index))
        {
            self.take_over(id);
            self.run_cleanup(id, index, now);
            return true;
        }
        let op = &job.submission.op;
        let mut steps = job.prepared().into_iter().flat_map(|it| &it.plan.steps);
        let is_on_data = op.row().object == ObjectKind::Instance
            || job.submission.context.repair.is_some()
            || steps.any(|step| step.call.file().is_some());
        if job.committed || !is_on_data {
            return false;
        }
        self.take_over(id);
        self.leave_work(id);
        let error = JobError::new(ErrorKind::Interrupted, MESSAGE.to_owned());
        self.finish(id, Outcome::Error(error), now);
        true
    }

    /// Stops a job's scripts and calls, and leaves the undos that only resume a paused guest or end a drill to `gnt-job repair`.
    fn leave_work(&mut self, id: u64) {
        let job = &self.jobs[&id];
        if job.stage() == Some(&Stage::PreHooks) {
            return self.end_hooks(id, HookPhase::Pre, self.hook_nodes(id, HookPhase::Pre));
        }
        // The guest of a drill is in no configuration, whatever has become of its job.
        let is_temporary = job.prepared().is_some_and(|it| it.plan.has_temporary_instance());
        let resumes = |undo: &&Call| {
            is_temporary
                || matches!(
                    undo,
                    Call::Node(
                        _,
                        NodeCall::Migration(MigrationCall::Cancel { .. })
                            | NodeCall::Volume(VolumeCall::MoveAbort(_))
                    )
                )
        };
        let begun = job.prepared().into_iter().flat_map(|it| it.plan.steps.iter().take(job.steps_begun));
        let failed = Vec::from_iter(begun.filter_map(Step::undo).filter(resumes).map(|call| FailedUndo {
            call: call.clone(),
            what: self.in_words(id, call),
            error: "not attempted after a restore".to_owned(),
            repaired: false,
        }));
        if let Some(node) = job.present_call().and_then(Call::node) {
            self.output.effects.push(Effect::EndJob {
                job: id,
                nodes: vec![node.clone()],
                calls: Vec::new(),
            });
        }
        self.blocked.remove(&id);
        if !failed.is_empty() {
            self.job_mut(id).failed_undos.extend(failed);
            self.undone.insert(id);
        }
    }

    /// Records that the outdated jobs have ended. Their resyncs are dropped: the master submits those that are needed.
    pub(super) fn outdated_jobs_ended(&mut self) {
        let Some(cluster) = self.cluster.as_ref().filter(|it| it.unconfirmed.jobs) else { return };
        let dropped = cluster.cleanups.iter().filter(|(id, it)| it.once && self.is_held(**id));
        let edits = Vec::from_iter(dropped.map(|(id, _)| Edit::CleanupRemove { id: *id }));
        if !edits.is_empty() {
            self.apply(edits);
        }
        self.confirm(Unconfirmed { jobs: true, ..Unconfirmed::default() });
    }

    /// Leaves the serial number alone: it says how old the restored configuration is, and no object changes.
    fn confirm(&mut self, parts: Unconfirmed) {
        let edit = Edit::Confirm { parts };
        self.output.changes.config.insert(edit.touched());
        edit.apply(&mut self.cluster);
    }

    pub(super) fn confirmed(&mut self, parts: Unconfirmed) {
        if self.cluster.is_some() {
            self.confirm(parts);
            self.retry();
        }
    }

    /// Whether a cleanup waits for the comparison with the nodes, or is in the trash.
    pub(super) fn is_held(&self, id: CleanupId) -> bool {
        let Some(cluster) = &self.cluster else { return false };
        let is_in_trash = cluster.cleanups.get(&id).is_some_and(|cleanup| cluster.is_in_trash(cleanup));
        is_in_trash || cluster.unconfirmed.cleanups.contains(&id)
    }
}
