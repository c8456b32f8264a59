//! An instance, with its disks, their replicas, and its NICs.

use std::{net::IpAddr, sync::Arc};

use serde::{Deserialize, Deserializer, Serialize};
use uuid::Uuid;

use crate::{
    calls::Guard,
    cloud_init::CloudInit,
    devices::{Device, DeviceName, Mac, Slot, VolumeRef},
    disk_template::DiskTemplate,
    model::Snapshot,
    names::{InstanceName, NodeName, OsName},
    notes::Notes,
    offsite::StandbyState,
    params::{BeParams, DiskParams, HvParams, NicParams, OsParams, Overrides, PrivateOsParams},
    tags::Tags,
};

/// Deserializes a list without spare capacity. A vector grows to at least four items, and most instances have one of each.
fn exact<'de, D: Deserializer<'de>, T: Deserialize<'de>>(deserializer: D) -> Result<Vec<T>, D::Error> {
    let mut items = Vec::deserialize(deserializer)?;
    items.shrink_to_fit();
    Ok(items)
}

/// The sync state of a disk replica, ordered from best to worst.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum CopyState {
    /// Holds what the primary's file holds.
    Consistent,
    /// Was complete once and missed writes since.
    Stale,
    /// Never was complete, or is missing.
    Inconsistent,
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

/// The masters' record of a replica's latest guard. It only grows, so a late or repeated report changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GuardRecord {
    pub guard: Guard,
    /// Whether a degrade permit has been committed for it.
    pub released: bool,
}

/// A replica of a disk on the secondary node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mirror {
    /// DISK_ID: a number within the instance, never used twice.
    pub id: u32,
    pub node: NodeName,
    pub volume: VolumeRef,
    pub state: CopyState,
    /// The latest write guard that its primary has reported. It changes without the instance's lock.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub guard: Option<GuardRecord>,
}

/// A disk of an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Disk {
    /// The disk's UUID. It never changes, whereas the volume does when the instance changes its primary.
    pub id: Uuid,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<DeviceName>,
    pub slot: Slot,
    /// The volume that the primary node uses.
    pub volume: VolumeRef,
    pub size_mib: u64,
    #[serde(default, skip_serializing_if = "Overrides::is_empty")]
    pub params: Overrides<DiskParams>,
    /// The replicas on the secondary node.
    #[serde(deserialize_with = "exact")]
    pub mirrors: Vec<Mirror>,
    /// The identity of the disk from whose backup it was made. It is its own UUID if it was added to an existing instance, which
    /// tells it from an earlier disk in its slot even in backups without identities.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub origin: Option<Uuid>,
    /// Whether it has replaced a lost one. A backup that finds it empty then does not count as a good one.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub was_recreated: bool,
}

impl Disk {
    /// Returns the UUID by which backups know it. Unlike `id`, it survives an import.
    pub fn identity(&self) -> Uuid {
        self.origin.unwrap_or(self.id)
    }

    /// Returns the serial number that the guest sees: the start of the UUID, cut to virtio's 20 characters.
    pub fn serial(&self) -> String {
        self.id.simple().to_string().chars().take(20).collect()
    }

    /// Whether a volume is the disk's own or one of its replicas.
    pub fn has_volume(&self, name: Uuid) -> bool {
        self.volume.name == name || self.mirrors.iter().any(|mirror| mirror.volume.name == name)
    }
}

/// A NIC of an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Nic {
    /// The NIC's UUID.
    pub id: Uuid,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub name: Option<DeviceName>,
    pub slot: Slot,
    pub mac: Mac,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub ip: Option<IpAddr>,
    /// The UUID of the network that contains its address.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub network: Option<Uuid>,
    /// Empty while it is in a network.
    #[serde(default, skip_serializing_if = "Overrides::is_empty")]
    pub params: Overrides<NicParams>,
}

impl Device for Disk {
    const KIND: &'static str = "disk";

    fn id(&self) -> Uuid {
        self.id
    }

    fn name(&self) -> Option<&DeviceName> {
        self.name.as_ref()
    }

    fn slot(&self) -> Slot {
        self.slot
    }
}

impl Device for Nic {
    const KIND: &'static str = "NIC";

    fn id(&self) -> Uuid {
        self.id
    }

    fn name(&self) -> Option<&DeviceName> {
        self.name.as_ref()
    }

    fn slot(&self) -> Slot {
        self.slot
    }
}

/// The hypervisor, backend and OS parameters that an instance sets itself.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct InstanceParams {
    #[serde(skip_serializing_if = "Overrides::is_empty")]
    pub hv: Overrides<HvParams>,
    #[serde(skip_serializing_if = "Overrides::is_empty")]
    pub be: Overrides<BeParams>,
    #[serde(skip_serializing_if = "Overrides::is_empty")]
    pub os: Overrides<OsParams>,
    #[serde(skip_serializing_if = "Overrides::is_empty")]
    pub os_private: Overrides<PrivateOsParams>,
}

/// A virtual machine, as it is configured.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Instance {
    /// Stays the same when the instance is renamed.
    pub uuid: Uuid,
    pub name: InstanceName,
    /// The node that it runs on.
    pub primary: NodeName,
    /// Determines where it can run: see [`Instance::derive_template`].
    pub template: DiskTemplate,
    /// The [data disks](Instance::data_disks), and then its [stores](Slot::is_store).
    #[serde(deserialize_with = "exact")]
    pub disks: Vec<Disk>,
    #[serde(deserialize_with = "exact")]
    pub nics: Vec<Nic>,
    pub params: InstanceParams,
    pub tags: Tags,
    pub os: OsName,
    /// Whether `os` names an uploaded image, which may have been removed since, instead of a definition on the node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub os_is_image: bool,
    /// `None` if the guest gets no cloud-init seed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cloud_init: Option<Box<CloudInit>>,
    /// The admin state: whether its guest should run.
    pub up: bool,
    /// Whether it is down after a forced stop or a crash, so that its disks are as after a power cut.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub had_unclean_stop: bool,
    /// Whether it is down and may not be started (`gnt-instance modify --offline`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub offline: bool,
    /// Whether its disks are attached for use on the host while it is down (`gnt-instance activate-disks`).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub disks_active: bool,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    /// The submission time of the last job that changed it.
    pub modified_ms: u64,
    /// Starts at 1, and grows with each job that changes it.
    pub serial: u32,
    /// The next replica's DISK_ID.
    pub next_mirror_id: u32,
    /// Grows each time that the instance changes its primary.
    pub generation: u64,
    /// The times of its latest automatic recoveries, in milliseconds since 1970.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub recovered_ms: Vec<u64>,
    /// From the oldest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub snapshots: Vec<Arc<Snapshot>>,
    #[serde(default, skip_serializing_if = "Uuid::is_nil")]
    pub project: Uuid,
    #[serde(default, skip_serializing_if = "Notes::is_empty")]
    pub notes: Notes,
    /// Set while it is a standby instance, which only follows the backups of another cluster's.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<Box<StandbyState>>,
}

impl Instance {
    /// Whether its disks have every write of its guest, which is down.
    pub fn is_shut_down(&self) -> bool {
        !self.up && !self.had_unclean_stop
    }

    /// Records how a job has stopped its guest, if it has found one and leaves the instance down.
    pub(crate) fn record_stop(&mut self, is_clean: Option<bool>) {
        if let Some(is_clean) = is_clean
            && !self.up
        {
            self.had_unclean_stop = !is_clean;
        }
    }

    /// Iterates over the replicas of all disks.
    pub fn replicas(&self) -> impl Iterator<Item = &Mirror> {
        self.disks.iter().flat_map(|disk| &disk.mirrors)
    }

    /// The nodes that have replicas, each once, by name (one at most by today's rules).
    pub fn secondaries(&self) -> Vec<NodeName> {
        let mut nodes: Vec<NodeName> =
            self.disks.iter().flat_map(|disk| disk.mirrors.iter().map(|m| m.node.clone())).collect();
        nodes.sort();
        nodes.dedup();
        nodes
    }

    /// Returns the volume with the UEFI variables. It is mirrored, moved and exported as a disk, but users, hooks and OS
    /// scripts do not see it as one.
    pub fn firmware_store(&self) -> Option<&Disk> {
        self.disks.iter().rfind(|disk| disk.slot == Slot::Firmware)
    }

    /// Returns the disks that the guest's operating system sees.
    pub fn data_disks(&self) -> &[Disk] {
        &self.disks[..self.disks.partition_point(|disk| !disk.slot.is_store())]
    }

    /// Returns the size of the disk at an index in MiB, or 0 if there is none.
    pub fn disk_size_mib(&self, index: usize) -> u64 {
        self.data_disks().get(index).map_or(0, |disk| disk.size_mib)
    }

    /// Returns the address of NIC 0, which is the instance's address in the interfaces that know only one.
    pub fn ip(&self) -> Option<IpAddr> {
        self.nics.first()?.ip
    }
}
