//! The state that a daemon has only as the master. It is complete when constructed and lasts until the process exits.

use std::{
    net::IpAddr,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicU64, Ordering},
    },
};

use muster_core::{
    facts::NodeFacts,
    model::{Cluster, Node},
    names::NodeName,
    ops::{ObjectKind, Op, PendingNode},
    placement::Hosts,
};
use muster_host::{error_chain, lock, wall_clock_ms};
use muster_proto::transport::Identity;

use super::{
    backups::{Pauses, Polls},
    cluster_handle::ClusterHandle,
    events::{notifications::Notifier, problems::Problems},
    guests::{recovery::Recovery, watcher::Watcher},
    hosts::{
        enrol::Enrolment, firewalls::Firewalls, hook_copies::HookCopies, hookset::HookSets,
        host_facts::HostFactsStore, images::Fetches, level, master_address::AddressManager,
    },
};
use crate::{
    candidate::{Candidate, CertifyError, tcp_port::TcpPort},
    nodes::Leadership,
    pki::{accepted_certificates::AcceptedCertificates, cluster_keys::KeyManager},
};

/// The state of one term of leadership.
pub(crate) struct LeaderState {
    pub(crate) handle: ClusterHandle,
    pub(crate) candidate: Arc<Candidate>,
    pub(crate) epoch: AtomicU64,
    pub(crate) authority: Arc<KeyManager>,
    pub(crate) accepted: Arc<AcceptedCertificates>,
    pub(crate) enrolment: Arc<Enrolment>,
    pub(crate) hook_sets: Arc<HookSets>,
    pub(crate) hook_copies: Arc<HookCopies>,
    pub(crate) host_facts: Arc<HostFactsStore>,
    pub(crate) watcher: Arc<Watcher>,
    pub(crate) recovery: Arc<Recovery>,
    pub(crate) backup_pauses: Pauses,
    pub(crate) polls: Polls,
    pub(crate) lost_volumes: super::guests::lost_volumes::LostVolumes,
    pub(crate) store: PathBuf,
    pub(crate) problems: Arc<Problems>,
    pub(crate) upkeep: super::upkeep_records::UpkeepRecords,
    pub(crate) notifier: Arc<Notifier>,
    pub(crate) allocator_dir: PathBuf,
    pub(crate) image_fetches: Fetches,
    pub(crate) firewalls: Arc<Firewalls>,
    pub(crate) port: Arc<TcpPort>,
    /// The address that the master has beside its host's own.
    pub(crate) address: AddressManager,
    /// The address that the configuration file sets, which takes precedence over the node's.
    pub(crate) advertised_ip: Option<IpAddr>,
    /// Held while own certificates are made: of two at once the later one has the newest keys.
    pub(crate) renewing: Mutex<()>,
    pub(crate) sessions: super::sessions::Sessions,
    pub(crate) failed_logins: super::failed_logins::FailedLogins,
}

impl LeaderState {
    pub(crate) fn epoch(&self) -> u64 {
        self.epoch.load(Ordering::SeqCst)
    }

    /// Certificate and epoch of this master.
    pub(crate) fn enter(&self, cluster: &Cluster, epoch: u64) -> Result<(), CertifyError> {
        self.epoch.store(epoch, Ordering::SeqCst);
        self.renew_own(cluster)?;
        let office = Leadership {
            cluster: Some(cluster.uuid),
            epoch,
            serial: cluster.serial,
            master: self.candidate.id(),
        };
        self.handle.nodes.set_office(office);
        self.handle.nodes.meet(cluster);
        Ok(())
    }

    /// Makes this master's own certificates anew; connections made from now on use them, and the nodes are greeted by them and told
    /// whom to trust.
    pub(crate) fn renew_own(&self, cluster: &Cluster) -> Result<(), CertifyError> {
        let _turn = lock(&self.renewing);
        let now_ms = wall_clock_ms();
        let node = cluster.nodes.get(self.handle.nodes.local().name());
        let uuid = node.map(|node| node.uuid).unwrap_or_default();
        let identity = Identity::master(cluster.uuid, uuid);
        let held = self.authority.held()?;
        let own = &self.candidate.own;
        let ip = self.advertised_ip.or(node.map(|node| node.primary_ip));
        own.certify(&self.port.tls, held.masters_ca(), &identity, ip, now_ms)?;
        self.handle.nodes.set_trust(self.authority.callers(uuid, now_ms)?, self.authority.trust()?);
        Ok(())
    }

    /// Old master keys are kept until all nodes have been told of the new one.
    pub(crate) async fn forget_old_keys(&self) {
        let (Some(cluster), Ok(trust)) = (self.handle.view.cluster(), self.authority.trust()) else { return };
        let has_heard = |node: &&Node| {
            self.handle.nodes.info(&node.name).is_some_and(|info| info.master_key == trust.master_key)
        };
        let heard = cluster.nodes.values().filter(has_heard).map(|node| node.uuid).collect();
        if let Err(error) = self.authority.obeyed(&cluster, &heard).await {
            tracing::debug!(error = error_chain(&error), "could not drop old master keys yet");
        }
    }

    pub(crate) fn hosts(&self) -> Hosts {
        self.host_facts.hosts(&self.handle)
    }

    /// Names the hosts that keep the cluster's level from being raised.
    pub(crate) fn hosts_to_upgrade(&self) -> Vec<String> {
        level::hosts_to_upgrade(&self.handle, &self.candidate)
    }

    /// The host that an operation is to add.
    pub(crate) fn pending(&self, op: &Op) -> Option<PendingNode> {
        let name = op.properties().adds_host.then(|| NodeName::parse(&op.target()))?.ok()?;
        self.enrolment.pending(&name)
    }

    /// What a job's scripts are to know of the host of the node that its operation is about.
    pub(crate) fn facts_for(&self, op: &Op) -> Option<NodeFacts> {
        if op.row().object != ObjectKind::Node {
            return None;
        }
        let name = NodeName::parse(&op.target()).ok()?;
        // A host that is added again may have another system than the node had.
        let pending = if op.properties().adds_host { self.enrolment.node_facts(&name) } else { None };
        pending.or_else(|| Some(self.host_facts.get(&name)?.facts))
    }
}
