//! The jobs that a confined caller may see and control, and what it learns from them.

use std::sync::Arc;

use muster_core::{access::Need, certificates::ClientRole::Operator, engine::JobBrief, refusal::Refusal};
use muster_proto::{
    transport::refusal_status,
    v1::{self, job_event::Event},
};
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
    let is_of_team = handle.view.job(id).is_none_or(|it| it.job.submission.context.is_confined);
    let need =
        project.filter(|_| is_of_team).map_or(Need::Cluster(Operator), |it| Need::Project(it.uuid, Operator));
    call.who.require(need, &format!("controlling job {id}")).map(drop).map_err(denied)
}

/// Placement and address conflicts can name other instances.
pub(super) fn concealed(call: &ClientRequest, mut job: v1::Job) -> v1::Job {
    let target = job.summary.split(['(', ')']).nth(1).unwrap_or_default();
    let messages = [&mut job.waiting_for, &mut job.doing, &mut job.reason].into_iter();
    let messages = messages
        .chain(job.error.iter_mut().map(|it| &mut it.message))
        .chain(job.env.get_mut("GANETI_JOB_REASON"));
    let messages =
        messages.chain(job.failed_undos.iter_mut().map(|it| &mut it.error)).chain(&mut job.effects);
    call.conceal(target, messages.chain(job.log.iter_mut().map(|it| &mut it.text)));
    job
}

pub(super) fn concealed_event(call: &ClientRequest, target: &str, mut event: v1::JobEvent) -> v1::JobEvent {
    match &mut event.event {
        Some(Event::Log(line)) => call.conceal(target, [&mut line.text]),
        Some(Event::Done(job)) => *job = concealed(call, std::mem::take(job)),
        Some(Event::Hooks(_) | Event::Status(_) | Event::Progress(_)) | None => {}
    }
    event
}
