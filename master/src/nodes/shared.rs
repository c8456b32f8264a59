//! State shared by all node clients: this master's identity and certificate, the newest facts, and where to report
//! problems.

use std::{
    collections::BTreeSet,
    path::PathBuf,
    sync::{
        Arc, Mutex, OnceLock,
        atomic::{AtomicBool, Ordering},
    },
};

use arc_swap::{ArcSwap, ArcSwapOption};
use muster_core::{edit::ConfigPart, model::Cluster, names::NodeName};
use muster_host::{ClusterLevel, lock};
use muster_proto::{convert::hooks::version_to_wire, transport::TlsState, v1};
use tokio::{
    runtime::Handle,
    sync::{Notify, watch},
};
use uuid::Uuid;

use super::{BeforeHooks, Limits, facts::facts_of};
use crate::driver::view::View;

/// A callback for each state that a node pushes.
pub type OnNodeState = Arc<dyn Fn(&NodeName, &v1::NodeState) + Send + Sync>;

/// The settings of a registry.
#[derive(Clone)]
pub struct Settings {
    /// The node on this master's own host.
    pub local: NodeName,
    pub local_socket: PathBuf,
    /// The places of that node's scripts: the default `hooks_dir`, its link to the real one, and its hook set.
    pub local_hook_roots: Vec<PathBuf>,
    pub limits: Limits,
    /// Nodes below this level are refused.
    pub level: ClusterLevel,
    /// What nodes are told of jobs, guests and the cluster.
    pub view: Arc<View>,
    /// Told of nodes' states.
    pub host_told: OnNodeState,
}

/// The master's identity, sent with every call to a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Leadership {
    /// The cluster; unset before there is one.
    pub cluster: Option<Uuid>,
    pub epoch: u64,
    pub serial: u64,
    /// The master candidate that this master is; nil where it is not one of a group yet.
    pub master: Uuid,
}

pub(super) struct Shared {
    pub(super) settings: Settings,
    large_limits: Limits,
    /// Whether the cluster has so many nodes that those limits apply.
    pub(super) is_large: AtomicBool,
    /// The master's own threads.
    pub(super) runtime: Handle,
    pub(super) office: ArcSwap<Leadership>,
    /// What this master shows to nodes: one certificate for each master key that one may obey, the newest first.
    pub(super) tls: ArcSwap<Vec<TlsState>>,
    /// Whom every node is told to trust.
    pub(super) trust: ArcSwapOption<v1::Trust>,
    /// The serial of the last commit that changed what scripts read; 0 before there is a cluster.
    pub(super) facts_serial: watch::Sender<u64>,
    /// Signaled when the accepted clients or other access change, which nodes must learn at once.
    pub(super) urgent_facts: watch::Sender<()>,
    /// What was sent last.
    facts: Mutex<Option<Arc<v1::Facts>>>,
    /// Told when a node says something new of mirrors.
    pub(super) mirrors_changed: Notify,
    /// Counts the reports in which a guest, or a node's readiness to start one, had changed.
    pub(super) guest_changes: watch::Sender<u64>,
    /// Notified when a node reports a certificate that is not valid.
    pub(super) certificate_lapsed: Notify,
    /// Told when a node was connected to.
    pub(super) connected: Notify,
    /// Called before hooks run on a node; none in a registry that has no sets to bring.
    pub(super) before_hooks: OnceLock<BeforeHooks>,
    /// The scripts of former masters that this host has as copies, as `DIRECTORY/SCRIPT`.
    pub(super) copied_scripts: ArcSwap<BTreeSet<String>>,
}

impl Shared {
    pub(super) fn new(settings: Settings) -> Arc<Self> {
        Arc::new(Shared {
            large_limits: settings.limits.for_large_cluster(),
            is_large: AtomicBool::new(false),
            settings,
            runtime: Handle::current(),
            office: ArcSwap::default(),
            tls: ArcSwap::default(),
            trust: ArcSwapOption::empty(),
            facts_serial: watch::Sender::new(0),
            urgent_facts: watch::Sender::new(()),
            facts: Mutex::default(),
            mirrors_changed: Notify::new(),
            guest_changes: watch::Sender::new(0),
            certificate_lapsed: Notify::new(),
            connected: Notify::new(),
            before_hooks: OnceLock::new(),
            copied_scripts: ArcSwap::default(),
        })
    }

    pub(super) fn limits(&self) -> &Limits {
        if self.is_large.load(Ordering::Relaxed) { &self.large_limits } else { &self.settings.limits }
    }

    /// Facts that are new enough, made once for all nodes.
    pub(super) fn facts(&self) -> Option<Arc<v1::Facts>> {
        let wanted = *self.facts_serial.borrow();
        let mut made = lock(&self.facts);
        if made.as_ref().is_none_or(|made| made.serial < wanted) {
            let level = self.settings.level.get();
            *made = self.settings.view.cluster().map(|cluster| Arc::new(facts_of(&cluster, level)));
        }
        made.clone().filter(|_| wanted > 0)
    }

    /// The facts from now on.
    pub(super) fn set_facts(&self, facts: Option<v1::Facts>) {
        let serial = facts.as_ref().map_or(0, |facts| facts.serial);
        *lock(&self.facts) = facts.map(Arc::new);
        self.facts_serial.send_replace(serial);
    }

    /// Whether scripts may read something else now that this part of the configuration was touched.
    pub(super) fn is_news(&self, cluster: &Cluster, touched: &ConfigPart) -> bool {
        let made = lock(&self.facts);
        let Some(made) = made.as_ref().filter(|made| made.serial >= *self.facts_serial.borrow()) else {
            return true;
        };
        match touched {
            ConfigPart::All | ConfigPart::Node(_) | ConfigPart::Client(_) | ConfigPart::Access(_) => true,
            // Every commit has a new serial, which is no news.
            ConfigPart::Globals => {
                let address = cluster.master_address.as_ref();
                let master_ip = address.map(|address| address.ip.ip().to_string());
                let master_netdev = address.map(|address| address.netdev.clone());
                made.cluster_name != cluster.name.as_str()
                    || (made.access.is_none() && self.settings.level.get() == muster_host::Level::CURRENT)
                    || made.master_node != cluster.master.as_str()
                    || made.hooks_version != Some(version_to_wire(cluster.hooks.version))
                    || (&made.master_ip, &made.master_netdev) != (&master_ip, &master_netdev)
            }
            ConfigPart::Instance(name) => {
                let known = made.instances.binary_search_by(|known| known.as_str().cmp(name.as_str()));
                known.is_ok() != cluster.instances.contains_key(name)
            }
            ConfigPart::Cleanup(_)
            | ConfigPart::Export(_)
            | ConfigPart::Image(_)
            | ConfigPart::Trash(_)
            | ConfigPart::SecurityGroup(_)
            | ConfigPart::Group(_)
            | ConfigPart::Network(_)
            | ConfigPart::ClusterTags
            | ConfigPart::Roll
            | ConfigPart::Pools
            | ConfigPart::BackupSchedules
            | ConfigPart::Remotes
            | ConfigPart::BackupHistory(_)
            | ConfigPart::Transition
            | ConfigPart::Unconfirmed
            | ConfigPart::Destroyed => false,
        }
    }

    pub(super) fn context(&self) -> v1::CallContext {
        let office = self.office.load();
        v1::CallContext {
            cluster_uuid: office.cluster.map(|uuid| uuid.to_string()).unwrap_or_default(),
            epoch: office.epoch,
            serial: office.serial,
            master: Some(office.master)
                .filter(|master| !master.is_nil())
                .map(|master| master.to_string())
                .unwrap_or_default(),
        }
    }
}
