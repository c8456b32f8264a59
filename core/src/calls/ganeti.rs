//! Node calls that move an instance between Ganeti and Muster.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{names::InstanceName, node_access::FilePath, spec::GuestSpec, storage::VolumeRef};

/// Ganeti's record of an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GanetiRecord {
    pub uuid: Uuid,
    pub name: InstanceName,
    /// Changes with its nodes, disks and MAC addresses.
    pub digest: Uuid,
}

/// A volume that is, or becomes, a disk in both systems.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GanetiVolume {
    pub volume: VolumeRef,
    /// Ganeti's path of a file, to which the volume is a hard link.
    pub link: Option<FilePath>,
    /// The DRBD device that Ganeti puts on top of it.
    pub drbd_minor: Option<u32>,
}

/// A call about Ganeti. Those with a record go to Ganeti's master node, and run its commands.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "action")]
pub enum GanetiCall {
    /// Fails unless Ganeti responds and has this record. With `asks_hooks`, its hooks must also allow a shutdown.
    Verify { record: GanetiRecord, asks_hooks: bool },
    /// Shuts the instance down in Ganeti, and marks it offline.
    Retire { record: GanetiRecord, timeout_s: u64 },
    /// Marks it online in Ganeti.
    Restore { record: GanetiRecord, start: bool },
    /// Replaces its DRBD secondary, which has missed every write in Muster.
    Resync { record: GanetiRecord },
    /// Fails if it is clear, without touching them, that volumes cannot be taken.
    Probe { volumes: Vec<GanetiVolume> },
    /// Links or adopts volumes. With `in_use`, Ganeti's guest may have them open.
    Take { volumes: Vec<GanetiVolume>, in_use: bool },
    /// Undoes that, and keeps the data.
    Return { volumes: Vec<GanetiVolume> },
    /// Deletes a volume that only Ganeti has used.
    Discard { volume: VolumeRef },
    /// Removes Ganeti's link to a file.
    Unlink { path: FilePath },
    /// Migrates Ganeti's guest into a new process on the same node. Both are paused afterwards.
    Receive { guest: Box<GuestSpec> },
    /// Ends that process if it has never run, and resumes Ganeti's guest.
    Abort { instance: Uuid, name: InstanceName },
}

impl GanetiCall {
    pub(super) fn text(&self) -> String {
        match self {
            GanetiCall::Verify { record, .. } => format!("check {} in Ganeti", record.name),
            GanetiCall::Retire { record, .. } => format!("take {} offline in Ganeti", record.name),
            GanetiCall::Restore { record, start: true } => format!("start {} in Ganeti", record.name),
            GanetiCall::Restore { record, start: false } => format!("mark {} online in Ganeti", record.name),
            GanetiCall::Resync { record } => format!("replace the DRBD secondary of {}", record.name),
            GanetiCall::Probe { .. } => "check Ganeti's volumes".to_owned(),
            GanetiCall::Take { .. } => "adopt Ganeti's volumes".to_owned(),
            GanetiCall::Return { .. } => "return the volumes to Ganeti".to_owned(),
            GanetiCall::Discard { volume } => {
                format!("delete Ganeti's volume {}/{}", volume.pool, volume.id())
            }
            GanetiCall::Unlink { path } => format!("remove Ganeti's link {path}"),
            GanetiCall::Receive { guest } => format!("migrate {} from Ganeti", guest.name),
            GanetiCall::Abort { name, .. } => format!("resume {name} in Ganeti"),
        }
    }

    pub fn instance(&self) -> Option<Uuid> {
        match self {
            GanetiCall::Verify { record, .. }
            | GanetiCall::Retire { record, .. }
            | GanetiCall::Restore { record, .. }
            | GanetiCall::Resync { record } => Some(record.uuid),
            GanetiCall::Receive { guest } => Some(guest.uuid),
            GanetiCall::Abort { instance, .. } => Some(*instance),
            GanetiCall::Probe { .. }
            | GanetiCall::Take { .. }
            | GanetiCall::Return { .. }
            | GanetiCall::Discard { .. }
            | GanetiCall::Unlink { .. } => None,
        }
    }

    pub fn volumes(&self) -> Vec<VolumeRef> {
        match self {
            GanetiCall::Probe { volumes }
            | GanetiCall::Take { volumes, .. }
            | GanetiCall::Return { volumes } => volumes.iter().map(|it| it.volume.clone()).collect(),
            GanetiCall::Discard { volume } => vec![volume.clone()],
            GanetiCall::Receive { guest } => guest.disks.iter().map(|disk| disk.volume.clone()).collect(),
            GanetiCall::Verify { .. }
            | GanetiCall::Retire { .. }
            | GanetiCall::Restore { .. }
            | GanetiCall::Resync { .. }
            | GanetiCall::Abort { .. }
            | GanetiCall::Unlink { .. } => Vec::new(),
        }
    }
}
