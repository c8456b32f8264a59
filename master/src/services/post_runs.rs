//! `gnt-hooks post`: the post runs of effects that wait or have failed.

use muster_core::{
    engine::{Backlog, Input},
    hooks::HookPhase,
};
use muster_proto::v1;
use tonic::Status;

use super::access::ClientRequest;
use crate::leader::cluster_handle::ClusterHandle;

fn matches(filter: &v1::PostRunFilter, run: &v1::PostRun) -> bool {
    let is_meant = |name: &String| {
        run.script.as_ref() == Some(name)
            || path(run) == *name
            || run.directory.split(' ').any(|it| it == name)
    };
    filter.job_id.is_none_or(|job| job == run.job_id) && filter.script.as_ref().is_none_or(is_meant)
}

fn path(run: &v1::PostRun) -> String {
    run.script.as_ref().map_or_else(|| run.directory.clone(), |script| format!("{}/{script}", run.directory))
}

fn failed(backlog: &Backlog) -> Vec<v1::PostRun> {
    let mut runs = Vec::new();
    for record in backlog.failures.values() {
        for (path, failure) in &record.scripts {
            let (directory, script) =
                path.split_once('/').map_or((&**path, None), |(it, script)| (it, Some(script)));
            runs.push(v1::PostRun {
                job_id: record.job,
                queued_ms: record.queued_ms,
                failed: true,
                directory: directory.to_owned(),
                script: script.map(str::to_owned),
                detail: failure.text.clone(),
                overtaken_by: failure.overtaken_by,
            });
        }
    }
    runs.sort_by_key(|run| run.queued_ms);
    runs
}

pub(super) fn list(handle: &ClusterHandle, filter: &v1::PostRunFilter) -> v1::ListPostRunsResponse {
    let backlog = handle.view.backlog();
    let mut runs = failed(&backlog);
    for run in backlog.effect_runs.values() {
        let directories =
            Vec::from_iter(run.kinds.iter().map(|kind| HookPhase::Post.directory(kind.prefix())));
        let (job_id, queued_ms) = (run.job, run.queued_ms);
        runs.push(v1::PostRun { job_id, queued_ms, directory: directories.join(" "), ..Default::default() });
    }
    runs.retain(|run| matches(filter, run));
    v1::ListPostRunsResponse { runs, master: handle.nodes.local().name().to_string() }
}

pub(super) async fn dismiss(
    handle: &ClusterHandle,
    call: &ClientRequest,
    request: v1::DismissPostRunsRequest,
) -> Result<v1::DismissPostRunsResponse, Status> {
    let filter = request.filter.unwrap_or_default();
    let mut dismissed = failed(&handle.view.backlog());
    dismissed.retain(|run| matches(&filter, run));
    call.audit(|entry| {
        entry.job = filter.job_id;
        entry.target = filter.script.clone().unwrap_or_default();
        entry.detail = format!("{} dismissed: {}", dismissed.len(), request.reason);
    });
    if dismissed.is_empty() {
        return Err(Status::not_found("no failed post run matches: see gnt-hooks post list"));
    }
    clear(handle, dismissed.iter().map(|run| (run.job_id, path(run))).collect()).await?;
    Ok(v1::DismissPostRunsResponse { dismissed })
}

/// Forgets the failure of a script that has just succeeded for its job, if it had failed.
pub(super) async fn note_success(handle: &ClusterHandle, job: u64, path: String) -> Result<(), Status> {
    let has_failed =
        handle.view.backlog().failures.get(&job).is_some_and(|it| it.scripts.contains_key(&path));
    if has_failed { clear(handle, vec![(job, path)]).await } else { Ok(()) }
}

async fn clear(handle: &ClusterHandle, scripts: Vec<(u64, String)>) -> Result<(), Status> {
    handle.check_takes_jobs()?;
    handle.answer(Input::FailuresCleared(scripts)).await;
    handle.confirm().await
}
