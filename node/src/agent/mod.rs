//! The agent: the state of a node daemon, shared by its services.

mod admit;
mod certificates;
mod error;
mod handshake;
mod jobs;
mod leave;
mod master_key;
mod node_lock;

use std::{
    collections::BTreeSet,
    fs,
    path::PathBuf,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, AtomicU64, Ordering},
    },
};

use muster_core::names::NodeName;
use muster_host::{Config, Daemon, FileError, Log, PreparedProcess, lock, reload::ReloadResult};
use muster_proto::transport::Connections;
use tokio::sync::{RwLock, watch};
use tokio_util::sync::CancellationToken;
use uuid::Uuid;

pub use self::{error::AgentError, node_lock::NodeLock};
use crate::{
    Credentials, Enrolment, FactStore, Facts, JobCalls, Membership, Memberships, NodePart, PartError,
    PartOpener, freeze::FreezeWatch, host_watch::HostWatch, leases::Leases, space::SpaceMeter,
};

/// The file, in the node's directory, that says whose calls are journaled.
const CALLS_CLUSTER: &str = "calls/cluster";

/// The state of a node daemon.
pub struct Agent {
    config: Mutex<Arc<Config>>,
    members: Memberships,
    credentials: Credentials,
    facts: FactStore,
    runs_guests: bool,
    parts: Vec<Arc<dyn NodePart>>,
    /// Those of all parts.
    calls: Vec<Arc<dyn JobCalls>>,
    /// The name that a node in no cluster was told by the master on its own host, which is making one.
    name_told: Mutex<Option<NodeName>>,
    /// The cluster whose calls are journaled, as the file `calls/cluster` keeps it. Locked while they are emptied, so
    /// that of two first calls the second does not end the first.
    calls_cluster: tokio::sync::Mutex<Option<Uuid>>,
    /// Read while a call is checked and begun, written while a master says hello: so no call of the master before can
    /// begin after its runs were ended.
    turn: RwLock<()>,
    leases: Leases,
    /// Whether a master has said hello since the daemon's start.
    greeted: AtomicBool,
    changes: watch::Sender<()>,
    /// States of this node that were begun to be gathered.
    states: AtomicU64,
    freezes: FreezeWatch,
    host: HostWatch,
    space: SpaceMeter,
    stopping: CancellationToken,
    _lock: NodeLock,
}

/// Runs file work on a thread for such.
async fn blocking<T: Send + 'static, E>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, AgentError>
where
    AgentError: From<E>,
    E: Send + 'static,
{
    Ok(tokio::task::spawn_blocking(work).await??)
}

fn forget_cluster(parts: &[Arc<dyn NodePart>]) -> Result<(), PartError> {
    parts.iter().try_for_each(|part| part.forget_cluster())
}

impl Agent {
    /// Opens the daemon's parts and reads what is on disk.
    ///
    /// # Errors
    /// When a part can't be opened or something can't be read.
    pub async fn open(
        process: PreparedProcess,
        lock: NodeLock,
        config: Config,
        openers: &[PartOpener],
        stopping: CancellationToken,
    ) -> Result<Self, AgentError> {
        let folder = config.node_dir();
        // First: the state of a newer release stays untouched, and that of an older one is copied before it changes.
        let members = Memberships::open_upgraded(folder.join("node.json"))?;
        let changes = watch::Sender::new(());
        let mut parts = Vec::new();
        for opener in openers {
            parts.push((opener.open)(process, &config, changes.clone()).await?);
        }
        let runs_guests = openers.iter().any(|opener| opener.runs_guests);
        let credentials = Credentials::new(folder.clone());
        let facts = FactStore::open(config.data_dir(), folder.join("facts.json"), config.master_socket())?;
        if members.get().is_some() {
            credentials.load()?;
            // The certificate came and the daemon died before it removed the request.
            Enrolment::remove(&folder.join("enrolment.json"))?;
        } else {
            // Died while leaving, or before it had entered.
            credentials.clear()?;
            facts.clear()?;
            forget_cluster(&parts)?;
        }
        let calls_cluster =
            fs::read_to_string(folder.join(CALLS_CLUSTER)).ok().and_then(|text| text.parse().ok());
        let host = HostWatch::new(config.host_root.clone(), runs_guests).offering(config.pci_devices.clone());
        Ok(Agent {
            config: Mutex::new(Arc::new(config)),
            members,
            credentials,
            facts,
            runs_guests,
            calls: parts.iter().flat_map(|part| part.calls()).collect(),
            parts,
            name_told: Mutex::default(),
            calls_cluster: tokio::sync::Mutex::new(calls_cluster),
            turn: RwLock::new(()),
            leases: Leases::default(),
            greeted: AtomicBool::new(false),
            changes,
            states: AtomicU64::new(0),
            freezes: FreezeWatch::new(Connections::default()),
            host,
            space: SpaceMeter::default(),
            stopping,
            _lock: lock,
        })
    }

    /// The daemon's current configuration.
    pub fn config(&self) -> Arc<Config> {
        lock(&self.config).clone()
    }

    /// Reads the configuration file again, and applies what can change while the daemon runs.
    pub(crate) fn reload(&self, log: &Log) -> ReloadResult {
        let mut config = Config::clone(&self.config());
        let changes = config.reload(Daemon::Node, log)?;
        self.parts.iter().for_each(|part| part.reload(&config));
        *lock(&self.config) = Arc::new(config);
        Ok(changes)
    }

    /// The node's place in its cluster, if it has one.
    pub fn membership(&self) -> Option<Membership> {
        self.members.get()
    }

    /// The facts on disk.
    pub fn facts(&self) -> &FactStore {
        &self.facts
    }

    /// Key and certificate.
    pub fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    /// Cancelled when the daemon is to end.
    pub fn stopping(&self) -> &CancellationToken {
        &self.stopping
    }

    /// Says that something in the node's state changed, so that the master hears of it at once.
    pub fn changed(&self) {
        self.changes.send_replace(());
    }

    pub(crate) fn changes(&self) -> watch::Receiver<()> {
        self.changes.subscribe()
    }

    /// The number of a state whose gathering begins now.
    pub(crate) fn next_state(&self) -> u64 {
        self.states.fetch_add(1, Ordering::SeqCst) + 1
    }

    pub(crate) fn parts(&self) -> &[Arc<dyn NodePart>] {
        &self.parts
    }

    pub(crate) fn runs_guests(&self) -> bool {
        self.runs_guests
    }

    pub(crate) fn connections(&self) -> &Connections {
        self.freezes.connections()
    }

    pub(crate) fn freezes(&self) -> &FreezeWatch {
        &self.freezes
    }

    pub(crate) fn space(&self) -> &SpaceMeter {
        &self.space
    }

    /// What this host is.
    pub(crate) fn host(&self) -> &HostWatch {
        &self.host
    }

    /// What runs for a master as long as it is one.
    pub(crate) fn leases(&self) -> &Leases {
        &self.leases
    }

    /// Outputs of commands that run.
    pub(crate) fn commands_dir(&self) -> PathBuf {
        self.config().node_dir().join("commands")
    }

    pub(crate) fn enrolment_path(&self) -> PathBuf {
        self.config().node_dir().join("enrolment.json")
    }

    /// The name by which the cluster knows this node; before there is a cluster, the one in the configuration.
    pub fn node_name(&self) -> NodeName {
        let member = self.membership().map(|member| member.name);
        member.or_else(|| lock(&self.name_told).clone()).unwrap_or_else(|| self.config().name.clone())
    }

    /// Replaces the facts and closes the connections of clients that are not accepted any more.
    pub(crate) async fn put_facts(self: &Arc<Self>, epoch: u64, facts: Facts) -> Result<u64, AgentError> {
        let agent = Arc::clone(self);
        let (serial, gone) = blocking(move || {
            let before = agent.facts.clients();
            let serial = agent.facts.put(epoch, &facts)?;
            let after = agent.facts.clients();
            Ok::<_, FileError>((serial, before.difference(&after).copied().collect::<BTreeSet<_>>()))
        })
        .await?;
        self.connections().retain(|fingerprint| !gone.contains(fingerprint));
        self.changed();
        Ok(serial)
    }
}
