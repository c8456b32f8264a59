//! Examples of clones.

use super::{cluster, devices, in_pool, in_sync, instance_add, instance_name, with_snapshot};
use crate::{
    disk_template::DiskTemplate,
    model::Cluster,
    ops::{CloneSource, InstanceAdd},
};

/// Returns clones on the source's node and on another, from an instance and from a snapshot, and with a larger disk.
pub fn clones() -> Vec<(Cluster, InstanceAdd)> {
    let clone = |cluster: Cluster, source: &str, template, secondary, disks: &[&str]| {
        let instance = instance_name(source);
        let snapshot =
            cluster.instances.get(&instance).and_then(|it| Some(it.snapshots.first()?.name.clone()));
        let clone_of = Some(CloneSource::new(instance, snapshot, false));
        (
            cluster,
            InstanceAdd { disks: devices(disks), os: None, clone_of, ..instance_add(template, secondary) },
        )
    };
    vec![
        clone(cluster(), "web1", DiskTemplate::File, None, &[]),
        clone(in_sync("mail1"), "mail1", DiskTemplate::Mirror, Some("node3"), &["0:size=4096"]),
        clone(with_snapshot(cluster(), "web1"), "web1", DiskTemplate::File, None, &[]),
        clone(
            with_snapshot(in_pool("ceph"), "web1"),
            "web1",
            DiskTemplate::File,
            None,
            &["0:size=4096,pool=ceph"],
        ),
    ]
}
