//! The master address (M8). This host's node daemon holds it as long as this daemon renews the request every second,
//! which it does while it leads a quorum of the master candidates.

use std::{
    sync::{Arc, Mutex},
    time::Duration,
};

use muster_core::master_address::MasterAddress;
use muster_host::lock;
use muster_proto::transport::ADDRESS_TAKEOVER_LIMIT;
use tokio::{
    sync::OnceCell,
    time::{sleep, timeout},
};

use crate::{candidate::Candidate, leader::cluster_handle::ClusterHandle};

const LOOK_PAUSE: Duration = Duration::from_millis(100);

pub(crate) struct AddressManager {
    handle: ClusterHandle,
    candidate: Arc<Candidate>,
    /// What this host is to have. Locked while its node daemon is asked for it.
    wanted: tokio::sync::Mutex<Option<MasterAddress>>,
    /// Set once no other host can have it.
    free: OnceCell<()>,
    /// Why this host does not have it.
    problem: Mutex<Option<String>>,
}

impl AddressManager {
    pub(crate) fn new(
        handle: ClusterHandle,
        candidate: Arc<Candidate>,
        wanted: Option<MasterAddress>,
    ) -> Self {
        let problem = wanted.is_some().then(|| "this host has just become the master".to_owned());
        AddressManager {
            handle,
            candidate,
            wanted: tokio::sync::Mutex::new(wanted),
            free: OnceCell::new(),
            problem: Mutex::new(problem),
        }
    }

    /// Why this host does not have the address that it is to have, as of the last second.
    pub(crate) fn problem(&self) -> Option<String> {
        lock(&self.problem).clone()
    }

    /// Gives this host another address, or none.
    ///
    /// # Errors
    /// When it does not get it. It keeps the one before then.
    pub(crate) async fn take(&self, address: Option<MasterAddress>) -> Result<(), String> {
        let mut wanted = self.wanted.lock().await;
        self.hold(address.as_ref()).await?;
        *lock(&self.problem) = None;
        *wanted = address;
        Ok(())
    }

    async fn hold(&self, address: Option<&MasterAddress>) -> Result<(), String> {
        if address.is_some() {
            self.free.get_or_init(|| given_up_by_others(&self.handle)).await;
            if !self.candidate.is_followed() {
                return Err("too few master candidates are responding".to_owned());
            }
        }
        let cluster = self.handle.view.cluster().ok_or("there is no cluster")?;
        let local = self.handle.nodes.local();
        let held = local.hold_address(&cluster, address).await.map_err(|error| error.to_string())?;
        held.map_or(Ok(()), |why| Err(format!("{}: {why}", local.name())))
    }

    /// Asks for the address once more.
    pub(crate) async fn renew(&self) {
        let wanted = self.wanted.lock().await;
        if wanted.is_none() {
            return;
        }
        let problem = self.hold(wanted.as_ref()).await.err();
        let before = std::mem::replace(&mut *lock(&self.problem), problem.clone());
        if let Some(why) = problem.filter(|why| before.as_ref() != Some(why)) {
            tracing::error!(why, "this host does not have the master address");
        }
    }
}

/// Waits until no other host has the address: only master candidates can have had it, and one that this master has greeted has given
/// it up.
async fn given_up_by_others(handle: &ClusterHandle) {
    let greeted = async {
        while let Some(cluster) = handle.view.cluster() {
            let local = handle.nodes.local();
            let mut others =
                cluster.nodes.values().filter(|node| node.master_candidate && node.name != *local.name());
            if others.all(|node| handle.nodes.info(&node.name).is_some()) {
                return;
            }
            sleep(LOOK_PAUSE).await;
        }
    };
    // One that does not answer has lost it by then.
    timeout(ADDRESS_TAKEOVER_LIMIT, greeted).await.unwrap_or_default();
}
