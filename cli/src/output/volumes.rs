//! Rows and fields of `gnt-node volumes`.

use std::collections::HashMap;

use muster_proto::v1::{DiskInfo, InstanceInfo, NodeInfo};

use super::{
    fields::{Field, Value, field},
    nodes::report,
};

/// A volume on a node. The fields that describe its disk are empty if no instance uses it.
pub(crate) struct Volume {
    node: String,
    name: String,
    size_mib: u64,
    used_mib: u64,
    pool: String,
    instance: String,
    disk: String,
}

/// The fields of `gnt-node volumes` without `-o`, which are Ganeti's.
pub(crate) const DEFAULT: &[&str] = &["node", "phys", "vg", "name", "size", "instance"];

/// All fields of a volume.
pub(crate) const FIELDS: &[Field<Volume>] = &[
    field("node", "Node", |volume: &Volume| Value::text(&volume.node)).host_names(),
    // Files have no physical volume.
    field("phys", "PhysDev", |_: &Volume| Value::Absent),
    field("vg", "VG", |volume: &Volume| Value::text(&volume.pool)),
    field("name", "Name", |volume: &Volume| Value::text(&volume.name)),
    field("size", "Size", |volume: &Volume| Value::Size(volume.size_mib)),
    field("used", "Used", |volume: &Volume| Value::Size(volume.used_mib)),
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
                size_mib: file.size_mib,
                used_mib: file.used_bytes.div_ceil(1 << 20),
                pool: owner.map(|(_, disk)| disk.pool.clone()).unwrap_or_default(),
                instance: owner.map(|(instance, _)| instance.name.clone()).unwrap_or_default(),
                disk: owner.map(|(_, disk)| disk.name.clone()).unwrap_or_default(),
            }
        }));
    }
    (volumes, unreported)
}
