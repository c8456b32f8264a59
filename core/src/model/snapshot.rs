//! Snapshots of instances. Each has volumes of its own, so it outlives any change of the instance's disks.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Cluster, Disk, ExportedNic, Instance, InstanceParams};
use crate::{
    cloud_init::CloudInit,
    names::{NodeName, OsName, SnapshotName},
    storage::VolumeRef,
};

/// The state in which a snapshot or an export has found the guest's file systems.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Consistency {
    /// The instance was down.
    Stopped,
    /// The guest agent had frozen them.
    Frozen,
    /// As a power cut would leave them.
    Crash,
}

impl Consistency {
    pub fn as_str(self) -> &'static str {
        match self {
            Consistency::Stopped => "stopped",
            Consistency::Frozen => "frozen",
            Consistency::Crash => "crash",
        }
    }
}

/// The disks and the configuration of an instance at one moment.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Snapshot {
    pub uuid: Uuid,
    pub name: SnapshotName,
    /// Milliseconds since 1970.
    pub created_ms: u64,
    pub consistency: Consistency,
    /// The primary node at the time, which keeps the volumes in local pools.
    pub node: NodeName,
    /// Each has the snapshot's volume, and no replicas.
    pub disks: Vec<Disk>,
    /// Each with its UUID.
    pub nics: Vec<(Uuid, ExportedNic)>,
    pub params: InstanceParams,
    pub os: OsName,
    pub os_is_image: bool,
    pub cloud_init: Option<Box<CloudInit>>,
}

impl Snapshot {
    /// Returns the node on which it depends, unless all its volumes are shared.
    pub fn local_node(&self) -> Option<&NodeName> {
        self.disks.iter().any(Disk::is_local).then_some(&self.node)
    }
}

impl Instance {
    /// Iterates over the disks of all snapshots.
    pub fn snapshot_disks(&self) -> impl Iterator<Item = (&Snapshot, &Disk)> {
        self.snapshots.iter().flat_map(|snapshot| snapshot.disks.iter().map(move |disk| (&**snapshot, disk)))
    }

    /// Iterates over [`Instance::volumes`] and those of its snapshots.
    pub fn owned_volumes(&self) -> impl Iterator<Item = (&NodeName, &VolumeRef)> {
        self.volumes().chain(self.snapshot_disks().map(|(snapshot, disk)| (&snapshot.node, &disk.volume)))
    }
}

impl Cluster {
    /// Returns the node through which a disk of a snapshot is reached: for a shared pool, the primary if possible.
    pub fn node_of_snapshot<'a>(
        &'a self,
        instance: &'a Instance,
        snapshot: &'a Snapshot,
        disk: &Disk,
    ) -> &'a NodeName {
        if disk.is_local() {
            return &snapshot.node;
        }
        // Not every node has `shared_storage_dir`, so those that are known to have used the pool come first.
        let is_used = instance.disks.iter().any(|it| it.volume.pool == disk.volume.pool);
        let nodes = self.pools.get(&disk.volume.pool).into_iter().flat_map(|pool| self.nodes_of(pool));
        nodes
            .max_by_key(|node| (is_used && **node == instance.primary, **node == snapshot.node))
            .unwrap_or(&instance.primary)
    }
}
