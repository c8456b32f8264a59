//! Submits a form's job. If that needs a stopped guest, a shutdown precedes it and a start follows it.

use muster_client::answer;
use muster_proto::v1::{self, Dependency, JobEnding, SubmitRequest, operation::Operation};
use tonic::Code;

use super::batch::request;
use crate::{answer::Refusal, console::request::PageRequest};

/// Returns the ID of the job that was asked for.
pub(super) async fn submit(visit: &PageRequest, object: &str, asked: SubmitRequest) -> Result<u64, Refusal> {
    let master = visit.data.master.clone();
    let operation = asked.operation.as_ref().and_then(|it| it.operation.as_ref());
    let needs_stop = matches!(
        operation,
        Some(Operation::SnapshotRollback(_) | Operation::InstanceRestore(_) | Operation::OsCapture(_))
    );
    if !needs_stop || !visit.data.instance(object).await?.admin_up {
        return Ok(muster_client::submit(&master, asked, |_| {}).await?);
    }
    // A missing right must not cost a restart. Other errors may only say that the guest still runs.
    if let Err(status) = answer(master.operations().preview(asked.clone())).await
        && status.code() == Code::PermissionDenied
    {
        return Err(status.into());
    }
    let step = |operation, name| request(operation, &asked.reason, format!("{}-{name}", asked.request_id));
    let instance = object.to_owned();
    let stop = step(
        Operation::InstanceShutdown(v1::InstanceShutdown {
            instance: instance.clone(),
            ..Default::default()
        }),
        "stop",
    );
    let start = step(Operation::InstanceStart(v1::InstanceStart { instance, ..Default::default() }), "start");
    // In a task, so that a browser that leaves does not leave the guest down.
    let submitting = tokio::spawn(async move {
        let after = |job, endings: &[JobEnding]| {
            vec![Dependency { job, endings: endings.iter().map(|it| (*it).into()).collect() }]
        };
        let stop = muster_client::submit(&master, stop, |_| {}).await?;
        let job =
            muster_client::submit(&master, SubmitRequest { depends: after(stop, &[]), ..asked }, |_| {})
                .await;
        // The guest runs again however the job ends.
        let depends = after(
            *job.as_ref().unwrap_or(&stop),
            &[JobEnding::Success, JobEnding::Error, JobEnding::Canceled],
        );
        muster_client::submit(&master, SubmitRequest { depends, ..start }, |_| {}).await?;
        job
    });
    Ok(submitting
        .await
        .map_err(|error| Refusal::new(http::StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))??)
}
