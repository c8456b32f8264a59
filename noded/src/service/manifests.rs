//! Lists the backups on this node, and reads manifests.

use std::path::PathBuf;

use muster_proto::{convert::backup::manifest_paths, v1};
use tokio::{sync::Semaphore, task::spawn_blocking};
use tonic::Status;

use super::task_status;
use crate::{
    backup::{BackupError, external, inventory},
    copying::endpoint::image_status,
};

/// A mount that hangs blocks at most this many threads. The master's time limit ends the wait for one.
static READERS: Semaphore = Semaphore::const_new(8);

pub(super) async fn read(request: v1::ReadManifestRequest) -> Result<v1::ReadManifestResponse, Status> {
    let (generation, name, (path, roots)) =
        (request.generation, request.name.clone(), manifest_paths(request)?);
    blocking(move || external::manifest(&path, &roots, generation, name.as_deref())).await
}

pub(super) async fn list(
    root: PathBuf,
    request: v1::ListBackupsRequest,
) -> Result<v1::ListBackupsResponse, Status> {
    blocking(move || inventory::list(&root, &request)).await
}

async fn blocking<T: Send + 'static>(
    read: impl FnOnce() -> Result<T, BackupError> + Send + 'static,
) -> Result<T, Status> {
    let permit = READERS.acquire().await;
    let (read, _permit) =
        spawn_blocking(move || (read(), permit)).await.map_err(|error| task_status(&error))?;
    read.map_err(|error| image_status(&error))
}
