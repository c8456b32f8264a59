//! Submits several jobs for one form, and reports each one that was not accepted.

use http::{Response, StatusCode};
use maud::html;
use muster_client::{Error, Master};
use muster_proto::v1::{self, Dependency, SubmitRequest, operation::Operation};

use crate::{
    answer::{Body, Refusal},
    console::{
        request::PageRequest,
        ui::{Page, Tab, document, link, message, redirect, table},
    },
};

/// Jobs in stages. Those of a stage run side by side, once all of the previous stage have succeeded.
pub(super) struct Batch {
    /// Each operation with the name of its instance.
    pub(super) stages: Vec<Vec<(String, Operation)>>,
    pub(super) reason: String,
    /// The start of the request IDs, so that a repeated batch creates no new jobs.
    pub(super) id: String,
}

pub(super) fn request(operation: Operation, reason: &str, request_id: String) -> SubmitRequest {
    let operation = Some(v1::Operation { operation: Some(operation) });
    SubmitRequest { operation, reason: reason.to_owned(), request_id, ..SubmitRequest::default() }
}

/// Returns the address of the page that follows these jobs.
fn address(ids: &[u64]) -> String {
    format!("/console/batch?jobs={}", Vec::from_iter(ids.iter().map(ToString::to_string)).join(","))
}

impl Batch {
    /// Submits the jobs, and leads to their page.
    pub(super) async fn submit(self, visit: &PageRequest) -> Result<Response<Body>, Refusal> {
        // In a task, so that a browser that leaves does not cut the batch short.
        let outcomes = tokio::spawn(self.submit_all(visit.data.master.clone())).await;
        let outcomes =
            outcomes.map_err(|error| Refusal::new(StatusCode::INTERNAL_SERVER_ERROR, error.to_string()))?;
        let ids = Vec::from_iter(outcomes.iter().filter_map(|(_, job)| job.as_ref().ok().copied()));
        let jobs = address(&ids);
        if ids.len() == outcomes.len() {
            return Ok(redirect(&jobs, None));
        }
        let refused = outcomes
            .iter()
            .filter_map(|(name, job)| Some([link("instances", name), message(&job.as_ref().err()?.explain)]));
        let title = format!("{} of {} jobs were submitted", ids.len(), outcomes.len());
        let content = html! {
            h1 { (title) }
            @if !ids.is_empty() { p { a href=(jobs) { "Follow the submitted jobs" } } }
            (table(["Instance", "Error"], refused))
        };
        let mut response = document(visit, &Page::still(title, Tab::JOBS, content), "");
        let is_forbidden =
            outcomes.iter().all(|(_, job)| job.as_ref().is_err_and(|it| it.status == StatusCode::FORBIDDEN));
        *response.status_mut() = if is_forbidden { StatusCode::FORBIDDEN } else { StatusCode::CONFLICT };
        Ok(response)
    }

    async fn submit_all(self, master: Master) -> Vec<(String, Result<u64, Refusal>)> {
        let (mut outcomes, mut depends, mut is_stopped) = (Vec::new(), Vec::new(), false);
        for stage in self.stages {
            let (count, mut accepted) = (stage.len(), Vec::new());
            for (name, operation) in stage {
                if is_stopped {
                    outcomes.push((
                        name,
                        Err(Refusal::new(StatusCode::CONFLICT, "skipped after the previous error")),
                    ));
                    continue;
                }
                let request = request(operation, &self.reason, format!("{}-{}", self.id, outcomes.len()));
                let job = muster_client::submit(
                    &master,
                    SubmitRequest { depends: depends.clone(), ..request },
                    |_| {},
                )
                .await;
                is_stopped = matches!(job, Err(Error::Unreachable(_)));
                accepted.extend(job.iter().map(|job| Dependency { job: *job, endings: Vec::new() }));
                outcomes.push((name, job.map_err(Refusal::from)));
            }
            is_stopped |= accepted.len() < count;
            depends = accepted;
        }
        outcomes
    }
}
