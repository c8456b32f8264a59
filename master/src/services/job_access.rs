//! The jobs that a confined caller may see and control.

use std::sync::Arc;

use muster_core::{
    access::Need, certificates::ClientRole::Operator, engine::JobBrief, ops::SubmitContext, refusal::Refusal,
};
use muster_proto::transport::refusal_status;
use tonic::Status;

use super::access::{ClientRequest, denied};
use crate::{driver::view::View, leader::cluster_handle::ClusterHandle};

pub(super) fn unknown(id: u64) -> Status {
    refusal_status(
        tonic::Code::NotFound,
        Refusal::not_found(format!("there is no job {id}")).about("job", &id),
    )
}

pub(super) fn listed(view: &View, id: u64) -> Option<Arc<JobBrief>> {
    view.job(id).map(|it| it.job.brief().into()).or_else(|| view.finished_job(id))
}

/// Answers for another project's job as for one that does not exist.
pub(super) async fn check_visible(
    handle: &ClusterHandle,
    call: &ClientRequest,
    id: u64,
) -> Result<(), Status> {
    if !call.is_confined() {
        return Ok(());
    }
    let job = match listed(&handle.view, id) {
        Some(job) => job,
        None => handle.finished_job(id).await?.ok_or_else(|| unknown(id))?.brief().into(),
    };
    call.sees_job(&job).then_some(()).ok_or_else(|| unknown(id))
}

/// A team cancels and retries its own jobs, but not the cluster's work on its instances, such as an evacuation.
pub(super) fn check_control(handle: &ClusterHandle, call: &ClientRequest, id: u64) -> Result<(), Status> {
    check_operator(handle, call, id, |context| context.is_confined)
}

/// Does the same for an approval, which a project's operator may also give to the job of an outsider.
pub(super) fn check_decision(handle: &ClusterHandle, call: &ClientRequest, id: u64) -> Result<(), Status> {
    check_operator(handle, call, id, |context| context.is_confined || !context.spans_projects)
}

fn check_operator(
    handle: &ClusterHandle,
    call: &ClientRequest,
    id: u64,
    is_teams: fn(&SubmitContext) -> bool,
) -> Result<(), Status> {
    call.audit(|it| it.job = Some(id));
    let job = listed(&handle.view, id).ok_or_else(|| unknown(id))?;
    let project = job.project.as_ref();
    call.audit(|it| {
        (it.target, it.project) =
            (job.target.clone(), project.map(|it| it.name.to_string()).unwrap_or_default())
    });
    if !call.sees_job(&job) {
        return Err(unknown(id));
    }
    let is_of_team = handle.view.job(id).is_none_or(|it| is_teams(&it.job.submission.context));
    let need =
        project.filter(|_| is_of_team).map_or(Need::Cluster(Operator), |it| Need::Project(it.uuid, Operator));
    call.who.require(need, &format!("controlling job {id}")).map(drop).map_err(denied)
}
