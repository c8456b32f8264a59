//! Example clusters with snapshots, backup generations and a schedule.

use std::sync::Arc;

use uuid::Uuid;

use super::{cluster, context, export, instance_name, node_name, with_instance};
use crate::{
    model::{
        Cluster, Export,
        backup::{BackupSchedule, Generation},
    },
    names::{ScheduleName, SnapshotName},
    ops::{CheckInput, Operation, SnapshotCreate, SubmitContext, backup::export::exported_disks},
    params::Overrides,
};

pub fn schedule_name() -> ScheduleName {
    ScheduleName::parse("nightly").expect("examples use good names")
}

/// Returns a cluster in which node2 has the generations 1 and 2 of web1, and a schedule for it.
pub fn with_backups() -> Cluster {
    let mut cluster = cluster();
    let web = cluster.instances[&instance_name("web1")].clone();
    for number in 1..=2 {
        let generation = Generation {
            directory: Uuid::from_u128(0xbac0),
            number,
            schedule: None,
            is_incremental: number > 1,
            stored_bytes: 1 << 20,
            was_frozen: false,
            hardware: Overrides::default(),
        };
        let uuid = Uuid::from_u128(0xbac0 + u128::from(number));
        cluster.exports.insert(
            uuid,
            Export {
                uuid,
                generation: Some(generation),
                disks: exported_disks(&web),
                ..export("web1", "node2")
            },
        );
    }
    let schedule = BackupSchedule {
        instances: [(web.name, web.uuid)].into(),
        ..BackupSchedule::new(node_name("node2"), 0)
    };
    Cluster { backup_schedules: Arc::new([(schedule_name(), schedule)].into()), ..cluster }
}

/// Gives an instance the snapshot `before`.
pub fn with_snapshot(cluster: Cluster, instance: &str) -> Cluster {
    let context = SubmitContext { seed: Uuid::from_u128(0x5a90), ..context() };
    let given =
        CheckInput { cluster: &cluster, context: &context, local: &cluster.master, undone: &[], hosts: None };
    let create =
        SnapshotCreate { instance: instance_name(instance), name: SnapshotName::parse("before").ok() };
    let snapshot = create.check(given).expect("the example has that instance");
    with_instance(cluster, instance, |it| it.snapshots.push(Arc::new(snapshot)))
}
