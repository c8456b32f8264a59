//! `gnt-job approve` and `gnt-job reject`.

use std::{iter::successors, sync::Arc};

use muster_core::{
    engine::{Decision, Job},
    text::listed_some,
};
use muster_proto::{convert::operation::REASON_BYTES_MAX, v1};
use tonic::Status;

use super::{
    access::ClientRequest,
    job_access::{check_decision, listed},
};
use crate::{
    driver::{Command, view::View},
    leader::cluster_handle::ClusterHandle,
};

const JOBS_NAMED_MAX: usize = 50;

/// Returns the job itself if it waits for an approval, or else the first such child of a workflow.
pub(super) fn asking_job(view: &View, id: u64) -> Option<Arc<Job>> {
    let job = view.job(id)?.job;
    if job.awaited_approval().is_some() {
        return Some(job);
    }
    job.children.iter().filter(|_| job.awaits_children()).find_map(|child| asking_job(view, *child))
}

/// Lists the jobs that wait for an approval, and that a job has submitted directly or through others.
fn asking_descendants(handle: &ClusterHandle, call: &ClientRequest, id: u64) -> Vec<String> {
    let parent = |id: &u64| listed(&handle.view, *id)?.parent;
    let jobs = handle.view.jobs().into_iter().map(|view| view.job);
    let asking = jobs.filter(|job| job.awaited_approval().is_some() && call.sees_job(&job.brief()));
    let descendants = asking.filter(|job| successors(job.submission.parent, parent).any(|it| it == id));
    descendants.map(|job| job.id().to_string()).collect()
}

pub(super) async fn decide(
    handle: &ClusterHandle,
    call: &ClientRequest,
    v1::DecideJobRequest { id, approve, reason, digest }: v1::DecideJobRequest,
) -> Result<v1::DecideJobResponse, Status> {
    check_decision(handle, call, id)?;
    if reason.trim().is_empty() || reason.len() > REASON_BYTES_MAX {
        return Err(Status::invalid_argument(format!(
            "a decision needs a reason of 1 to {REASON_BYTES_MAX} bytes"
        )));
    }
    let asking = asking_job(&handle.view, id);
    if asking.is_none()
        && let Some(jobs) = listed_some(asking_descendants(handle, call, id), JOBS_NAMED_MAX)
    {
        let text = format!(
            "job {id} is not waiting for an approval, but jobs that it has submitted are: decide on {jobs}"
        );
        return Err(Status::failed_precondition(text));
    }
    let job = asking.as_ref().map_or(id, |job| job.id());
    check_decision(handle, call, job)?;
    let effects =
        digest.clone().or_else(|| Some(asking?.awaited_approval()?.digest.clone())).unwrap_or_default();
    let verb = if approve { "approve" } else { "reject" };
    call.audit(|entry| entry.detail = format!("{verb} the effects {effects}: {reason}"));
    let decision = Decision { job, approves: approve, caller: call.who.caller.clone(), reason, digest };
    let answer = handle.ask(|reply| Command::Decide(Box::new(decision), reply)).await?;
    Ok(v1::DecideJobResponse { message: answer.map_err(Status::failed_precondition)? })
}
