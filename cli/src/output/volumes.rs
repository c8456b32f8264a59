//! Rows and fields of `gnt-node volumes`.

use std::collections::HashMap;

use muster_core::storage::PoolName;
use muster_proto::v1::{InstanceInfo, NodeInfo, PoolInfo};

use super::{
    fields::{Field, Value, field},
    nodes::report,
    pools::definition,
};

/// A volume on a node. The fields that describe its disk are empty if no instance uses it.
pub(crate) struct Volume {
    node: String,
    name: String,
    size_mib: Option<u64>,
    used_mib: Option<u64>,
    devices: Vec<String>,
    /// The LVM volume group, if it has one.
    vg: Option<String>,
    pool: String,
    instance: String,
    disk: String,
}

/// The fields of `gnt-node volumes` without `-o`, which are Ganeti's.
pub(crate) const DEFAULT: &[&str] = &["node", "phys", "vg", "name", "size", "instance"];

/// All fields of a volume.
pub(crate) const FIELDS: &[Field<Volume>] = &[
    field("node", "Node", |volume: &Volume| Value::text(&volume.node)).host_names(),
    field("phys", "PhysDev", |volume: &Volume| {
        if volume.devices.is_empty() { Value::Absent } else { Value::text(&volume.devices.join(",")) }
    }),
    field("vg", "VG", |volume: &Volume| Value::text(volume.vg.as_ref().unwrap_or(&volume.pool))),
    field("pool", "Pool", |volume: &Volume| Value::text(&volume.pool)),
    field("name", "Name", |volume: &Volume| Value::text(&volume.name)),
    field("size", "Size", |volume: &Volume| Value::optional(volume.size_mib, Value::Size)),
    field("used", "Used", |volume: &Volume| Value::optional(volume.used_mib, Value::Size)),
    field("instance", "Instance", |volume: &Volume| Value::text(&volume.instance)).host_names(),
    field("disk", "Disk", |volume: &Volume| Value::text(&volume.disk)),
];

/// The user of a volume.
#[derive(Clone, Default)]
struct Owner {
    pool: String,
    instance: String,
    /// The disk's name, or `@` and the snapshot's.
    disk: String,
}

/// Indexes the owners by the two names that nodes report for a volume: its UUID, and its ID in the pool.
fn owners(instances: &[InstanceInfo]) -> HashMap<&str, Owner> {
    let mut owners = HashMap::new();
    for instance in instances {
        let owner = |pool: &str, disk| Owner { pool: pool.to_owned(), instance: instance.name.clone(), disk };
        for disk in instance.disks.iter().chain(&instance.firmware_store).chain(&instance.tpm_store) {
            let names =
                disk.mirrors.iter().flat_map(|it| [&it.uuid, &it.volume]).chain([&disk.uuid, &disk.volume]);
            owners.extend(names.map(|name| (name.as_str(), owner(&disk.pool, disk.name.clone()))));
        }
        for snapshot in &instance.snapshots {
            for (pool, id) in snapshot.volumes.iter().filter_map(|volume| volume.split_once('/')) {
                owners.extend(
                    [id, id.trim_end_matches(".raw")]
                        .map(|name| (name, owner(pool, format!("@{}", snapshot.name)))),
                );
            }
        }
    }
    owners
}

/// Returns the volumes that the nodes report, and the names of the nodes without a current report.
pub(crate) fn rows(nodes: &[NodeInfo], instances: &[InstanceInfo]) -> (Vec<Volume>, Vec<String>) {
    let owners = owners(instances);
    let (mut volumes, mut unreported) = (Vec::new(), Vec::new());
    for node in nodes {
        let Some(state) = report(node) else {
            unreported.push(node.name.clone());
            continue;
        };
        volumes.extend(state.disks.iter().map(|file| {
            let Owner { pool, instance, disk } = owners.get(file.uuid.as_str()).cloned().unwrap_or_default();
            Volume {
                node: node.name.clone(),
                name: file.uuid.clone(),
                size_mib: Some(file.size_mib),
                used_mib: Some(file.used_bytes.div_ceil(1 << 20)),
                devices: Vec::new(),
                vg: None,
                pool,
                instance,
                disk,
            }
        }));
    }
    (volumes, unreported)
}

/// Adds the volumes that the nodes' states do not cover. A shared volume is listed with its instance's primary node.
pub(crate) fn add_pools(
    rows: &mut Vec<Volume>,
    pools: &[PoolInfo],
    nodes: &[NodeInfo],
    instances: &[InstanceInfo],
) {
    let in_use = owners(instances);
    let instances: HashMap<&str, &InstanceInfo> = instances.iter().map(|it| (it.name.as_str(), it)).collect();
    for (info, pool) in pools.iter().map(|info| (info, definition(info))) {
        for (report, volume) in
            info.reports.iter().flat_map(|report| report.volumes.iter().map(move |it| (report, it)))
        {
            let owner = instances.get(volume.instance());
            let node = owner.filter(|_| info.shared).map_or(&report.node, |instance| &instance.primary);
            // Two pools may be on the same storage, and neither must show the other's disks as unused.
            let is_listed_elsewhere =
                owner.is_none() && volume.marked && in_use.contains_key(volume.id.as_str());
            if is_listed_elsewhere
                || (pool.name == PoolName::FILE.as_str() && (volume.marked || owner.is_none()))
                || nodes.iter().all(|it| it.name != *node)
            {
                continue;
            }
            // An adopted name may exist on several nodes, so only the owner is searched.
            let disk = owner.and_then(|it| owners(std::slice::from_ref(*it)).remove(volume.id.as_str()));
            rows.push(Volume {
                node: node.clone(),
                name: volume.id.clone(),
                size_mib: volume.size_bytes.map(|bytes| bytes >> 20),
                used_mib: None,
                devices: volume.devices.clone(),
                vg: pool.params.get("vg").cloned(),
                pool: pool.name.clone(),
                instance: volume.instance().to_owned(),
                disk: disk.map(|it| it.disk).unwrap_or_default(),
            });
        }
    }
    rows.sort_by_cached_key(|row| nodes.iter().position(|node| node.name == row.node));
}
