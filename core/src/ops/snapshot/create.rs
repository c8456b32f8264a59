//! OP_INSTANCE_SNAPSHOT: saves an instance's disks and configuration, whether or not it runs.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    calls::{BackupCall, VolumeCopy},
    edit::Edit,
    hooks::timestamp,
    locks::{LockName, Locks},
    model::{Cluster, Consistency, Disk, Instance, Snapshot},
    names::{InstanceName, SnapshotName},
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Properties, Refusal,
        RequiredRole, Row, SubmitContext,
        backup::export::exported_nics,
        common::{hooks, plan_parts},
        examples,
    },
};

/// They are a part of the instance's record.
const SNAPSHOTS_MAX: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotCreate {
    pub instance: InstanceName,
    /// By default the time in UTC, such as `20261227-020000`.
    pub name: Option<SnapshotName>,
}

/// Names a snapshot after its time, with a suffix if that name is taken.
fn default_name(instance: &Instance, now_ms: u64) -> SnapshotName {
    let time: String = timestamp(now_ms)
        .replace(['-', ':'], "")
        .replace('T', "-")
        .chars()
        .take_while(|c| *c != '.')
        .collect();
    let names =
        std::iter::once(time.clone()).chain((2..=SNAPSHOTS_MAX).map(|count| format!("{time}-{count}")));
    let mut names = names.filter_map(|name| SnapshotName::parse(&name).ok());
    names
        .find(|name| instance.snapshots.iter().all(|it| it.name != *name))
        .expect("there are more names than snapshots")
}

impl Operation for SnapshotCreate {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_SNAPSHOT",
        title: "snapshot of",
        action: "take a snapshot of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["instance", "name"]),
        command: "gnt-instance snapshot create",
        hooks1: Some(HookRow::both("instance-snapshot", "OP_INSTANCE_SNAPSHOT", hooks::INSTANCE_NODES)),
        hooks2: Some(HookRow::both("instance-snapshot", "OP_INSTANCE_SNAPSHOT", hooks::INSTANCE_NODES)),
    };
    type Checked = Snapshot;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Instance(&mut self.instance)]
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { is_copy: true, is_backup: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Instance(&self.instance))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Snapshot, Refusal> {
        let instance = plan_parts::instance_reachable(given.cluster, &self.instance)?;
        if instance.snapshots.len() >= SNAPSHOTS_MAX {
            return Err(Refusal::no_capacity(format!(
                "an instance can have at most {SNAPSHOTS_MAX} snapshots: remove one first"
            )));
        }
        let name = self.name.clone().unwrap_or_else(|| default_name(instance, given.context.now_ms));
        if instance.snapshots.iter().any(|it| it.name == name) {
            return Err(Refusal::already_exists(format!("{} already has a snapshot {name}", instance.name))
                .about("snapshot", &name));
        }
        let disks = instance.disks.iter().enumerate().map(|(index, disk)| {
            let volume = disk.volume.sibling(
                given.cluster.uuid,
                plan_parts::fresh_uuid(given, plan_parts::FILES + index),
                index,
            );
            Disk { volume, mirrors: Vec::new(), ..disk.clone() }
        });
        Ok(Snapshot {
            uuid: plan_parts::fresh_uuid(given, plan_parts::OBJECT),
            name,
            created_ms: given.context.now_ms,
            consistency: if instance.is_shut_down() { Consistency::Stopped } else { Consistency::Crash },
            node: instance.primary.clone(),
            disks: disks.collect(),
            nics: instance
                .nics
                .iter()
                .map(|nic| nic.id)
                .zip(exported_nics(given.cluster, instance))
                .collect(),
            params: instance.params.clone(),
            os: instance.os.clone(),
            os_is_image: instance.os_is_image,
            cloud_init: instance.cloud_init.clone(),
        })
    }

    fn hooks(&self, given: CheckInput<'_>, snapshot: &Snapshot) -> Hooks {
        common::hooks(given, &self.instance, snapshot)
    }

    fn plan(&self, given: CheckInput<'_>, snapshot: &Snapshot) -> Plan {
        let mut after = hooks::instance_before(given, &self.instance).clone();
        let copy = |(disk, saved): (&Disk, &Disk)| VolumeCopy {
            from: disk.volume.clone(),
            to: saved.volume.clone(),
            size_mib: disk.size_mib,
        };
        let copies = after.disks.iter().zip(&snapshot.disks).map(copy).collect();
        after.snapshots.push(Arc::new(snapshot.clone()));
        common::plan_copies(
            Plan::new(),
            &after.primary,
            after.uuid,
            BackupCall::Snapshot { instance: after.uuid, snapshot: snapshot.uuid, copies },
        )
        .edit(Edit::InstancePut { instance: Box::new(after) })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let create = |(cluster, name)| {
            (
                cluster,
                examples::context(),
                SnapshotCreate {
                    instance: examples::instance_name(name),
                    name: SnapshotName::parse("before").ok(),
                },
            )
        };
        [
            (examples::in_sync("mail1"), "mail1"),
            (examples::in_pool("ceph"), "web1"),
            (examples::cluster(), "null1"),
        ]
        .map(create)
        .into()
    }
}
