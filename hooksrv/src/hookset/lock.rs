//! The lock for changing a node's hook sets. However its holder ends, its leftovers are removed before the next one
//! gets the lock.

use std::sync::Arc;

use muster_core::hooks::Digest;
use muster_host::error_chain;
use tokio::{
    sync::OwnedMutexGuard,
    task::{JoinHandle, spawn_blocking},
};

use super::HookSets;

/// The lock on the hook sets, shared by a session and its worker threads because the caller may disconnect at any time.
pub(crate) struct SetLock {
    sets: Arc<HookSets>,
    /// What is tried; its files stay until the next one ends, should it come again.
    tried: Digest,
    held: Option<OwnedMutexGuard<()>>,
}

impl SetLock {
    pub(crate) fn new(sets: Arc<HookSets>, tried: Digest, held: OwnedMutexGuard<()>) -> Self {
        SetLock { sets, tried, held: Some(held) }
    }

    /// Removes what is no longer needed, then lets the next one have the turn.
    pub(crate) async fn end(mut self, keeps_tried: bool) {
        if let Some(ending) = self.ending(keeps_tried) {
            // A thread that panicked has given the turn back as well.
            drop(ending.await);
        }
    }

    fn ending(&mut self, keeps_tried: bool) -> Option<JoinHandle<()>> {
        let held = self.held.take()?;
        let (sets, tried) = (Arc::clone(&self.sets), keeps_tried.then_some(self.tried));
        Some(spawn_blocking(move || {
            prune(&sets, tried);
            drop(held);
        }))
    }
}

impl Drop for SetLock {
    /// Nobody waits for the end: the caller went away, or this daemon stops.
    fn drop(&mut self) {
        drop(self.ending(true));
    }
}

/// What can't be removed is no reason to say that a set is not in use.
/// Also runs after a refusal: refused sets would otherwise fill the disk.
fn prune(sets: &HookSets, tried: Option<Digest>) {
    if let Err(error) = sets.prune(tried) {
        tracing::warn!(error = error_chain(&error), "cannot remove old hook sets");
    }
}

/// Removes what an earlier daemon left, before this one serves.
pub(crate) async fn prune_at_start(sets: Arc<HookSets>) {
    if let Err(error) = spawn_blocking(move || prune(&sets, None)).await {
        tracing::warn!(%error, "the task that removes old hook sets failed");
    }
}
