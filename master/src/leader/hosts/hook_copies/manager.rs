//! The record of the origins, and the occasions for a round: every second, before a new master's first hooks, and on request.

use std::{
    sync::{
        Arc, Weak,
        atomic::{AtomicU64, Ordering},
    },
    time::Duration,
};

use futures::future::BoxFuture;
use muster_core::{model::Cluster, names::NodeName};
use muster_host::tasks;
use tokio::{
    sync::{Mutex, Notify},
    time::{sleep, timeout},
};
use tonic::Status;
use uuid::Uuid;

use super::round::{Knowledge, Origins, Round};
use crate::{
    leader::{cluster_handle::ClusterHandle, events::durable::Durable},
    nodes::{BeforeHooks, NodeClient},
    store::{Records, ValueError, keys},
};

const POLL_PAUSE: Duration = Duration::from_secs(1);
/// Hooks, a hand-over and a command wait no longer for a round.
const SYNC_LIMIT: Duration = Duration::from_secs(10);

/// The manager of the candidates' copies.
pub(crate) struct HookCopies {
    pub(super) handle: ClusterHandle,
    pub(super) origins: Origins,
    /// Held by a round.
    pub(super) known: Mutex<Knowledge>,
    /// The number of the connection to this host's node on which hooks need not wait for a round any more.
    ready_on: AtomicU64,
    wake: Notify,
}

impl HookCopies {
    /// Loads the record. `cluster` is the configuration as the last master left it.
    ///
    /// # Errors
    /// When the record cannot be decoded.
    pub(crate) fn load(
        handle: ClusterHandle,
        records: &Records,
        cluster: Option<&Cluster>,
    ) -> Result<Self, ValueError> {
        let origins =
            Origins { record: Durable::load(records, keys::HOOK_ORIGINS)?, own_id: Default::default() };
        origins.publish(&handle);
        let predecessor = cluster.map(|cluster| cluster.master.clone());
        let known = Knowledge { predecessor, ..Knowledge::default() };
        let (ready_on, wake) = (AtomicU64::new(0), Notify::new());
        Ok(HookCopies { handle, origins, known: Mutex::new(known), ready_on, wake })
    }

    /// Forgets the origins of a destroyed cluster.
    pub(crate) fn clear(&self) {
        self.origins.record.clear();
        self.origins.publish(&self.handle);
    }

    /// Starts the next round now, because the candidates may have changed.
    pub(crate) fn wake(&self) {
        self.wake.notify_one();
    }

    pub(super) async fn round(&self, known: &mut Knowledge) {
        let connection = self.handle.nodes.local().connections();
        Round { handle: &self.handle, origins: &self.origins, known }.run().await;
        self.ready_on.fetch_max(connection, Ordering::Relaxed);
    }

    /// Brings all connected candidates up to date, as far as that is possible within a few seconds.
    pub(crate) async fn sync(&self) {
        let synced = async {
            let mut known = self.known.lock().await;
            self.round(&mut known).await;
        };
        if timeout(SYNC_LIMIT, synced).await.is_err() {
            tracing::warn!("updating the copies of hook scripts is taking too long");
        }
    }

    fn is_ready(&self, connection: u64) -> bool {
        self.ready_on.load(Ordering::Relaxed) >= connection
    }

    /// Waits for one round on each connection to this host's node (hook rule C7).
    async fn prepare(&self, local: &NodeClient) {
        let connection = local.connections();
        if self.is_ready(connection) {
            return;
        }
        let synced = async {
            let mut known = self.known.lock().await;
            if !self.is_ready(connection) {
                self.round(&mut known).await;
            }
        };
        if timeout(SYNC_LIMIT, synced).await.is_err() {
            tracing::warn!(
                "running hooks with the copies that this host has: updating them is taking too long"
            );
            self.ready_on.fetch_max(connection, Ordering::Relaxed);
        }
    }

    /// Ends the copies of a former master's scripts, or of one of them (hook rule C6). Returns those scripts.
    ///
    /// # Errors
    /// When there is no such copy, the originals are this master's, or nothing can be committed.
    pub(crate) async fn forget(&self, node: &NodeName, script: Option<&str>) -> Result<Vec<String>, Status> {
        // Otherwise the first round could bring the predecessor's scripts back.
        self.sync().await;
        let ids = self.former_masters_named(node)?;
        let forgotten = self.origins.record.update(&self.handle, |record| {
            let forgotten = record.forget(&ids, script);
            if forgotten.is_empty() {
                let script = script.unwrap_or("a script");
                let text =
                    format!("there is no copy of {script} from {node}; gnt-hooks list shows the copies");
                return Err(Status::not_found(text));
            }
            Ok(forgotten)
        });
        let forgotten = forgotten.await?;
        self.sync().await;
        Ok(forgotten.into_iter().collect())
    }

    /// Returns the IDs of the origins of a name, other than this host. A reinstalled host makes a second one.
    fn former_masters_named(&self, node: &NodeName) -> Result<Vec<Uuid>, Status> {
        let (local, record) = (self.handle.nodes.local(), self.origins.record.get());
        let former =
            Vec::from_iter(record.origins.iter().filter(|origin| !self.origins.is_own(origin, local.name())));
        let ids = Vec::from_iter(former.iter().filter(|origin| origin.name == *node).map(|origin| origin.id));
        if !ids.is_empty() {
            return Ok(ids);
        }
        if node == local.name() {
            return Err(Status::failed_precondition(format!(
                "cannot forget the scripts of {node}: it is the master, and runs the originals; delete them from its hooks_dir instead"
            )));
        }
        let names = Vec::from_iter(former.iter().map(|origin| origin.name.as_str())).join(", ");
        let others = if names.is_empty() { names } else { format!("; there are copies from {names}") };
        Err(Status::not_found(format!("there are no copies of hook scripts from {node}{others}")))
    }
}

/// Polls the origins, and keeps the candidates up to date.
pub(crate) async fn run(copies: Arc<HookCopies>) {
    loop {
        tasks::pass();
        {
            let mut known = copies.known.lock().await;
            copies.round(&mut known).await;
        }
        tokio::select! {
            () = sleep(POLL_PAUSE) => {}
            () = copies.wake.notified() => {}
        }
    }
}

/// Returns a callback that gives the master's own node its copies before hooks run there, and then calls `next`.
pub(crate) fn before_hooks(copies: Weak<HookCopies>, next: BeforeHooks) -> BeforeHooks {
    Arc::new(move |client: NodeClient| -> BoxFuture<'static, ()> {
        let (copies, next) = (copies.upgrade(), Arc::clone(&next));
        Box::pin(async move {
            if let Some(copies) = copies {
                let local = copies.handle.nodes.local();
                if client.name() == local.name() {
                    copies.prepare(&local).await;
                }
            }
            next(client).await;
        })
    })
}
