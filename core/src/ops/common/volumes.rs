//! The rules and plan steps for volumes that operations share.

use std::{collections::BTreeSet, sync::Arc};

use uuid::Uuid;

use super::{lookup, plan_parts};
use crate::{
    calls::{Call, CopyEndpoint, NodeCall, VolumeCall},
    devices::{DeviceChange, DeviceName, DiskSettings, Slot},
    locks::{LockName, Locks},
    model::{Cluster, Disk, Instance},
    names::NodeName,
    ops::{CheckInput, Plan, Refusal},
    storage::{PoolName, VolumeId, VolumeInfo, VolumeRef, VolumeRequest},
};

/// The name of each store of firmware or TPM state, for the commands that act on one replica or volume.
pub(crate) const STORE_NAMES: [(Slot, &str); 2] = [(Slot::Firmware, "efivars"), (Slot::Tpm, "tpmstate")];

pub(crate) fn settings_of(changes: &[DeviceChange<DiskSettings>]) -> impl Iterator<Item = &DiskSettings> {
    changes.iter().filter_map(|change| change.parts().2)
}

/// Adds the locks that keep two jobs from adopting one volume.
pub(crate) fn lock<'a>(locks: Locks, disks: impl Iterator<Item = &'a DiskSettings>) -> Locks {
    disks
        .filter_map(|disk| disk.volume.adopt.as_ref())
        .fold(locks, |locks, id| locks.exclusive(LockName::Volume(id.as_str())))
}

/// Names a new or adopted volume for the disk at an index. The instance's template selects the pool if the request does not.
pub(crate) fn allocate(
    cluster: &Cluster,
    instance: &Instance,
    index: usize,
    request: &VolumeRequest,
    name: Uuid,
) -> Result<VolumeRef, Refusal> {
    let pool =
        cluster.pools.choose(request, instance.template, lookup::node(cluster, &instance.primary)?.group)?;
    let mut info = (!pool.name.is_built_in() || request.adopt.is_some()).then(|| VolumeInfo {
        kind: pool.kind,
        id: request.adopt.clone().unwrap_or_else(|| VolumeId::generate(pool.kind, cluster.uuid, name, index)),
        size_mib: instance.disks[index].size_mib,
        adopted: request.adopt.is_some(),
        origin: instance.name.clone(),
        serial: name,
        label: None,
        params: request.params.clone(),
    });
    if let Some(info) = &mut info {
        label_moved(cluster, instance, &instance.disks[index], info);
    }
    let volume = VolumeRef { pool: pool.name.clone(), name, info: info.map(Arc::new) };
    if volume.is_adopted() {
        check_unused(cluster, instance, &volume)?;
    }
    Ok(volume)
}

/// Labels the first volume of a disk with the disk's name, by which some providers address it.
pub(crate) fn set_label(info: &mut VolumeInfo, name: Option<&str>) {
    // `-s`, `--swap-size`, UEFI and a TPM give these names to the disks of every instance.
    if name.is_some_and(|name| {
        ["sda", "sdb"].contains(&name) || STORE_NAMES.iter().any(|(_, store)| *store == name)
    }) {
        // An adopted volume is not known by a made-up label.
        info.set_unique_label(name.filter(|_| !info.adopted));
    } else {
        info.label = name.map(str::to_owned);
    }
}

/// Labels the volume into which a disk moves. Two pools may be on the same storage, where the label of a volume that still
/// exists would address that one.
fn label_moved(cluster: &Cluster, instance: &Instance, disk: &Disk, new: &mut VolumeInfo) {
    let name = disk.name.as_ref().map(DeviceName::as_str).or(disk
        .volume
        .info
        .as_ref()
        .and_then(|it| it.label_stem()));
    let owned =
        cluster.instances.values().chain([instance]).flat_map(Instance::owned_volumes).map(|(_, it)| it);
    let removed = cluster.cleanups.values().filter_map(|cleanup| {
        if let Call::Node(_, NodeCall::DiskRemove { disk }) = &cleanup.call { Some(disk) } else { None }
    });
    let mut others = owned.chain(removed).filter_map(|it| it.info.as_deref());
    if name.is_some() && others.any(|it| it.kind == new.kind && it.label.as_deref() == name) {
        new.set_unique_label(name);
    } else {
        set_label(new, name);
    }
}

/// Refuses to adopt a volume that has a disk, or is about to be removed. Two pools of a kind may be on the same storage, so
/// only their selectors tell them apart.
pub(crate) fn check_unused(
    cluster: &Cluster,
    instance: &Instance,
    volume: &VolumeRef,
) -> Result<(), Refusal> {
    let id = volume.id();
    let place =
        |it: &VolumeRef| (it.kind().driver, cluster.pools.get(&it.pool).and_then(|pool| pool.selector()));
    let is_same = |(node, other): (&NodeName, &VolumeRef)| {
        other.id() == id
            && place(other) == place(volume)
            && (volume.is_shared() || other.is_shared() || *node == instance.primary)
    };
    if let Some(owner) =
        cluster.instances.values().chain([instance]).find(|it| it.owned_volumes().any(is_same))
    {
        return Err(Refusal::in_use(format!(
            "volume {id} already belongs to {}",
            owner.named_for(instance.project)
        )));
    }
    let removes = |call: &Call| matches!(call, Call::Node(node, NodeCall::DiskRemove { disk }) if is_same((node, disk)));
    if let Some(cleanup) = cluster.cleanups.values().find(|cleanup| removes(&cleanup.call)) {
        let fate = if cluster.is_in_trash(cleanup) {
            "is in the trash: see gnt-trash list"
        } else {
            "is about to be deleted"
        };
        return Err(Refusal::in_use(format!("volume {id} belonged to a removed disk, and {fate}")));
    }
    Ok(())
}

/// Gives new volumes to the disks that cannot stay where they are: the local ones of an instance that has a new primary
/// node, and those outside `pool`.
pub(crate) fn relocate(
    given: CheckInput<'_>,
    after: &mut Instance,
    pool: Option<&PoolName>,
) -> Result<(), Refusal> {
    for index in 0..after.disks.len() {
        let (disk, name) = (&after.disks[index], plan_parts::fresh_uuid(given, plan_parts::FILES + index));
        after.disks[index].volume = match pool.filter(|pool| **pool != disk.volume.pool) {
            Some(pool) => {
                allocate(given.cluster, after, index, &VolumeRequest::in_pool(Some(pool.clone())), name)?
            }
            None if disk.is_local() => disk.volume.sibling(given.cluster.uuid, name, index),
            None => continue,
        };
    }
    after.derive_template();
    Ok(())
}

/// Pairs the disks that get a new volume with what they become.
pub(crate) fn moved<'a>(before: &'a Instance, after: &'a Instance) -> Vec<(&'a Disk, &'a Disk)> {
    let pairs =
        before.disks.iter().filter_map(|old| Some((old, after.disks.iter().find(|new| new.id == old.id)?)));
    pairs.filter(|(old, new)| !old.has_volume(new.volume.name)).collect()
}

pub(crate) fn call(node: &NodeName, call: VolumeCall) -> Call {
    Call::Node(node.clone(), NodeCall::Volume(call))
}

pub(crate) fn create(node: &NodeName, volume: &VolumeRef, size_mib: u64) -> Call {
    let VolumeRef { pool, name, info } = volume.clone();
    Call::Node(node.clone(), NodeCall::DiskCreate { disk: name, size_mib, pool, info })
}

pub(crate) fn remove(node: &NodeName, volume: &VolumeRef) -> Call {
    Call::Node(node.clone(), NodeCall::DiskRemove { disk: volume.clone() })
}

pub(crate) fn image(volume: &VolumeRef) -> CopyEndpoint {
    CopyEndpoint::Disk { disk: volume.clone() }
}

/// Checks that an added pool takes new volumes on a node, unless the plan does so already.
pub(crate) fn plan_check_pool(plan: Plan, node: &NodeName, pool: &PoolName) -> Plan {
    let check = call(node, VolumeCall::CheckPool { pool: pool.clone() });
    if pool.is_built_in() || plan.steps.iter().any(|step| step.call == check) {
        plan
    } else {
        plan.harmless(check)
    }
}

/// Creates a volume, with its removal as the undo. An adopted volume is only marked, and no undo removes it.
pub(crate) fn plan_create(plan: Plan, node: &NodeName, volume: &VolumeRef, size_mib: u64) -> Plan {
    if volume.is_adopted() {
        let volumes = vec![volume.clone()];
        return plan.step(
            call(node, VolumeCall::Adopt { volumes: volumes.clone() }),
            call(node, VolumeCall::Disown { volumes }),
        );
    }
    plan_check_pool(plan, node, &volume.pool).step(create(node, volume, size_mib), remove(node, volume))
}

/// Creates the volume of a new disk and those of its replicas.
pub(crate) fn plan_disk(plan: Plan, instance: &Instance, disk: &Disk) -> Plan {
    disk.volumes(&instance.primary)
        .fold(plan, |plan, (node, volume)| plan_create(plan, node, volume, disk.size_mib))
}

/// Lists the shared volumes that an instance keeps when it changes its primary.
pub(crate) fn kept(before: &Instance, after: &Instance) -> Vec<VolumeRef> {
    let old = BTreeSet::from_iter(before.shared_volumes().map(|volume| volume.name));
    after.shared_volumes().filter(|volume| old.contains(&volume.name)).cloned().collect()
}

/// Has the running guest's node give up its exclusive access to those volumes, as for a migration. An ExtStorage provider
/// that locks them would not let [`plan_sees`] attach them on the new primary.
pub(crate) fn plan_share(plan: Plan, before: &Instance, after: &Instance) -> Plan {
    // A pool with a listing is asked without attaching anything.
    let volumes = Vec::from_iter(kept(before, after).into_iter().filter(|volume| !volume.kind().lists));
    if !before.up || volumes.is_empty() {
        return plan;
    }
    let share = call(&before.primary, VolumeCall::Share { volumes: volumes.clone() });
    plan.step(share, call(&before.primary, VolumeCall::Unshare { volumes }))
}

/// Checks that the new primary sees those volumes, so that no guest is stopped in vain.
pub(crate) fn plan_sees(plan: Plan, before: &Instance, after: &Instance) -> Plan {
    let present = |disk| Call::Node(after.primary.clone(), NodeCall::DiskPresent { disk, expected: None });
    kept(before, after).into_iter().map(present).fold(plan, Plan::harmless)
}

/// Detaches disks that were activated for the host. The node refuses while they are mounted.
pub(crate) fn plan_deactivate(plan: Plan, cluster: &Cluster, instance: &Instance) -> Plan {
    if !instance.disks_active || lookup::node_online(cluster, &instance.primary).is_err() {
        return plan;
    }
    plan.harmless(call(&instance.primary, VolumeCall::Deactivate { volumes: of_data_disks(instance) }))
}

pub(crate) fn of_data_disks(instance: &Instance) -> Vec<VolumeRef> {
    instance.data_disks().iter().map(|disk| disk.volume.clone()).collect()
}
