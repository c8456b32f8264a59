//! Reads the manifest for an import from a path.

use muster_proto::{convert::backup::manifest_paths, v1};
use tokio::{sync::Semaphore, task::spawn_blocking};
use tonic::Status;

use super::{image_ref::image_status, task_status};
use crate::backup::external;

/// A mount that hangs blocks at most this many threads. The master's time limit ends the wait for one.
static READERS: Semaphore = Semaphore::const_new(8);

pub(super) async fn read(request: v1::ReadManifestRequest) -> Result<v1::ReadManifestResponse, Status> {
    let (generation, (path, roots)) = (request.generation, manifest_paths(request)?);
    let permit = READERS.acquire().await;
    let (read, _permit) = spawn_blocking(move || (external::manifest(&path, &roots, generation), permit))
        .await
        .map_err(|error| task_status(&error))?;
    read.map_err(|error| image_status(&error))
}
