//! The copy of the store with which the previous release can start again after the level was raised.

use std::path::{Path, PathBuf};

use muster_host::{error_chain, keep_old_state_with, old_state};

use super::{
    batch::{Batch, StoreError},
    files::directory_of,
    sqlite::{SqliteStore, stored_format},
};

/// Keeps the store at `path` as it is just before the level is raised. `pending` are the batches that it has yet to apply until then.
///
/// A failure is only logged: the commit stands, and an error here could stop every master candidate at the same entry.
pub(super) fn keep(store: &SqliteStore, path: &Path, pending: Vec<Batch>) {
    let is_new_cluster = store.commits() == 0 && pending.is_empty();
    // After an upgrade from an older release, the copy from the first start leads back to that release.
    let earlier = old_state(directory_of(path)).join(path.file_name().unwrap_or_default());
    if is_new_cluster || stored_format(&earlier).is_ok_and(|format| format < store.format()) {
        return;
    }
    match write(store, path, pending) {
        Ok(copy) => tracing::info!(copy = %copy.display(), "kept the store for a rollback"),
        Err(error) => tracing::error!(error = error_chain(&error), "could not keep the store for a rollback"),
    }
}

fn write(store: &SqliteStore, path: &Path, pending: Vec<Batch>) -> Result<PathBuf, StoreError> {
    // The log is left out, because it has the new entry. `--accept-loss` makes a new Raft group of the store alone.
    keep_old_state_with(directory_of(path), |directory| {
        let file = directory.join(path.file_name().unwrap_or_default());
        store.backup(&file)?;
        let mut copy = SqliteStore::open(&file)?;
        copy.apply(pending, None)?;
        copy.close()
    })
}
