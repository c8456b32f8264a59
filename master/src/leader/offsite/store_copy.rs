//! Copies the store for a configuration backup, one at a time.

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use muster_host::error_chain;
use tokio::{sync::Mutex, task::spawn_blocking};
use tonic::Status;

use crate::{
    leader::cluster_handle::ClusterHandle,
    store::{self, Contents, StoreError},
};

static TURN: Mutex<()> = Mutex::const_new(());

/// Returns a checked copy without the cluster's keys. It has no name, so nothing of it stays.
pub(crate) async fn take(
    handle: &ClusterHandle,
    store: PathBuf,
    snapshot: fn(&Path, &Path) -> Result<Contents, StoreError>,
) -> Result<(File, Contents), Status> {
    // The task holds it, because a caller who leaves does not end the copying.
    let turn = TURN.lock().await;
    handle.store_is_written().await?;
    let copied = spawn_blocking(move || {
        let (_turn, copy) = (turn, store::snapshot_path(&store));
        let contents = snapshot(&store, &copy).map_err(internal)?;
        let opened = File::open(&copy);
        std::fs::remove_file(&copy).map_err(internal)?;
        Ok((opened.map_err(internal)?, contents))
    });
    copied.await.map_err(internal)?
}

pub(crate) fn internal(error: impl std::error::Error) -> Status {
    Status::internal(error_chain(&error))
}
