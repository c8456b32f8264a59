//! The replies to QMP commands, with the fields that this daemon reads. Other fields are ignored, and each
//! enum has a variant for all other values, so that a newer QEMU works.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Deserializer, Serialize};

/// Reads a counter, which is signed in QEMU's schema. A negative one must not hide the status beside it.
fn counter<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    Ok(serde_json::Number::deserialize(from)?.as_u64().unwrap_or_default())
}

/// QEMU's run state.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum VmStatus {
    Running,
    Paused,
    Prelaunch,
    Inmigrate,
    FinishMigrate,
    Postmigrate,
    IoError,
    Suspended,
    Shutdown,
    InternalError,
    GuestPanicked,
    #[serde(other)]
    Other,
}

/// The reply to `query-status`.
#[derive(Debug, Deserialize)]
pub(crate) struct StatusInfo {
    pub(crate) status: VmStatus,
}

/// The state of a memory balloon.
#[derive(Debug, Deserialize)]
pub(crate) struct Balloon {
    /// The guest's memory in bytes.
    pub(crate) actual: u64,
}

/// The state of KVM.
#[derive(Debug, Deserialize)]
pub(crate) struct Kvm {
    pub(crate) enabled: bool,
}

/// The accelerator in use.
#[derive(Debug, Deserialize)]
pub(crate) struct Accelerators {
    pub(crate) enabled: String,
}

/// The reply to `query-version`.
#[derive(Debug, Deserialize)]
pub(crate) struct VersionInfo {
    pub(crate) qemu: Version,
}

/// A version of QEMU.
#[derive(Debug, Deserialize)]
pub(crate) struct Version {
    pub(crate) major: u32,
}

/// A virtual CPU.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Cpu {
    pub(crate) qom_path: String,
    pub(crate) thread_id: u32,
}

/// A place for a vCPU.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct CpuPlace {
    #[serde(rename = "type")]
    pub(crate) driver: String,
    /// Its socket, core and thread, as `device_add` takes them.
    pub(crate) props: serde_json::Map<String, serde_json::Value>,
    /// `None` if it is empty.
    pub(crate) qom_path: Option<String>,
}

/// A guest's last answer, through ACPI's `_OST`, to an event of a vCPU or a memory module.
#[derive(Debug, Deserialize)]
pub(crate) struct OspmStatus {
    pub(crate) device: Option<String>,
    /// The event; 0 before the first answer.
    pub(crate) source: u32,
    pub(crate) status: u32,
}

impl OspmStatus {
    /// Whether the status is neither "success" nor "insertion in progress".
    pub(crate) fn is_failure(&self) -> bool {
        !matches!(self.status, 0 | 0x80)
    }
}

/// A CPU model in QEMU's list.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct CpuDefinition {
    pub(crate) name: String,
    pub(crate) migration_safe: bool,
    pub(crate) deprecated: bool,
    pub(crate) unavailable_features: BTreeSet<String>,
}

/// The reply to `query-cpu-model-expansion`.
#[derive(Debug, Deserialize)]
pub(crate) struct CpuExpansion {
    model: CpuProperties,
}

/// The properties of a CPU model. The Boolean ones are its features.
#[derive(Debug, Deserialize)]
struct CpuProperties {
    props: BTreeMap<String, serde_json::Value>,
}

impl CpuExpansion {
    /// Iterates over the features that are on, except those that only describe the guest's topology.
    pub(crate) fn features(self) -> impl Iterator<Item = String> {
        let is_on = |(name, value): (String, serde_json::Value)| value.as_bool()?.then_some(name);
        self.model.props.into_iter().filter_map(is_on).filter(|name| name != "ht" && name != "cmp-legacy")
    }
}

/// The UUID of a machine.
#[derive(Debug, Deserialize)]
pub(crate) struct MachineUuid {
    #[serde(rename = "UUID")]
    pub(crate) uuid: uuid::Uuid,
}

/// A character device.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Chardev {
    pub(crate) label: String,
    pub(crate) frontend_open: bool,
}

/// A VNC server.
#[derive(Debug, Deserialize)]
pub(crate) struct VncServer {}

/// A property or a child of a QOM object.
#[derive(Debug, Deserialize)]
pub(crate) struct Property {
    pub(crate) name: String,
}

/// The first I/O error of a device or a job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum IoStatus {
    Ok,
    Nospace,
    #[serde(other)]
    Failed,
}

/// A device that can have a block node.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct BlockDevice {
    #[serde(default)]
    pub(crate) qdev: String,
    pub(crate) io_status: Option<IoStatus>,
    pub(crate) inserted: Option<Medium>,
}

/// The block node of a device.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Medium {
    #[serde(default)]
    pub(crate) node_name: String,
    pub(crate) file: String,
}

/// An exported block node.
#[derive(Debug, Deserialize)]
pub(crate) struct BlockExport {}

/// A named block node.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct BlockNode {
    pub(crate) node_name: String,
    pub(crate) file: String,
    pub(crate) image: Image,
    #[serde(default)]
    pub(crate) dirty_bitmaps: Vec<DirtyBitmap>,
}

/// The content of a block node.
#[derive(Debug, Default, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct Image {
    pub(crate) virtual_size: u64,
}

/// A dirty bitmap of a block node.
#[derive(Debug, Deserialize)]
pub(crate) struct DirtyBitmap {
    /// Empty for a job's own bitmap.
    #[serde(default)]
    pub(crate) name: String,
    /// The dirty bytes.
    pub(crate) count: u64,
}

/// The links between block nodes, jobs and devices.
#[derive(Debug, Deserialize)]
pub(crate) struct BlockGraph {
    pub(crate) nodes: Vec<GraphNode>,
    pub(crate) edges: Vec<GraphEdge>,
}

/// A block node, job or device.
#[derive(Debug, Deserialize)]
pub(crate) struct GraphNode {
    pub(crate) id: u64,
    pub(crate) name: String,
}

/// A link between two [`GraphNode`]s.
#[derive(Debug, Deserialize)]
pub(crate) struct GraphEdge {
    pub(crate) parent: u64,
    pub(crate) child: u64,
    /// The role of the child.
    pub(crate) name: String,
}

/// The counters of a device or a block node, and of the nodes below it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct BlockStats {
    pub(crate) qdev: Option<String>,
    pub(crate) node_name: Option<String>,
    pub(crate) stats: IoCounters,
    pub(crate) parent: Option<Box<BlockStats>>,
    pub(crate) backing: Option<Box<BlockStats>>,
}

/// Completed reads and writes.
#[derive(Debug, Deserialize)]
pub(crate) struct IoCounters {
    pub(crate) rd_bytes: u64,
    pub(crate) wr_bytes: u64,
    pub(crate) rd_operations: u64,
    pub(crate) wr_operations: u64,
}

/// The status of a block job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum JobStatus {
    Ready,
    Paused,
    Standby,
    Pending,
    Aborting,
    Concluded,
    Null,
    #[serde(other)]
    Other,
}

/// The type of a block job.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum JobKind {
    Mirror,
    #[serde(other)]
    Other,
}

/// A block job.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct BlockJob {
    #[serde(rename = "device")]
    pub(crate) id: String,
    #[serde(rename = "type")]
    pub(crate) kind: JobKind,
    pub(crate) status: JobStatus,
    pub(crate) ready: bool,
    /// The bytes that it has copied.
    #[serde(deserialize_with = "counter")]
    pub(crate) offset: u64,
    /// Those bytes and the ones that are left.
    #[serde(deserialize_with = "counter")]
    pub(crate) len: u64,
    pub(crate) io_status: IoStatus,
    pub(crate) error: Option<String>,
}

impl BlockJob {
    /// Returns the error with which it has ended or paused.
    pub(crate) fn failure(&self) -> Option<&str> {
        self.error.as_deref().or(match self.io_status {
            IoStatus::Ok => None,
            IoStatus::Nospace => Some("No space left on device"),
            IoStatus::Failed => Some("Input/output error"),
        })
    }
}

/// The status of a migration.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) enum MigrationStatus {
    None,
    Setup,
    Active,
    WaitUnplug,
    PreSwitchover,
    Completed,
    Cancelling,
    Failing,
    Failed,
    Cancelled,
    #[serde(other)]
    Other,
}

/// The last migration into or out of a QEMU.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct MigrationInfo {
    pub(crate) status: Option<MigrationStatus>,
    pub(crate) error_desc: Option<String>,
    #[serde(default)]
    pub(crate) ram: RamCounters,
    #[serde(default)]
    pub(crate) cpu_throttle_percentage: u64,
    #[serde(default)]
    pub(crate) socket_address: Vec<SocketAddress>,
}

/// The progress of a migration's memory.
#[derive(Debug, Default, Deserialize)]
#[serde(default, rename_all = "kebab-case")]
pub(crate) struct RamCounters {
    #[serde(deserialize_with = "counter")]
    pub(crate) transferred: u64,
    #[serde(deserialize_with = "counter")]
    pub(crate) remaining: u64,
    pub(crate) total: u64,
    pub(crate) dirty_sync_count: u64,
    #[serde(deserialize_with = "counter")]
    pub(crate) dirty_pages_rate: u64,
    pub(crate) page_size: u64,
}

/// An address at which an incoming migration listens.
#[derive(Debug, Deserialize)]
pub(crate) struct SocketAddress {
    pub(crate) port: Option<String>,
}

/// The parameters of a migration.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(crate) struct MigrationParameters {
    /// In milliseconds.
    #[serde(default)]
    pub(crate) downtime_limit: u64,
}

/// A migration capability, and whether it is on.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Capability {
    pub(crate) capability: String,
    pub(crate) state: bool,
}

impl Capability {
    pub(crate) fn new(name: &str, state: bool) -> Self {
        Capability { capability: name.to_owned(), state }
    }
}
