//! Node calls that adopt, attach, fence, move, trim and test volumes.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{Description, GuestEffect};
use crate::{
    names::{InstanceName, NodeName},
    spec::GuestSpec,
    storage::{PoolName, VolumeRef},
};

/// Returns the key of a disk's path in the result of an activation.
pub fn disk_path_key(index: usize) -> String {
    format!("disk/{index}")
}

/// The move of a running guest's disks to other volumes on its node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskMove {
    pub instance: Uuid,
    /// Each old volume with the new one.
    pub volumes: Vec<(Uuid, VolumeRef)>,
}

impl DiskMove {
    fn describe(&self, text: String, effect: GuestEffect) -> Description<'_> {
        let new = self.volumes.iter().map(|(_, new)| new);
        Description::new(text).about_volumes(new).affects(self.instance, effect)
    }

    /// Records the completed move in the specification of the guest.
    pub fn apply(&self, guest: &mut GuestSpec) {
        for (old, new) in &self.volumes {
            guest
                .disks
                .iter_mut()
                .filter(|disk| disk.volume.name == *old)
                .for_each(|disk| disk.volume = new.clone());
        }
    }
}

/// A call about volumes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case", tag = "action")]
pub enum VolumeCall {
    /// Fails unless the pool responds and takes new volumes, so that a job which cannot use it has nothing to undo.
    CheckPool { pool: PoolName },
    /// Marks existing volumes as the cluster's. Their content is not touched.
    Adopt { volumes: Vec<VolumeRef> },
    /// Removes those marks.
    Disown { volumes: Vec<VolumeRef> },
    /// Attaches volumes for use on the host, until they are deactivated. The result has the paths.
    Activate { volumes: Vec<VolumeRef> },
    /// Reports in the same way where a running guest has its volumes.
    Locate { volumes: Vec<VolumeRef> },
    /// Detaches volumes that no guest uses.
    Deactivate { volumes: Vec<VolumeRef> },
    /// Lets a second node open volumes, for a migration.
    Share { volumes: Vec<VolumeRef> },
    /// Makes this node their only user again.
    Unshare { volumes: Vec<VolumeRef> },
    /// Has the storage reject all further writes by a lost node's guest.
    Fence { node: NodeName, volumes: Vec<VolumeRef> },
    /// Copies the disks. The guest then stays paused, with identical old and new volumes, until one of the next two calls.
    MoveStart(DiskMove),
    /// Resumes the guest on the new volumes. Does nothing if it has no such move.
    MoveCommit(DiskMove),
    /// Resumes the guest on the old volumes. Does nothing if it has no such move.
    MoveAbort(DiskMove),
    /// Has the guest agent trim all file systems, or only checks that it answers.
    Trim { instance: Uuid, name: InstanceName, check_only: bool },
    /// Fails unless a volume has exactly the content that these rounds of a burn-in leave on an empty disk.
    VerifyPattern { instance: Uuid, volume: VolumeRef, size_mib: u64, rounds_mib: Vec<u64> },
    /// Writes the last of these rounds through a running guest's QEMU. The result has [`super::FLUSH_KEY`].
    WritePattern { instance: Uuid, disk: Uuid, rounds_mib: Vec<u64> },
}

impl VolumeCall {
    pub(super) fn describe(&self) -> Description<'_> {
        let ids = |volumes: &[VolumeRef]| {
            Vec::from_iter(volumes.iter().map(|it| format!("{}/{}", it.pool, it.id()))).join(", ")
        };
        let on = |volumes: &[VolumeRef], text: &str| Description::new(text).about_volumes(volumes);
        match self {
            VolumeCall::CheckPool { pool } => {
                Description { pool: Some(pool), ..Description::new(format!("check storage pool {pool}")) }
            }
            VolumeCall::Adopt { volumes } => on(volumes, &format!("adopt volume {}", ids(volumes))),
            VolumeCall::Disown { volumes } => on(volumes, &format!("release volume {}", ids(volumes))),
            VolumeCall::Activate { volumes } => on(volumes, "activate the disks"),
            VolumeCall::Locate { volumes } => on(volumes, "locate the disks"),
            VolumeCall::Deactivate { volumes } => on(volumes, "deactivate the disks"),
            VolumeCall::Share { volumes } => on(volumes, "open the disks for shared access"),
            VolumeCall::Unshare { volumes } => on(volumes, "open the disks for exclusive access"),
            VolumeCall::Fence { node, volumes } => {
                on(volumes, &format!("blocklist the storage clients of {node}"))
            }
            VolumeCall::MoveStart(it) => it
                .describe(
                    format!("copy the disks of {} to their new volumes", it.instance),
                    GuestEffect::Copy,
                )
                .copying(true),
            VolumeCall::MoveCommit(it) => {
                it.describe(format!("resume {} with its new volumes", it.instance), GuestEffect::Change)
            }
            VolumeCall::Trim { instance, name, check_only: true } => {
                Description::new(format!("check the guest agent of {name}")).about(*instance)
            }
            VolumeCall::Trim { instance, name, check_only: false } => {
                Description::new(format!("trim the file systems of {name}"))
                    .affects(*instance, GuestEffect::Copy)
                    .copying(true)
            }
            VolumeCall::VerifyPattern { volume, .. } => {
                on(std::slice::from_ref(volume), "verify the disk's contents").copying(true)
            }
            VolumeCall::WritePattern { instance, .. } => {
                Description::new("write a test pattern").affects(*instance, GuestEffect::Copy).copying(true)
            }
            VolumeCall::MoveAbort(it) => {
                it.describe(format!("cancel the disk move of {}", it.instance), GuestEffect::Change)
            }
        }
    }
}
