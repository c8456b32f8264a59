//! Lists that can be too long for one response, and are fetched in pages.

use std::collections::BTreeMap;

use muster_proto::v1::{ExportInfo, Job, ListExportsRequest, ListJobsRequest};
use tonic::Status;

use crate::{Master, ask};

/// About a megabyte, which is well below the limits of gRPC libraries.
const PAGE: u32 = 2_000;

/// Returns the jobs that are not archived and match a request, by ID. The request's own limit and page are ignored.
///
/// # Errors
/// If the master refuses the request, or does not respond.
pub async fn jobs(master: &Master, wanted: ListJobsRequest) -> Result<Vec<Job>, Status> {
    let (mut jobs, mut request) = (BTreeMap::new(), ListJobsRequest { limit: PAGE, page: None, ..wanted });
    loop {
        let list = |master: Master| {
            let request = request.clone();
            async move { master.jobs().list_jobs(request).await }
        };
        let response = ask(master, list).await?;
        jobs.extend(response.jobs.into_iter().map(|job| (job.id, job)));
        match response.next_page {
            Some(page) => request.page = Some(page),
            None => return Ok(jobs.into_values().collect()),
        }
    }
}

/// Returns the backups on nodes that match a request. The request's own limit and page are ignored.
///
/// # Errors
/// If the master refuses the request, or does not respond.
pub async fn exports(master: &Master, wanted: ListExportsRequest) -> Result<Vec<ExportInfo>, Status> {
    let (mut exports, mut request) = (Vec::new(), ListExportsRequest { limit: PAGE, page: None, ..wanted });
    loop {
        let list = |master: Master| {
            let request = request.clone();
            async move { master.queries().list_exports(request).await }
        };
        let response = ask(master, list).await?;
        exports.extend(response.exports);
        request.page = response.next_page;
        if request.page.is_none() {
            return Ok(exports);
        }
    }
}
