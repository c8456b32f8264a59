//! The rule that a plan checks what it keeps before it destroys anything.
//!
//! A *copy* of a disk is its volume on the primary node, or a replica. The *survivor* is the copy from which the data will
//! come once a plan has given up another.
//!
//! The configuration may list a volume that is gone, as after a reinstallation of its host. So the checks are derived from
//! every plan: if it deletes or overwrites a copy of a disk, or switches to another, it first has a node confirm the copy
//! that the data will come from. A deletion that outlives its job repeats the check before each try.

use uuid::Uuid;

use super::lookup;
use crate::{
    calls::{Call, Cleanup, CopyEndpoint, MasterCall, MirrorCall, NodeCall, Sync, VolumeCall},
    devices::Device,
    model::{Cluster, Disk, Instance},
    names::NodeName,
    ops::{Plan, Refusal, Step, StepKind},
    storage::{ExpectedDisk, VolumeRef, VolumeUse},
};

/// Returns the call by which a node confirms that a volume holds a disk.
pub(crate) fn confirm(
    instance: &Instance,
    disk: &Disk,
    (node, volume): (&NodeName, &VolumeRef),
    relabel: Option<VolumeUse>,
) -> Call {
    let (size_mib, generation) = (disk.size_mib, instance.generation);
    let expected = ExpectedDisk { instance: instance.uuid, disk: disk.id, size_mib, generation, relabel };
    Call::Node(node.clone(), NodeCall::DiskPresent { disk: volume.clone(), expected: Some(expected) })
}

/// Adds the confirmations to a plan that works on an existing instance.
///
/// # Errors
/// If the copy to keep is on an offline node.
pub(crate) fn add_checks(plan: &mut Plan, cluster: &Cluster, before: &Instance) -> Result<(), Refusal> {
    let claim = plan.claim().filter(|it| it.uuid == before.uuid).cloned();
    let after = claim.as_ref().unwrap_or(before);
    let mut checks = Vec::new();
    for (index, old) in before.disks.iter().enumerate() {
        let Some(new) = after.disks.iter().find(|it| it.id == old.id) else { continue };
        if let Some((node, volume)) = survivor(plan, before, old, new) {
            lookup::node_online(cluster, node).map_err(|why| {
                why.reworded(format!(
                    "the copy of disk {} that would remain cannot be checked, because {why}; bring that node back, or \
                     fail the instance over first",
                    old.label(index)
                ))
            })?;
            checks.push(Step { call: confirm(after, old, (node, volume), None), kind: StepKind::Harmless });
        }
        label_new_volumes(plan, after, old, new);
    }
    plan.steps.splice(0..0, checks);
    Ok(())
}

/// Returns the disk of which a plan's cleanup deletes a copy.
pub(crate) fn disk_losing_copy(cluster: &Cluster, plan: &Plan, cleanup: &Call) -> Option<Uuid> {
    let before = cluster.instances.get(&plan.claim()?.name)?;
    for disk in &before.disks {
        if disk.volumes(&before.primary).any(|(_, volume)| cleanup.deletes(volume.name)) {
            return Some(disk.id);
        }
    }
    None
}

/// Returns the confirmation that must precede the retry of a cleanup. A disk that was removed since needs none.
///
/// # Errors
/// If the copy to keep is on an offline node.
pub(crate) fn recheck(cluster: &Cluster, cleanup: &Cleanup) -> Result<Option<Call>, Refusal> {
    let Some(id) = cleanup.copy_of else { return Ok(None) };
    for instance in cluster.instances.values() {
        if let Some(disk) = instance.disks.iter().find(|disk| disk.id == id) {
            lookup::node_online(cluster, &instance.primary)?;
            return Ok(Some(confirm(instance, disk, (&instance.primary, &disk.volume), None)));
        }
    }
    Ok(None)
}

/// Returns the survivor of a disk and its node. `None` if the plan stakes the data on no existing copy.
fn survivor<'a>(
    plan: &Plan,
    before: &'a Instance,
    old: &'a Disk,
    new: &Disk,
) -> Option<(&'a NodeName, &'a VolumeRef)> {
    let primary_copy = (&before.primary, &old.volume);
    let is_destroyed = |volume: &VolumeRef| calls(plan).any(|call| destroys(call, volume));

    let keeps_volume = new.volume.name == old.volume.name;
    if keeps_volume {
        // A removal of the instance keeps nothing.
        if is_destroyed(&old.volume) {
            return None;
        }
        let loses_replica = old.mirrors.iter().any(|replica| is_destroyed(&replica.volume));
        return if loses_replica { Some(primary_copy) } else { None };
    }
    // A live move ends the mirrors before it reads the disk.
    if !old.mirrors.is_empty() && calls(plan).any(is_live_move) {
        return Some(primary_copy);
    }
    for (node, volume) in old.volumes(&before.primary) {
        let is_promoted = *volume == new.volume;
        let is_copied = calls(plan).any(|call| is_copy(call, volume, &new.volume));
        if is_promoted || is_copied {
            return Some((node, volume));
        }
    }
    // Any other new volume is filled by the guest, from a snapshot, or not at all.
    None
}

/// Iterates over the steps and cleanups of a plan.
fn calls(plan: &Plan) -> impl Iterator<Item = &Call> {
    let steps = plan.steps.iter().map(|step| &step.call);
    steps.chain(plan.cleanups.iter().map(|(call, _)| call))
}

fn is_live_move(call: &Call) -> bool {
    matches!(call, Call::Node(_, NodeCall::Volume(VolumeCall::MoveStart(_))))
}

/// Whether a call deletes or overwrites a volume.
fn destroys(call: &Call, volume: &VolumeRef) -> bool {
    if let Call::Node(_, NodeCall::DiskRemove { disk }) = call {
        return disk.name == volume.name;
    }
    if let Call::Master(MasterCall::CopyImage { to: CopyEndpoint::Disk { disk }, .. }) = call {
        return disk.name == volume.name;
    }
    // A full sync overwrites the replica from its first byte.
    if let Call::Node(_, NodeCall::Mirror(MirrorCall::Start { mirrors, sync: Sync::Full, .. })) = call {
        return mirrors.iter().any(|link| link.copy == volume.name);
    }
    false
}

fn is_copy(call: &Call, from: &VolumeRef, to: &VolumeRef) -> bool {
    let Call::Master(MasterCall::CopyImage { from: CopyEndpoint::Disk { disk }, .. }) = call else {
        return false;
    };
    disk == from && destroys(call, to)
}

/// Has the nodes record whose disk the new volumes hold, so that they are found if this commit is lost.
fn label_new_volumes(plan: &mut Plan, after: &Instance, old: &Disk, new: &Disk) {
    let step =
        |copy, last_use| Step { call: confirm(after, new, copy, Some(last_use)), kind: StepKind::Harmless };
    for replica in &new.mirrors {
        if old.has_volume(replica.volume.name) {
            continue;
        }
        let creation = plan.steps.iter().position(|it| it.call.file() == Some(replica.volume.name));
        if let Some(creation) = creation {
            let label = step((&replica.node, &replica.volume), VolumeUse::Replica { generation: 0 });
            plan.steps.insert(creation + 1, label);
        }
    }
    // Only once it is filled. The node labels a guest's disks itself, without a further call during its pause.
    if !old.has_volume(new.volume.name) && !after.up {
        let end = (0..plan.steps.len()).find(|index| plan.is_past_final(*index)).unwrap_or(plan.steps.len());
        plan.steps.insert(
            end,
            step((&after.primary, &new.volume), VolumeUse::Primary { generation: after.generation }),
        );
    }
}
