//! Rows and fields of `gnt-node volumes`.

use std::collections::{HashMap, HashSet};

use muster_core::storage::PoolName;
use muster_proto::v1::{DiskInfo, InstanceInfo, NodeInfo, PoolInfo};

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

/// Returns the volumes that the nodes report, and the names of the nodes without a current report.
pub(crate) fn rows(nodes: &[NodeInfo], instances: &[InstanceInfo]) -> (Vec<Volume>, Vec<String>) {
    let mut owners: HashMap<&str, (&InstanceInfo, &DiskInfo)> = HashMap::new();
    for instance in instances {
        for disk in instance.disks.iter().chain(&instance.firmware_store) {
            let names = disk.mirrors.iter().map(|mirror| &mirror.uuid).chain([&disk.uuid]);
            owners.extend(names.map(|name| (name.as_str(), (instance, disk))));
        }
    }
    let (mut volumes, mut unreported) = (Vec::new(), Vec::new());
    for node in nodes {
        let Some(state) = report(node) else {
            unreported.push(node.name.clone());
            continue;
        };
        volumes.extend(state.disks.iter().map(|file| {
            let owner = owners.get(file.uuid.as_str());
            Volume {
                node: node.name.clone(),
                name: file.uuid.clone(),
                size_mib: Some(file.size_mib),
                used_mib: Some(file.used_bytes.div_ceil(1 << 20)),
                devices: Vec::new(),
                vg: None,
                pool: owner.map(|(_, disk)| disk.pool.clone()).unwrap_or_default(),
                instance: owner.map(|(instance, _)| instance.name.clone()).unwrap_or_default(),
                disk: owner.map(|(_, disk)| disk.name.clone()).unwrap_or_default(),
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
    let disks = instances.iter().flat_map(|it| it.disks.iter().chain(&it.firmware_store));
    let in_use: HashSet<&String> =
        disks.flat_map(|disk| disk.mirrors.iter().map(|it| &it.volume).chain([&disk.volume])).collect();
    let instances: HashMap<&str, &InstanceInfo> = instances.iter().map(|it| (it.name.as_str(), it)).collect();
    for (info, pool) in pools.iter().map(|info| (info, definition(info))) {
        for (report, volume) in
            info.reports.iter().flat_map(|report| report.volumes.iter().map(move |it| (report, it)))
        {
            let owner = instances.get(volume.instance());
            let node = owner.filter(|_| info.shared).map_or(&report.node, |instance| &instance.primary);
            // Two pools may be on the same storage, and neither must show the other's disks as unused.
            let is_listed_elsewhere = owner.is_none() && volume.marked && in_use.contains(&volume.id);
            if is_listed_elsewhere
                || (pool.name == PoolName::FILE.as_str() && (volume.marked || owner.is_none()))
                || nodes.iter().all(|it| it.name != *node)
            {
                continue;
            }
            let mut disks =
                owner.into_iter().flat_map(|instance| instance.disks.iter().chain(&instance.firmware_store));
            let disk = disks.find(|disk| {
                disk.volume == volume.id || disk.mirrors.iter().any(|it| it.volume == volume.id)
            });
            rows.push(Volume {
                node: node.clone(),
                name: volume.id.clone(),
                size_mib: volume.size_bytes.map(|bytes| bytes >> 20),
                used_mib: None,
                devices: volume.devices.clone(),
                vg: pool.params.get("vg").cloned(),
                pool: pool.name.clone(),
                instance: volume.instance().to_owned(),
                disk: disk.map(|disk| disk.name.clone()).unwrap_or_default(),
            });
        }
    }
    rows.sort_by_cached_key(|row| nodes.iter().position(|node| node.name == row.node));
}
