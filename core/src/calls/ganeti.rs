//! Node calls that move an instance between Ganeti and Muster.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Description, GuestEffect};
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
    /// Returns the call's properties. The object is always an instance.
    pub fn describe(&self) -> Description<'_> {
        let of = |record: &GanetiRecord, text: String| Description::new(text).about(record.uuid);
        let on = |volumes: &[GanetiVolume], text: &str| {
            Description::new(text).using(volumes.iter().map(|it| &it.volume))
        };
        match self {
            GanetiCall::Verify { record, .. } => of(record, format!("check {} in Ganeti", record.name)),
            GanetiCall::Retire { record, .. } => {
                of(record, format!("take {} offline in Ganeti", record.name))
            }
            GanetiCall::Restore { record, start: true } => {
                of(record, format!("start {} in Ganeti", record.name))
            }
            GanetiCall::Restore { record, start: false } => {
                of(record, format!("mark {} online in Ganeti", record.name))
            }
            GanetiCall::Resync { record } => {
                of(record, format!("replace the DRBD secondary of {}", record.name))
            }
            GanetiCall::Probe { volumes } => on(volumes, "check Ganeti's volumes"),
            GanetiCall::Take { volumes, .. } => on(volumes, "adopt Ganeti's volumes"),
            GanetiCall::Return { volumes } => on(volumes, "return the volumes to Ganeti"),
            GanetiCall::Discard { volume } => {
                Description::new(format!("delete Ganeti's volume {}/{}", volume.pool, volume.id()))
                    .using([volume])
            }
            GanetiCall::Unlink { path } => Description::new(format!("remove Ganeti's link {path}")),
            GanetiCall::Receive { guest } => Description::new(format!("migrate {} from Ganeti", guest.name))
                .about_spec(guest)
                .affects(guest.uuid, GuestEffect::Start),
            GanetiCall::Abort { instance, name } => {
                Description::new(format!("resume {name} in Ganeti")).affects(*instance, GuestEffect::Change)
            }
        }
    }
}
