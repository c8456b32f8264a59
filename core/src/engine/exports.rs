//! Commits what the nodes and the ends of jobs show about backups.

use uuid::Uuid;

use super::{Engine, ErrorKind, Now, Outcome, Stage, Submission};
use crate::{
    backup_health::evidence::{self, FailedJob},
    edit::Edit,
    model::{Cluster, backup::ExportChange},
    offsite::OffsiteChange,
};

/// Returns the generation whose pending upload a job carries out for the user who has asked for it. That of a schedule is the
/// cluster's own wish, which one denial does not end.
fn requested_upload(cluster: &Cluster, submission: &Submission) -> Option<Uuid> {
    let export = submission.op.pending_upload(cluster)?;
    let generation = export.generation.as_ref()?;
    let is_theirs = match &generation.upload_requester {
        Some(requester) => {
            submission.context.caller.as_ref().is_some_and(|it| it.subject() == requester.caller.subject())
        }
        None => generation.schedule.is_none(),
    };
    is_theirs.then_some(export.uuid)
}

impl Engine {
    /// Commits without a job. No job overwrites these changes, because none rewrites the record of an existing export.
    pub(super) fn exports_checked(&mut self, changes: Vec<(Uuid, ExportChange)>) {
        if self.cluster.is_some() {
            self.apply(
                changes.into_iter().map(|(export, change)| Edit::ExportChange { export, change }).collect(),
            );
        }
    }

    /// Commits what a listing of a remote has shown.
    pub(super) fn remote_listed(&mut self, change: OffsiteChange) {
        if self.cluster.is_some() {
            self.apply(vec![Edit::Offsite { change }]);
        }
    }

    /// Returns the edits for what the steps of a job have proven, and whether it must not prune after all.
    pub(super) fn judge_backups(&self, id: u64) -> (Vec<Edit>, bool) {
        let job = &self.jobs[&id];
        let (Some(cluster), (prepared, Stage::Step { outputs, .. })) = (&self.cluster, job.work()) else {
            return (Vec::new(), false);
        };
        let proven = evidence::of_success(cluster, &job.submission.op, &prepared.plan, outputs);
        (proven, evidence::is_pruning_unsafe(cluster, &prepared.plan, outputs))
    }

    /// Commits the damage that a failed step has found, whatever becomes of its job.
    pub(super) fn record_damage(&mut self, id: u64, index: usize, error: &str) {
        let Some(cluster) = &self.cluster else { return };
        let edits = evidence::of_failed_call(cluster, &self.jobs[&id].work().0.plan.steps[index].call, error);
        if !edits.is_empty() {
            self.apply(edits);
        }
    }

    /// Commits the failure of the backup task that a job has attempted.
    pub(super) fn record_failure(&mut self, id: u64, outcome: &Outcome, now: Now) {
        let job = &self.jobs[&id];
        let Some(cluster) = &self.cluster else { return };
        if job.committed || job.submission.dry_run {
            return;
        }
        let error = match outcome {
            Outcome::Success => return,
            Outcome::Canceled => "the job was canceled".to_owned(),
            Outcome::Error(error) => error.line(),
        };
        let is_rejected = match outcome {
            Outcome::Error(error) => error.kind == ErrorKind::Denied,
            Outcome::Success | Outcome::Canceled => true,
        };
        if let Some(export) = requested_upload(cluster, &job.submission).filter(|_| is_rejected) {
            return self.apply(vec![Edit::ExportChange { export, change: ExportChange::UploadWithdrawn }]);
        }
        let failed = FailedJob {
            id,
            op: &job.submission.op,
            error: &error,
            is_automatic: job.submission.is_automatic(),
            is_canceled: *outcome == Outcome::Canceled,
            has_begun: job.steps_begun > 0,
            now_ms: now.wall_ms,
        };
        if let Some(edit) = evidence::of_failed_job(cluster, &failed) {
            self.apply(vec![edit]);
        }
    }
}
