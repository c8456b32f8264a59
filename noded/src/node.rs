//! The backends with which a node runs guests: hypervisors, disks, exports and OS definitions.

mod burnin_calls;
pub(crate) mod console_sessions;
pub(crate) mod faults;
pub(crate) mod label_calls;
mod trim_calls;
pub(crate) mod volume_calls;

use std::{
    path::PathBuf,
    sync::{Arc, Mutex},
};

use muster_host::{Config, ganeti::GanetiHost};
use muster_node::{CallError, CallRegistry};
use tokio::sync::watch;
use uuid::Uuid;

use crate::{
    guest_users::{GuestUserError, GuestUsers},
    host_shutdown::{GuestCalls, StoppingMarker},
    hypervisor::{HypervisorError, HypervisorPaths, Hypervisors, configure_replica_timeout},
    images::{ImageStore, Sandbox},
    jobs::{
        call_registry::{NodeAnswer, NodeCalls, NodeProgress},
        captures::ActiveCaptures,
        copy_sessions::Sessions,
        job_locks::JobLocks,
        transfers::Transfers,
    },
    load::{Meter, Simulation},
    network::configure_site_script,
    node::{console_sessions::ConsoleSessions, faults::Faults},
    os::{OsError, Oses, sources::OsSources},
    replica_server::{Serving, ServingError},
    restic::Workspace,
    share::{Heartbeats, ShareProbe},
    storage::{DiskStores, ExportStore, StorageError, file_exports, labels::Labels},
    trash_records,
};

/// An error opening a node's backends.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum NodeError {
    /// The hypervisor can't be opened.
    #[error(transparent)]
    Hypervisor(#[from] HypervisorError),
    /// The users of guests are not there.
    #[error(transparent)]
    Users(#[from] GuestUserError),
    /// The storage can't be opened.
    #[error(transparent)]
    Storage(#[from] StorageError),
    /// What serves copies can't be opened.
    #[error(transparent)]
    Serving(#[from] ServingError),
    /// The OS definitions can't be used.
    #[error("cannot use the OS definitions")]
    Os(#[source] Box<dyn std::error::Error + Send + Sync>),
    /// The journal can't be opened.
    #[error("cannot use the journal of node calls")]
    Calls(#[from] CallError),
}

/// The backends of a node.
pub(crate) struct Node {
    pub(crate) name: String,
    pub(crate) hypervisors: Hypervisors,
    pub(crate) oses: OsSources,
    pub(crate) disks: DiskStores,
    pub(crate) labels: Labels,
    pub(crate) trash: trash_records::Records,
    /// `None` without a `shared_storage_dir`.
    pub(crate) share: Option<Arc<ShareProbe>>,
    pub(crate) heartbeats: Option<Heartbeats>,
    pub(crate) exports: Arc<dyn ExportStore>,
    pub(crate) export_dir: PathBuf,

    pub(crate) restic: Arc<Workspace>,
    /// The settings at the start of the daemon.
    pub(crate) config: Config,
    pub(crate) users: GuestUsers,
    pub(crate) captures: ActiveCaptures,
    /// Copies that other nodes' guests write to.
    pub(crate) serving: Arc<Serving>,
    pub(crate) faults: Faults,
    pub(crate) load_meter: Mutex<Meter>,
    pub(crate) simulated_load: Mutex<Simulation>,
    pub(crate) ganeti: GanetiHost,
    pub(crate) calls: NodeCalls,
    /// One call of a job at a time.
    pub(crate) turns: JobLocks,
    pub(crate) guest_calls: GuestCalls,
    /// Images that are read or written.
    pub(crate) transfers: Arc<Transfers>,
    pub(crate) sessions: Sessions,
    /// The directory of the certificate with which other nodes are reached.
    pub(crate) data_certificates: PathBuf,
    /// Who sits at guests' consoles.
    pub(crate) consoles: Arc<ConsoleSessions>,
    /// The value of `NodeState.cpu`.
    pub(crate) cpu: Arc<Mutex<Vec<u8>>>,
}

impl Node {
    /// Opens the backends in the configured directories.
    ///
    /// # Errors
    /// When a directory can't be made or the journal can't be read.
    pub(crate) async fn open(config: &Config, changes: watch::Sender<()>) -> Result<Self, NodeError> {
        let folder = config.node_dir();
        configure_site_script(&config.tap_script);
        configure_replica_timeout(config.replica_timeout_s);
        let users = GuestUsers::open(config)?;
        let disks = DiskStores::open(config)?;
        // Guests change by themselves.
        let changed = Arc::new(move || {
            changes.send_replace(());
        });
        let share = ShareProbe::start(config, &users, changed.clone());
        let serving = Serving::open(
            folder.join("serving"),
            config.run_dir.clone(),
            config.data_certificates_link(),
            disks.clone(),
            users.clone(),
        )?;
        let serving = Arc::new(serving);
        let images = ImageStore::open(config, &users, disks.clone());
        let definitions = open_oses(config.clone(), folder.join("os"), images.sandbox.clone()).await?;
        let oses = OsSources { definitions, images };
        Ok(Node {
            name: config.name.to_string(),
            config: config.clone(),
            users: users.clone(),
            hypervisors: Hypervisors::open(&hypervisor_paths(config, users), &disks, changed).await?,
            oses,
            disks,
            labels: Labels::open(folder.join("labels"))?,
            trash: trash_records::Records::open(folder.join("trash"))?,
            share,
            heartbeats: config.shared_storage_dir.as_deref().map(Heartbeats::new),
            serving,
            exports: file_exports(&config.export_dir)?,
            export_dir: config.export_dir.clone(),

            restic: Arc::new(Workspace::open(config)),
            captures: ActiveCaptures::default(),
            ganeti: GanetiHost(config.host_root.clone()),
            faults: Faults::new(folder.join("faults.toml")),
            load_meter: Mutex::new(Meter::from_environment()),
            simulated_load: Mutex::default(),
            turns: JobLocks::default(),
            guest_calls: GuestCalls::new(StoppingMarker::new(&config.run_dir)),
            transfers: Arc::default(),
            sessions: Sessions::open(folder.join("transfers")).map_err(StorageError::from)?,
            data_certificates: config.data_certificates_link(),
            consoles: Arc::default(),
            cpu: Arc::default(),
            calls: CallRegistry::<NodeProgress, NodeAnswer>::open(&folder.join("calls/node")).await?,
        })
    }

    /// Returns the path of a directory of backup generations.
    pub(crate) fn backup_path(&self, directory: Uuid) -> PathBuf {
        self.export_dir.join(directory.to_string())
    }

    /// Whether a guest or a replica's server may have a volume open.
    pub(crate) fn uses(&self, volume: Uuid) -> bool {
        self.hypervisors.has_open(volume).unwrap_or(true) || self.serving.is_served(volume)
    }

    /// Stops serving a volume, and forgets all that relates it to other copies of its disk.
    pub(crate) fn take_out_of_use(&self, volume: Uuid) -> Result<(), NodeError> {
        let mirrors = self.hypervisors.mirrors()?;
        mirrors.forget_copies_of(&[volume])?;
        mirrors.forget_guards_of(volume);
        Ok(self.serving.discard(volume)?)
    }

    /// Returns the uploaded images whose file this node has. The state report names a directory that cannot be read.
    pub(crate) fn image_uuids(&self) -> Vec<String> {
        self.oses.images.list().unwrap_or_default().iter().map(ToString::to_string).collect()
    }
}

fn hypervisor_paths(config: &Config, users: GuestUsers) -> HypervisorPaths {
    let certificates = config.data_certificates_link();
    let images = config.storage_dir.join(crate::images::DIRECTORY);
    HypervisorPaths {
        state: config.node_dir(),
        run: config.run_dir.clone(),
        certificates,
        images,
        users,
        host_root: config.host_root.clone(),
        pci_devices: config.pci_devices.clone(),
    }
}

/// Opens only the hypervisors, to stop guests while no daemon runs. The caller holds the node lock.
pub(crate) async fn open_hypervisors(config: &Config) -> Result<Hypervisors, NodeError> {
    let paths = hypervisor_paths(config, GuestUsers::open(config)?);
    let disks = DiskStores::new(&config.storage_dir)?;
    Ok(Hypervisors::open(&paths, &disks, Arc::new(|| ())).await?)
}

/// Ends what an earlier daemon left, which may take some seconds.
async fn open_oses(config: Config, work: PathBuf, sandbox: Sandbox) -> Result<Oses, NodeError> {
    let failed = |error: OsError| NodeError::Os(Box::new(error));
    let opened = tokio::task::spawn_blocking(move || Oses::open(&config, work, sandbox)).await;
    opened.map_err(|error| NodeError::Os(Box::new(error)))?.map_err(failed)
}
