//! Answers the master's queries about remotes, and receives configuration backups for them.

use std::{sync::Arc, time::Duration};

use muster_proto::{convert::offsite, v1};
use tokio::{sync::Semaphore, task::spawn_blocking};
use tonic::Status;

use super::task_status;
use crate::{
    backup::{
        BackupError,
        offsite::{pages, queries},
    },
    cancel::Cancel,
    copying::endpoint::image_status,
    restic::Workspace,
};

/// Each restic may load a repository's index into memory.
static QUERIES: Semaphore = Semaphore::const_new(4);
/// A query outlives its request for so long. It fills the caches, from which a repeated request is answered.
const QUERY_LIMIT: Duration = Duration::from_secs(600);

pub(super) async fn query(
    workspace: Arc<Workspace>,
    request: v1::QueryRemoteRequest,
) -> Result<v1::QueryRemoteResponse, Status> {
    let (remote, selection, record) = offsite::read_query(request)?;
    if let Some(page) = selection.page.as_ref().filter(|it| !it.token.is_empty()) {
        let listing = pages::next(&remote, page).map_err(|error| image_status(&error))?;
        return Ok(v1::QueryRemoteResponse {
            list: Some(offsite::write_backups(listing)),
            record: String::new(),
        });
    }
    let answer = move |cancel: &Cancel| {
        if let Some(snapshot) = record {
            return Ok(v1::QueryRemoteResponse {
                list: None,
                record: queries::record(&workspace, &remote, snapshot, cancel)?,
            });
        }
        let Some(page) = &selection.page else {
            return Err(BackupError::Refused("a listing needs a page size".to_owned()));
        };
        let listing = pages::first(queries::list(&workspace, &remote, &selection, cancel)?, &remote, page);
        Ok(v1::QueryRemoteResponse { list: Some(offsite::write_backups(listing)), record: String::new() })
    };
    let (permit, cancel) = (QUERIES.acquire().await, Cancel::default());
    let expired = cancel.clone();
    let timer = tokio::spawn(async move {
        tokio::time::sleep(QUERY_LIMIT).await;
        expired.cancel();
    });
    let answered = spawn_blocking(move || (answer(&cancel), timer.abort(), permit).0).await;
    answered.map_err(|error| task_status(&error))?.map_err(|error| image_status(&error))
}

pub(super) async fn stage(
    workspace: Arc<Workspace>,
    request: v1::StageConfigurationRequest,
) -> Result<(), Status> {
    let remote = offsite::remote_name(request.remote)?;
    let staged = spawn_blocking(move || workspace.stage(&remote, request.offset, &request.data)).await;
    staged.map_err(|error| task_status(&error))?.map_err(|error| image_status(&error.into()))
}
