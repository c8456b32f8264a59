//! The cluster configuration, which contains only committed state.

mod instances;
mod lookup;

use std::{collections::BTreeMap, net::IpAddr};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

pub use self::instances::Instances;
use crate::{
    calls::Cleanup,
    certificates::{ClientRole, Fingerprint},
    disk_template::DiskTemplate,
    groups::Group,
    hooks::HookPolicy,
    hypervisor::HypervisorParams,
    master_address::MasterAddress,
    names::{ClientName, ClusterName, DiskName, InstanceName, NetworkName, NodeName, OsName},
    networks::Network,
    node_access::NodeAccess,
    shared_map::SharedMap,
    tags::Tags,
};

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
    pub hypervisor: HypervisorParams,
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
    pub nodes: SharedMap<NodeName, Node>,
    pub instances: Instances,
    pub exports: SharedMap<Uuid, Export>,
    /// Certificates of remote clients.
    pub clients: BTreeMap<ClientName, Client>,
    /// What is still to be destroyed, by its number.
    pub cleanups: BTreeMap<CleanupId, Cleanup>,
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

/// The sync state of a disk replica.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyState {
    /// Holds what the primary's file holds.
    Consistent,
    /// Never was complete.
    Inconsistent,
    /// Was complete once and missed writes since.
    Stale,
}

impl CopyState {
    /// The state as lists show it.
    pub fn as_str(self) -> &'static str {
        match self {
            CopyState::Consistent => "consistent",
            CopyState::Inconsistent => "inconsistent",
            CopyState::Stale => "stale",
        }
    }
}

/// A replica of a disk on the secondary node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// DISK_ID: a number within the instance, never used twice.
    pub id: u32,
    /// The node that has it.
    pub node: NodeName,
    /// Names the file on that node.
    pub uuid: Uuid,
    /// Whether it can be relied on.
    pub state: CopyState,
}

/// A disk of an instance; its file is on the primary node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    /// `sda` or `sdb`.
    pub name: DiskName,
    /// Names the file on the primary node.
    pub uuid: Uuid,
    /// Size in MiB.
    pub size_mib: u64,
    /// Copies on the secondary.
    pub mirrors: Vec<Mirror>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// Stays when the name is a label only.
    pub uuid: Uuid,
    pub name: InstanceName,
    /// The node it runs on.
    pub primary: NodeName,
    /// How its disks are kept.
    pub template: DiskTemplate,
    /// Its disks, by name.
    pub disks: Vec<Disk>,
    /// Memory in MiB.
    pub memory_mib: u64,
    pub vcpus: u32,
    /// Its address, where one is defined.
    pub ip: Option<IpAddr>,
    /// Its network card's address.
    pub mac: String,
    /// The network that it is in; its address is one of it.
    pub network: Option<Uuid>,
    pub tags: Tags,
    pub os: OsName,
    /// Wanted up.
    pub up: bool,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// The next mirror component's DISK_ID.
    pub next_mirror_id: u32,
    /// Grows each time that the instance changes its primary.
    pub generation: u64,
}

impl Instance {
    /// The nodes that have mirror components, each once, by name (one at most by today's rules).
    pub fn secondaries(&self) -> Vec<NodeName> {
        let mut nodes: Vec<NodeName> =
            self.disks.iter().flat_map(|disk| disk.mirrors.iter().map(|m| m.node.clone())).collect();
        nodes.sort();
        nodes.dedup();
        nodes
    }

    /// A disk by its name.
    pub fn disk(&self, name: DiskName) -> Option<&Disk> {
        self.disks.iter().find(|disk| disk.name == name)
    }

    /// Size of a disk in MiB, 0 where there is none.
    pub fn disk_size_mib(&self, name: DiskName) -> u64 {
        self.disk(name).map_or(0, |disk| disk.size_mib)
    }
}

/// A saved copy of an instance's disks on a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Export {
    /// Names the directory on the node.
    pub uuid: Uuid,
    /// The instance that was exported.
    pub instance: InstanceName,
    /// The node that has it.
    pub node: NodeName,
    /// The directory on that node.
    pub path: String,
    /// Disks saved, with their sizes in MiB.
    pub disks: Vec<(DiskName, u64)>,
    /// Memory in MiB of the exported instance.
    pub memory_mib: u64,
    /// Virtual processors of the exported instance.
    pub vcpus: u32,
    /// OS definition of the exported instance.
    pub os: OsName,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// The guest was not running while it was copied.
    pub did_shutdown: bool,
    /// The instance's NIC; `None` in exports of releases before 0.2.0, which saved neither it nor the tags.
    #[serde(default)]
    pub nic: Option<ExportedNic>,
    #[serde(default)]
    pub tags: Tags,
}

/// The NIC of an exported instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ExportedNic {
    pub mac: String,
    pub ip: Option<IpAddr>,
    /// The UUID finds a network that was renamed since, and the name one that was recreated.
    pub network: Option<(Uuid, NetworkName)>,
}

impl ExportedNic {
    /// Describes an instance's present NIC.
    pub fn of(cluster: &Cluster, instance: &Instance) -> Self {
        let network = cluster.network_of(instance).map(|network| (network.uuid, network.name.clone()));
        ExportedNic { mac: instance.mac.clone(), ip: instance.ip, network }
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
}
