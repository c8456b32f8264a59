//! Checks and updates volume labels around every node call. A label is durable before the first write that it describes.

use std::error::Error;

use muster_core::{
    calls::{GanetiCall, MirrorCall, NodeCall, Output, VolumeCall},
    spec::{DiskSpec, GuestSpec},
    storage::{ExpectedDisk, VolumeLabel, VolumeOwner, VolumeRef, VolumeUse},
};
use muster_host::error_chain;
use uuid::Uuid;

use crate::node::Node;

type Done = Result<(), Box<dyn Error>>;

/// The labels of a node, as one job changes them.
struct JobLabels<'a> {
    on: &'a Node,
    job: &'a str,
}

/// Runs a call unless a label forbids it.
pub(crate) fn with_labels(
    call: &NodeCall,
    call_id: &str,
    on: &Node,
    run: impl FnOnce() -> Result<Output, String>,
) -> Result<Output, String> {
    // This part has the job's UUID. Its number alone is used again after a restore.
    let labels = JobLabels { on, job: call_id.split('/').next().unwrap_or(call_id) };
    labels.before(call).map_err(|error| error_chain(&*error))?;
    let output = run()?;
    labels.after(call).map_err(|error| error_chain(&*error))?;
    Ok(output)
}

#[expect(clippy::wildcard_enum_match_arm, reason = "most calls do not change the use of a volume")]
impl JobLabels<'_> {
    fn before(&self, call: &NodeCall) -> Done {
        match call {
            NodeCall::GuestStart { guest, paused: false, .. }
            | NodeCall::OsCreate { guest, .. }
            | NodeCall::OsRename { guest, .. } => self.promote(guest, guest.generation),
            NodeCall::GuestResume { instance, .. } => self.promote_open(*instance),
            NodeCall::Volume(VolumeCall::Activate { volumes }) => {
                let mut local = volumes.iter().filter(|it| !it.is_shared());
                local.try_for_each(|it| self.change(it.name, |label| label.last_use = VolumeUse::Host))
            }
            NodeCall::Mirror(MirrorCall::Serve { copies, generation: Some(generation), .. }) => {
                copies.iter().try_for_each(|(copy, _)| {
                    let checked = self.on.labels.get(*copy).check_overwrite(*generation);
                    Ok(checked.map_err(|why| format!("refusing to overwrite {copy}: {why}"))?)
                })
            }
            _ => Ok(()),
        }
    }

    fn after(&self, call: &NodeCall) -> Done {
        match call {
            NodeCall::DiskCreate { disk, .. } => {
                self.change(*disk, |label| label.last_use = VolumeUse::Replica { generation: 0 })
            }
            // The peer learns the ports from the answer, so it has written nothing yet.
            NodeCall::Mirror(MirrorCall::Serve { copies, generation, .. }) => {
                let replica = VolumeUse::Replica { generation: generation.unwrap_or(0) };
                copies.iter().try_for_each(|(copy, _)| self.change(*copy, |label| label.last_use = replica))
            }
            NodeCall::DiskPresent { disk, expected: Some(expected) } => self.confirm(disk, expected),
            NodeCall::DiskResize { disk, size_mib } => {
                self.change(disk.name, |label| label.size_mib = *size_mib)
            }
            NodeCall::DiskOpen { instance, .. } => self.promote_open(*instance),
            NodeCall::Volume(VolumeCall::MoveCommit(moved)) => self.promote_open(moved.instance),
            NodeCall::GuestStop { .. } => Ok(self.on.labels.revert(self.job)?),
            NodeCall::DiskRemove { .. }
            | NodeCall::Volume(VolumeCall::Disown { .. })
            | NodeCall::Ganeti(GanetiCall::Return { .. }) => {
                Ok(call.volumes().iter().try_for_each(|it| self.on.labels.remove(it.name))?)
            }
            _ => Ok(()),
        }
    }

    fn change(&self, volume: Uuid, change: impl FnOnce(&mut VolumeLabel)) -> Done {
        Ok(self.on.labels.change(volume, self.job, change)?)
    }

    fn confirm(&self, volume: &VolumeRef, expected: &ExpectedDisk) -> Done {
        self.on.labels.get(volume.name).check_is(expected)?;
        let ExpectedDisk { instance, disk, size_mib, relabel: Some(last_use), .. } = *expected else {
            return Ok(());
        };
        let owner = Some(VolumeOwner { instance, disk, volume: volume.clone() });
        self.change(volume.name, |label| *label = VolumeLabel { owner, size_mib, last_use })
    }

    fn promote(&self, guest: &GuestSpec, generation: u64) -> Done {
        // A shared volume has a label only on the node that created it, not on each that its guest visits.
        let is_meant = |it: &&DiskSpec| {
            !it.volume.is_shared() || self.on.labels.get(it.volume.name).last_use != VolumeUse::Unknown
        };
        guest.disks.iter().filter(is_meant).try_for_each(|disk| {
            self.change(disk.volume.name, |label| {
                label.owner =
                    Some(VolumeOwner { instance: guest.uuid, disk: disk.id, volume: disk.volume.clone() });
                label.size_mib = label.size_mib.max(disk.size_mib);
                label.last_use = VolumeUse::Primary { generation };
            })
        })
    }

    /// Promotes volumes that a guest of this node has open.
    fn promote_open(&self, instance: Uuid) -> Done {
        let guest =
            self.on.hypervisors.states().0.into_iter().find(|it| it.instance == instance && it.is_up());
        let found = guest.and_then(|it| Some((it.spec?, it.generation)));
        found.map_or(Ok(()), |(spec, generation)| self.promote(&spec, generation))
    }
}
