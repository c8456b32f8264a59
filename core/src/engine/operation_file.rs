//! The operation as JSON, which scripts find at `GANETI_OPERATION_PATH` (hook rule E6).
//!
//! `docs/hooks/operation-file.md` documents the format. Keys may be added; any other change needs a new version.

mod effects;
mod target;
#[cfg(test)]
mod tests;
mod usage;

use std::{borrow::Cow, collections::BTreeMap};

use serde::Serialize;
use uuid::Uuid;

use self::{effects::EffectPart, target::Target, usage::ProjectUsage};
use super::{DirectChange, Job};
use crate::{
    access::{Caller, Usage},
    hooks::timestamp,
    model::{Cluster, Instance},
    ops::{
        JobEffects, ObjectKind, Op, Plan,
        common::effects::objects::named::{Object, cluster_object, instance_object},
    },
};

const VERSION: u32 = 1;

#[derive(Serialize)]
struct OperationFile<'a, R> {
    version: u32,
    job: JobPart<'a>,
    op_id: &'static str,
    /// Without secrets.
    request: R,
    object_type: &'static str,
    before: Option<Object<'a>>,
    after: Option<Object<'a>>,
    effects: Vec<EffectPart<'a>>,
    usage: BTreeMap<&'a str, ProjectUsage<'a>>,
    deferral: Option<DeferralPart<'a>>,
}

#[derive(Serialize)]
struct JobPart<'a> {
    id: u64,
    uuid: Uuid,
    user: &'a str,
    caller: Option<&'a Caller>,
    project: Option<&'a str>,
    reason: &'a str,
    dry_run: bool,
    repair: bool,
    changes_nothing: bool,
    submitted: String,
    parent: Option<u64>,
}

#[derive(Serialize)]
struct DeferralPart<'a> {
    count: u32,
    since: String,
    deadline: String,
    retried_by: &'a [String],
    retry_callers: &'a [Caller],
}

/// Returns the UUID of the object that an operation names, if that exists.
pub(super) fn object_uuid(op: &Op, cluster: Option<&Cluster>) -> Option<Uuid> {
    Target::of(op).find(cluster?, None).map(|object| object.uuid())
}

/// Renders the file of a job that has no plan. The object is the same before and after.
pub(super) fn unplanned_file(job: &Job, cluster: Option<&Cluster>) -> String {
    operation_file(job, cluster, None, &mut |_| Usage::default())
}

/// Renders the file. `used` returns what a project uses without this job.
pub(super) fn operation_file(
    job: &Job,
    cluster: Option<&Cluster>,
    plan: Option<&Plan>,
    used: &mut dyn FnMut(Uuid) -> Usage,
) -> String {
    let submission = &job.submission;
    let target = Target::of(&submission.op);
    let edits = plan.map_or(&[][..], |plan| &plan.edits);
    let planned_for = cluster.or(submission.context.new_cluster.as_deref());
    let effects = planned_for.zip(plan).map(|(cluster, plan)| JobEffects::of(cluster, plan));
    let cluster_after = effects.as_ref().map_or(cluster, |effects| effects.after.as_ref());
    let list = effects.as_ref().map_or(&[][..], |effects| &effects.list);
    let states =
        Vec::from_iter(list.iter().map(|effect| effect.instance.as_ref().and_then(|it| it.effective())));
    let before = cluster.and_then(|cluster| target.find(cluster, None));
    let known = before.as_ref().map(|before| (before.uuid(), edits));
    let mut after = cluster_after.and_then(|cluster| target.find(cluster, known));
    // The parameters of one start are in no edit.
    let is_target = |it: &Instance| after.as_ref().is_some_and(|after| after.uuid() == it.uuid);
    let effective = states.iter().flatten().find(|it| matches!(it, Cow::Owned(it) if is_target(it)));
    if let Some((cluster, instance)) = cluster_after.zip(effective) {
        after = Some(instance_object(cluster, instance));
    }
    let mut parts = Vec::new();
    for (effect, state) in list.iter().zip(&states) {
        parts.extend(planned_for.map(|old| EffectPart::of(effect, old, cluster_after.zip(state.as_deref()))));
    }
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
            repair: submission.is_repair(),
            changes_nothing: effects.as_ref().is_some_and(JobEffects::changes_nothing),
            submitted: timestamp(submission.context.now_ms),
            parent: submission.parent,
        },
        op_id: submission.op.row().op_id,
        request: submission.op.redacted(),
        object_type: target.kind.as_str(),
        before,
        after,
        effects: parts,
        usage: cluster
            .zip(plan)
            .zip(effects.as_ref())
            .map(|((old, plan), effects)| usage::of(old, plan, effects, used))
            .unwrap_or_default(),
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

/// Renders the file of a change that is no job.
pub(super) fn direct_file(change: &DirectChange, cluster: &Cluster, caller: &Caller, now_ms: u64) -> String {
    let file = OperationFile {
        version: VERSION,
        job: JobPart {
            id: 0,
            uuid: Uuid::nil(),
            user: &caller.job_user(),
            caller: Some(caller),
            project: change.project.as_deref(),
            reason: &change.reason,
            dry_run: false,
            repair: false,
            changes_nothing: false,
            submitted: timestamp(now_ms),
            parent: None,
        },
        op_id: change.op_id,
        request: &change.request,
        object_type: ObjectKind::Cluster.as_str(),
        before: Some(cluster_object(cluster)),
        after: Some(cluster_object(cluster)),
        effects: change.effects.iter().map(|effect| EffectPart::of(effect, cluster, None)).collect(),
        usage: BTreeMap::new(),
        deferral: None,
    };
    serde_json::to_string(&file).expect("its maps have keys that are text") + "\n"
}
