//! The operation as JSON, which scripts find at `GANETI_OPERATION_PATH` (hook rule E6).
//!
//! `docs/hooks/operation-file.md` documents the format. Keys may be added; any other change needs a new version.

mod objects;
#[cfg(test)]
mod tests;

use serde::Serialize;
use uuid::Uuid;

use self::objects::{Object, Target};
use super::Job;
use crate::{
    hooks::timestamp,
    model::Cluster,
    ops::{Op, Plan},
};

const VERSION: u32 = 1;

#[derive(Serialize)]
struct OperationFile<'a> {
    version: u32,
    job: JobPart<'a>,
    op_id: &'static str,
    /// Without secrets.
    request: Op,
    object_type: &'static str,
    before: Option<Object<'a>>,
    after: Option<Object<'a>>,
    deferral: Option<DeferralPart<'a>>,
}

#[derive(Serialize)]
struct JobPart<'a> {
    id: u64,
    uuid: Uuid,
    user: &'a str,
    caller: Option<&'a crate::access::Caller>,
    project: Option<&'a str>,
    reason: &'a str,
    dry_run: bool,
    submitted: String,
    parent: Option<u64>,
}

#[derive(Serialize)]
struct DeferralPart<'a> {
    count: u32,
    since: String,
    deadline: String,
    retried_by: &'a [String],
    retry_callers: &'a [crate::access::Caller],
}

/// Returns the UUID of the object that an operation names, if that exists.
pub(super) fn object_uuid(op: &Op, cluster: Option<&Cluster>) -> Option<Uuid> {
    Target::of(op).find(cluster?, None).map(|object| object.uuid())
}

/// Renders the file. Without a plan, the object is the same before and after.
pub(super) fn operation_file(job: &Job, cluster: Option<&Cluster>, plan: Option<&Plan>) -> String {
    let submission = &job.submission;
    let target = Target::of(&submission.op);
    let edits = plan.map_or(&[][..], |plan| &plan.edits);
    let mut edited = cluster.filter(|_| !edits.is_empty()).cloned();
    edits.iter().for_each(|edit| edit.clone().apply(&mut edited));
    let cluster_after = if edits.is_empty() { cluster } else { edited.as_ref() };
    let before = cluster.and_then(|cluster| target.find(cluster, None));
    let known = before.as_ref().map(|before| (before.uuid(), edits));
    let file = OperationFile {
        version: VERSION,
        job: JobPart {
            id: submission.id,
            uuid: submission.uuid,
            user: &submission.user,
            caller: job.facts().caller,
            project: job.facts().project,
            reason: &submission.reason,
            dry_run: submission.dry_run,
            submitted: timestamp(submission.context.now_ms),
            parent: submission.parent,
        },
        op_id: submission.op.row().op_id,
        request: submission.op.redacted(),
        object_type: target.kind.as_str(),
        after: cluster_after.and_then(|cluster| target.find(cluster, known)),
        before,
        deferral: job.deferral.as_ref().map(|deferral| DeferralPart {
            count: deferral.round,
            since: timestamp(deferral.since_ms),
            deadline: timestamp(deferral.deadline_ms),
            retried_by: &deferral.retried_by,
            retry_callers: &deferral.retry_callers,
        }),
    };
    serde_json::to_string(&file).expect("its maps have keys that are text") + "\n"
}
