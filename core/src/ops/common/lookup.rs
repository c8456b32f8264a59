//! Lookups of nodes, instances, devices and groups by name. Each refuses an object that is unknown or unfit for the purpose.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::{
    devices::{Device, DeviceRef},
    groups::{AllocPolicy, Group},
    model::{Cluster, Instance, Node, backup::BackupSchedule},
    names::{GroupName, InstanceName, NodeName, OsName, ScheduleName},
    ops::Refusal,
    os_image::OsImage,
};

/// A node by its name, or a refusal with the nearest known name.
pub(crate) fn node<'a>(cluster: &'a Cluster, name: &NodeName) -> Result<&'a Node, Refusal> {
    let known = || cluster.nodes.keys().map(NodeName::as_str);
    cluster.nodes.get(name).ok_or_else(|| Refusal::unknown("node", name.as_str(), known()))
}

/// A node that can be asked: known and not offline.
pub(crate) fn node_online<'a>(cluster: &'a Cluster, name: &NodeName) -> Result<&'a Node, Refusal> {
    let found = node(cluster, name)?;
    if found.offline {
        return Err(Refusal::node_unavailable(format!("node {name} is marked offline")).about("node", name));
    }
    Ok(found)
}

/// Returns the time at which a node was declared lost, and refuses one that is not.
pub(crate) fn lost_since_ms(cluster: &Cluster, name: &NodeName) -> Result<u64, Refusal> {
    node(cluster, name)?
        .lost_since_ms()
        .ok_or_else(|| Refusal::wrong_state(format!("node {name} is not marked lost")))
}

/// A node that can hold disks, guests and exports: online, and not one that runs hooks only.
pub(crate) fn node_with_disks<'a>(cluster: &'a Cluster, name: &NodeName) -> Result<&'a Node, Refusal> {
    let found = node_online(cluster, name)?;
    if found.hooks_only {
        return Err(Refusal::node_unavailable(format!(
            "node {name} runs hooks only and cannot hold instances, disks or exports"
        ))
        .about("node", name));
    }
    Ok(found)
}

/// A node that may get instances which have a place there already: online, and not drained.
pub(crate) fn node_not_drained<'a>(cluster: &'a Cluster, name: &NodeName) -> Result<&'a Node, Refusal> {
    let found = node_with_disks(cluster, name)?;
    if found.drained {
        return Err(Refusal::node_unavailable(format!(
            "node {name} is drained and accepts no new instances"
        ))
        .about("node", name));
    }
    Ok(found)
}

/// A node that may get new instances: online, not drained, and its group not unallocable.
pub(crate) fn node_for_instances<'a>(cluster: &'a Cluster, name: &NodeName) -> Result<&'a Node, Refusal> {
    let found = node_not_drained(cluster, name)?;
    allocatable(cluster, found)?;
    Ok(found)
}

/// An instance by its name, or a refusal with the nearest known name.
pub(crate) fn instance<'a>(cluster: &'a Cluster, name: &InstanceName) -> Result<&'a Instance, Refusal> {
    let known = || cluster.instances.keys().map(InstanceName::as_str);
    cluster.instances.get(name).ok_or_else(|| Refusal::unknown("instance", name.as_str(), known()))
}

/// Returns the index of a disk or a NIC among the `devices` of an instance.
pub(crate) fn device<D: Device>(
    instance: &InstanceName,
    devices: &[D],
    wanted: &DeviceRef,
) -> Result<usize, Refusal> {
    wanted.find(devices).ok_or_else(|| {
        let labels: Vec<String> = devices.iter().enumerate().map(|(index, it)| it.label(index)).collect();
        let known = if labels.is_empty() { "none".to_owned() } else { labels.join(", ") };
        Refusal::not_found(format!("instance {instance} has no {} {wanted}; it has {known}", D::KIND))
            .about(D::KIND, wanted)
    })
}

/// Returns the index of a disk or of a store. `-1` is the last data disk.
pub(crate) fn volume(instance: &Instance, wanted: &DeviceRef) -> Result<usize, Refusal> {
    let disks = if *wanted == DeviceRef::Last { instance.data_disks() } else { &instance.disks };
    device(&instance.name, disks, wanted)
}

/// Returns an uploaded image by its name.
pub(crate) fn image<'a>(cluster: &'a Cluster, name: &OsName) -> Result<&'a OsImage, Refusal> {
    let known = || cluster.images.keys().map(OsName::as_str);
    cluster.images.get(name).ok_or_else(|| Refusal::unknown("image", name.as_str(), known()))
}

/// A group by its name, or a refusal with the nearest known name.
pub(crate) fn group<'a>(cluster: &'a Cluster, name: &GroupName) -> Result<&'a Group, Refusal> {
    let known = || cluster.groups.values().map(|group| group.name.as_str());
    cluster.group_named(name).ok_or_else(|| Refusal::unknown("group", name.as_str(), known()))
}

pub(crate) fn group_uuids(cluster: &Cluster, names: &[GroupName]) -> Result<BTreeSet<Uuid>, Refusal> {
    names.iter().map(|name| Ok(group(cluster, name)?.uuid)).collect()
}

/// Refuses a name that a group has.
pub(crate) fn group_name_free(cluster: &Cluster, name: &GroupName) -> Result<(), Refusal> {
    match cluster.group_named(name) {
        Some(_) => Err(Refusal::already_exists(format!("group {name} already exists")).about("group", name)),
        None => Ok(()),
    }
}

/// Refuses a node whose group gets no new instances.
pub(crate) fn allocatable(cluster: &Cluster, node: &Node) -> Result<(), Refusal> {
    match cluster.groups.get(&node.group) {
        Some(Group { name, alloc_policy: AllocPolicy::Unallocable, .. }) => {
            Err(Refusal::node_unavailable(format!(
                "node {} is in group {name}, which is unallocable and accepts no new instances",
                node.name
            ))
            .about("node", &node.name))
        }
        Some(Group { alloc_policy: AllocPolicy::Preferred | AllocPolicy::LastResort, .. }) | None => Ok(()),
    }
}

/// Names of nodes, with commas.
pub(crate) fn node_names<'a>(nodes: impl Iterator<Item = &'a NodeName>) -> String {
    nodes.map(NodeName::as_str).collect::<Vec<_>>().join(", ")
}

pub(crate) fn schedule<'a>(cluster: &'a Cluster, name: &ScheduleName) -> Result<&'a BackupSchedule, Refusal> {
    let known = || cluster.backup_schedules.keys().map(ScheduleName::as_str);
    cluster
        .backup_schedules
        .get(name)
        .ok_or_else(|| Refusal::unknown("backup schedule", name.as_str(), known()))
}
