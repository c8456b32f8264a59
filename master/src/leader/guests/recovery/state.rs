//! The state of automatic recovery that is stored or shown to clients.

use std::{
    collections::BTreeMap,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use muster_core::names::NodeName;
use muster_host::lock;
use tonic::Status;

use super::{planner::Waits, silence::Excuse};
use crate::{
    driver::Command,
    leader::{cluster_handle::ClusterHandle, guests::watcher::Watcher},
    store::{Batch, Records, ValueError, decode, keys},
};

/// The shared state of automatic recovery.
#[derive(Default)]
pub(crate) struct Recovery {
    is_suspended: AtomicBool,
    /// As the previous master stored them.
    pub(super) excuses: BTreeMap<NodeName, Excuse>,
    pub(super) waits: Mutex<Arc<Waits>>,
}

impl Recovery {
    /// Loads the stored state.
    ///
    /// # Errors
    /// When a record can't be read.
    pub(crate) fn load(records: &Records) -> Result<Self, ValueError> {
        let excuses = records
            .get(keys::RECOVERY_EXCUSES)
            .map(|text| decode(keys::RECOVERY_EXCUSES, text))
            .transpose()?;
        let is_suspended = AtomicBool::new(records.contains_key(keys::RECOVERY_SUSPENDED));
        Ok(Recovery { is_suspended, excuses: excuses.unwrap_or_default(), waits: Mutex::default() })
    }

    /// Whether recovery waits for an operator because the store may lack commits.
    pub(crate) fn is_suspended(&self) -> bool {
        self.is_suspended.load(Ordering::SeqCst)
    }

    /// Ends a suspension, and returns when that is durable.
    ///
    /// # Errors
    /// When this daemon cannot commit.
    pub(crate) async fn resume(&self, handle: &ClusterHandle) -> Result<(), Status> {
        let batch = Batch { deletes: vec![keys::RECOVERY_SUSPENDED.to_owned()], ..Batch::default() };
        handle.ask(|reply| Command::Write(batch, Box::new(move || reply(())))).await?;
        self.clear();
        Ok(())
    }

    /// Forgets a suspension whose record is gone.
    pub(crate) fn clear(&self) {
        self.is_suspended.store(false, Ordering::SeqCst);
    }

    pub(crate) fn waits(&self) -> Arc<Waits> {
        lock(&self.waits).clone()
    }

    /// Returns what holds all recoveries.
    pub(super) fn hold(&self, watcher: &Watcher, handle: &ClusterHandle) -> Option<String> {
        let suspended = self.is_suspended().then_some("recovery is suspended");
        let why = suspended.or_else(|| watcher.paused_for().map(|_| "the watcher is paused"));
        why.map(|why| format!("{why}: `gnt-cluster watcher continue` ends that"))
            .or_else(|| handle.why_no_jobs())
    }
}
