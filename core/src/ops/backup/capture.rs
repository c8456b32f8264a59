//! The plan steps that read the disks of an instance as they were at one moment, whether or not its guest runs.

use std::collections::BTreeMap;

use uuid::Uuid;

use crate::{
    calls::{BackupCall, BackupImage, CopyEndpoint},
    model::{Cluster, Disk, Instance, backup::sort_by_age},
    ops::{Plan, common::plan_parts},
};

/// Lists the newest generation of an instance on each node.
fn newest(cluster: &Cluster, instance: &Instance) -> Vec<Uuid> {
    let mut all = Vec::from_iter(
        cluster.exports.values().filter(|it| it.belongs_to(instance) && it.generation.is_some()),
    );
    sort_by_age(&mut all);
    BTreeMap::from_iter(all.into_iter().map(|export| (&export.node, export.uuid))).into_values().collect()
}

/// Adds the steps of `read` between the start and the end of a capture. `saved` is the UUID of what they create, and `since`
/// the generation on which that builds.
pub(crate) fn plan(
    plan: Plan,
    cluster: &Cluster,
    instance: &Instance,
    (saved, since): (Uuid, Option<Uuid>),
    read: impl FnOnce(Plan) -> Plan,
) -> Plan {
    let capture = BackupCall::Capture {
        instance: instance.uuid,
        export: saved,
        volumes: instance.disks.iter().map(|disk| disk.volume.name).collect(),
        since,
        tracked: newest(cluster, instance),
    };
    let release = plan_parts::backup(&instance.primary, BackupCall::Release { instance: instance.uuid });
    read(plan.step(plan_parts::backup(&instance.primary, capture), release.clone())).harmless(release)
}

/// Names the data of a captured disk. See [`BackupImage`] for `parent_mib`.
pub(crate) fn image(instance: &Instance, disk: &Disk, parent_mib: Option<u64>) -> CopyEndpoint {
    let (instance, size_mib) = (instance.uuid, disk.size_mib);
    CopyEndpoint::Backup(BackupImage::Changes { instance, disk: disk.volume.clone(), size_mib, parent_mib })
}
