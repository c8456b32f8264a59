//! Converts a job's request for an approval to protobuf.

use muster_core::engine::{ApprovalRequest, Job};

use crate::v1;

/// Describes the approval that a job waits for, without its effects.
pub(super) fn brief(job: &Job) -> Option<v1::Approval> {
    let approval = job.awaited_approval()?;
    let request = |ApprovalRequest { script, group, words }| v1::ApprovalRequest { script, group, words };
    Some(v1::Approval {
        job_id: job.id(),
        workflow_id: job.submission.parent.filter(|_| job.submission.dry_run),
        digest: approval.digest.clone(),
        effects: Vec::new(),
        requests: approval.requests.iter().cloned().map(request).collect(),
        deadline_ms: job.deferral.as_ref().map_or(0, |deferral| deferral.deadline_ms),
    })
}

/// Describes the approval that a job waits for.
pub fn whole(job: &Job) -> Option<v1::Approval> {
    let brief = brief(job)?;
    let (digest, effects) = job.shown_effects()?;
    Some(v1::Approval { digest, effects, ..brief })
}
