//! Filters and pages the list of jobs.

use std::{collections::BTreeSet, sync::Arc};

use muster_core::engine::{Job, JobBrief, Status as JobStatus, WaitReason};
use muster_proto::{convert::job as convert, v1};
use tonic::Status;

use super::access::ClientRequest;
use crate::{
    driver::{Command, Waiting, view::View},
    leader::cluster_handle::ClusterHandle,
};

/// Lists the jobs that match a request and pass a filter, by ID.
pub(super) async fn list(
    handle: &ClusterHandle,
    call: &ClientRequest,
    request: v1::ListJobsRequest,
    is_wanted: impl Fn(&JobBrief) -> bool,
) -> Result<v1::ListJobsResponse, Status> {
    let v1::ListJobsRequest { active, ids, statuses, limit, page } = request;
    let (ids, statuses) = (BTreeSet::from_iter(ids), BTreeSet::from_iter(statuses));
    let has_status = |status: i32| statuses.is_empty() || statuses.contains(&status);
    let is_wanted =
        |job: &JobBrief| (ids.is_empty() || ids.contains(&job.id)) && call.sees_job(job) && is_wanted(job);
    let waiting = handle.ask(Command::Waiting).await?;
    // In this order: a job that is finished meanwhile is in one of them at least.
    let mut present = if page.is_none() { handle.view.jobs() } else { Vec::new() };
    let (finished, next_page) = if active {
        (Vec::new(), None)
    } else {
        finished_page(&handle.view, &ids, limit, page, |job| {
            let status = job.ending.map(|ending| v1::JobStatus::from(JobStatus::from(ending)));
            has_status(status.unwrap_or_default().into()) && is_wanted(job)
        })
    };
    present.retain(|view| !(active && view.job.over()) && is_wanted(&view.job.brief()));
    let cluster = handle.view.cluster();
    let present = present.into_iter().map(|view| v1::Job {
        progress: view.progress.as_ref().map(Into::into),
        ..convert::job_brief(&view.job, reason(&view.job, &waiting), cluster.as_deref())
    });
    let finished = finished.iter().map(|job| convert::job_finished(job));
    let all = finished.chain(present.filter(|job| has_status(job.status)));
    let mut jobs = Vec::from_iter(all);
    jobs.sort_by_key(|job| job.id);
    jobs.dedup_by_key(|job| job.id);
    Ok(v1::ListJobsResponse { jobs, next_page })
}

/// Returns the finished jobs of a page, and the next page. A page is named by the number that its jobs are below.
fn finished_page(
    view: &View,
    ids: &BTreeSet<u64>,
    limit: u32,
    page: Option<u64>,
    is_wanted: impl Fn(&JobBrief) -> bool,
) -> (Vec<Arc<JobBrief>>, Option<u64>) {
    let below = page.unwrap_or(u64::MAX);
    let limit = usize::try_from(limit).ok().filter(|limit| *limit > 0).unwrap_or(usize::MAX - 1);
    let mut jobs = if ids.is_empty() {
        view.find_finished(..below, limit + 1, is_wanted)
    } else {
        let named = ids.range(..below).rev().filter_map(|id| view.finished_job(*id));
        named.filter(|job| is_wanted(job)).take(limit + 1).collect()
    };
    let has_more = jobs.len() > limit;
    jobs.truncate(limit);
    let next_page = jobs.last().filter(|_| has_more).map(|job| job.id);
    (jobs, next_page)
}

/// Returns the reason why a job waits.
pub(super) fn reason<'a>(job: &Job, waiting: &'a Waiting) -> Option<&'a WaitReason> {
    waiting.get(&job.id()).and_then(Option::as_ref)
}
