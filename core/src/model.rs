//! The cluster configuration, which contains only committed state.

pub mod backup;
mod by_node;
mod defaults;
mod export;
mod guest;
mod instance;
mod instances;
mod lookup;
mod main_pools;
mod node_mode;
mod policy;
mod projects;
mod roll;
mod snapshot;
mod transition;
mod trash;
mod unconfirmed;
mod visibility;
mod volumes;

use std::{collections::BTreeMap, net::IpAddr, sync::Arc};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    access::Access,
    calls::Cleanup,
    certificates::{ClientRole, Fingerprint},
    groups::Group,
    hooks::HookPolicy,
    hypervisor::HypervisorKind,
    master_address::MasterAddress,
    model::backup::BackupSchedules,
    names::{ClientName, ClusterName, NodeName, OsName, SecurityGroupName},
    networks::Network,
    node_access::NodeAccess,
    offsite::Offsite,
    os_image::OsImage,
    security_groups::SecurityGroup,
    shared_map::SharedMap,
    storage::Pools,
    tags::Tags,
};

pub use self::{
    defaults::{Defaults, Layers, OS_DEFAULTS_MAX, OsDefaults},
    export::{Export, ExportedDisk, ExportedNic},
    instance::{CopyState, Disk, GuardRecord, Instance, InstanceParams, Mirror, Nic},
    instances::Instances,
    node_mode::{NodeMode, OutOfService},
    roll::{Roll, RollStage},
    snapshot::{Consistency, Snapshot},
    transition::{Custody, Leftover, Origin, Tracked, Transition},
    trash::{
        Candidate as TrashCandidate, Part, SavedInstance, TRASH_ENTRIES_MAX, TrashContent, TrashEntry,
        next_to_go,
    },
    unconfirmed::Unconfirmed,
};
pub use by_node::InstancesByNode;
pub use main_pools::MainPools;
pub use visibility::FOREIGN_INSTANCE;

/// The cluster configuration. Cloning is cheap, because large collections are shared.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Cluster {
    /// Drawn at init.
    pub uuid: Uuid,
    pub name: ClusterName,
    /// Grows by one with each commit of a job that changed something.
    pub serial: u64,
    /// The node whose master daemon executes jobs.
    pub master: NodeName,
    pub hooks: HookPolicy,
    /// Chosen at init.
    pub hypervisor: HypervisorKind,
    pub defaults: Defaults,
    /// Selects Ganeti's meaning where it conflicts with that of earlier releases.
    pub ganeti_compat: bool,
    /// The site's command that makes sure that a node is off; run on the master as `COMMAND NODE ADDRESS`.
    pub fence_command: Option<String>,
    pub master_address: Option<MasterAddress>,
    /// What admins may do on nodes beyond operations.
    pub allowed: NodeAccess,
    /// Jobs that had not begun their steps when the master stopped go on only if none was away for longer than this, in
    /// milliseconds; 0 for any time.
    pub resume_limit_ms: u64,
    /// The site's words about the cluster.
    pub tags: Tags,
    /// The groups of nodes, by uuid; at least one.
    pub groups: BTreeMap<Uuid, Group>,
    pub networks: BTreeMap<Uuid, Network>,
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub security_groups: SharedMap<SecurityGroupName, SecurityGroup>,
    pub nodes: SharedMap<NodeName, Node>,
    pub instances: Instances,
    pub exports: SharedMap<Uuid, Export>,
    #[serde(default)]
    pub images: SharedMap<OsName, OsImage>,
    /// Certificates of remote clients.
    pub clients: BTreeMap<ClientName, Client>,
    /// What is still to be destroyed, by its number.
    pub cleanups: SharedMap<CleanupId, Cleanup>,
    #[serde(default, skip_serializing_if = "SharedMap::is_empty")]
    pub trash: SharedMap<Uuid, TrashEntry>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub roll: Option<Arc<Roll>>,
    #[serde(default, skip_serializing_if = "Pools::is_empty")]
    pub pools: Arc<Pools>,
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub backup_schedules: Arc<BackupSchedules>,
    #[serde(default, skip_serializing_if = "Offsite::is_empty")]
    pub offsite: Offsite,
    /// Set during a move from Ganeti.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub transition: Option<Arc<Transition>>,
    #[serde(default, skip_serializing_if = "Unconfirmed::is_empty")]
    pub unconfirmed: Arc<Unconfirmed>,
    #[serde(default, skip_serializing_if = "Access::is_empty")]
    pub access: Access,
    /// Whether the cluster still has the previous release's level. The master derives it from the store's format.
    #[serde(skip)]
    pub is_upgrading: bool,
}

/// What [`Cluster::resume_limit_ms`] is at first: an hour.
pub const RESUME_LIMIT_DEFAULT_MS: u64 = 3_600_000;

/// The ID of a cleanup: job and position.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct CleanupId {
    /// The job that committed it.
    pub job: u64,
    /// Position in the job's list.
    pub index: u32,
}

impl CleanupId {
    pub fn new(job: u64, index: usize) -> Self {
        CleanupId { job, index: u32::try_from(index).unwrap_or(u32::MAX) }
    }
}

impl From<CleanupId> for String {
    fn from(id: CleanupId) -> String {
        format!("{}.{}", id.job, id.index)
    }
}

impl TryFrom<String> for CleanupId {
    type Error = String;
    fn try_from(text: String) -> Result<Self, String> {
        let parsed =
            text.split_once('.').and_then(|(job, index)| Some((job.parse().ok()?, index.parse().ok()?)));
        let (job, index) = parsed.ok_or_else(|| format!("{text:?} is not the id of a cleanup"))?;
        Ok(CleanupId { job, index })
    }
}

/// A member of the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Node {
    /// Stays when the name is a label only.
    pub uuid: Uuid,
    pub name: NodeName,
    pub primary_ip: IpAddr,
    /// Disk replication; equal to the first when there is only one.
    pub secondary_ip: IpAddr,
    /// The node daemon's TCP port.
    pub port: u16,
    /// Outside every set, not contacted (hook rule R6).
    pub offline: bool,
    /// Gets no new instances.
    pub drained: bool,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub out_of_service: Option<OutOfService>,
    /// It runs hooks and holds no instances.
    pub hooks_only: bool,
    /// Its master daemon has a copy of the configuration, the cluster's keys included, and may become the master.
    pub master_candidate: bool,
    /// The group that it is in; nil in records older than groups.
    pub group: Uuid,
    pub tags: Tags,
    /// Accepted certificates: the one in use, and a new one until it is confirmed.
    pub fingerprints: Vec<Fingerprint>,
}

impl Node {
    /// All its addresses, each once.
    pub fn addresses(&self) -> Vec<IpAddr> {
        let second = (self.secondary_ip != self.primary_ip).then_some(self.secondary_ip);
        std::iter::once(self.primary_ip).chain(second).collect()
    }
}

/// A remote client that may use the cluster.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Client {
    pub name: ClientName,
    pub uuid: Uuid,
    pub role: ClientRole,
    /// Whether it may ask for people who have logged in to it.
    pub is_gateway: bool,
    /// The accepted certificate.
    pub fingerprint: Fingerprint,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// The project in which it has its role; `None` for the whole cluster.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub project: Option<Uuid>,
}
