//! OP_INSTANCE_ROLLBACK: returns a stopped instance to a snapshot.
//!
//! It creates new volumes from the snapshot's, and the commit exchanges them for the old ones. A rollback therefore changes all
//! disks or none, and leaves every snapshot as it is.

use std::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{common, rollback_nics, rollback_settings};
use crate::{
    calls::{BackupCall, VolumeCopy},
    cloud_init::CloudInit,
    devices::Device,
    edit::Edit,
    hooks::Env,
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Disk, ExportedNic, Instance, Snapshot},
    names::{InstanceName, SnapshotName},
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, PlacementOptions, Plan, Properties,
        Refusal, RequiredRole, Row, SubmitContext,
        common::{admin_settings, guest, hooks, lookup, mirroring, plan_parts, volumes},
        examples,
        instance::parts::disk_limits,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SnapshotRollback {
    pub instance: InstanceName,
    /// May be omitted if the instance has only one snapshot.
    pub name: Option<SnapshotName>,
    /// The NICs that the snapshot may have. Locks are taken before it is read, so they come from here.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub expected_nics: Vec<ExportedNic>,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
}

impl SnapshotRollback {
    pub fn new(instance: InstanceName, name: Option<SnapshotName>) -> Self {
        SnapshotRollback { instance, name, expected_nics: Vec::new(), placement: PlacementOptions::default() }
    }
}

#[derive(Debug)]
pub struct Checked {
    snapshot: Arc<Snapshot>,
    after: Instance,
    warnings: Vec<String>,
}

/// Gives an instance the disks of a snapshot, on new volumes in the pools that it uses now.
fn restore_disks(
    given: CheckInput<'_>,
    before: &Instance,
    snapshot: &Snapshot,
    after: &mut Instance,
) -> Result<(), Refusal> {
    let cluster = given.cluster;
    for (index, saved) in snapshot.disks.iter().enumerate() {
        lookup::node_with_disks(cluster, cluster.node_of_snapshot(before, snapshot, saved))
            .map_err(|why| why.reworded(format!("snapshot {} is unavailable: {why}", snapshot.name)))?;
        let current = before.disks.iter().find(|disk| disk.id == saved.id).unwrap_or(saved);
        let fresh = |offset| {
            current.volume.sibling(
                cluster.uuid,
                plan_parts::fresh_uuid(given, plan_parts::FILES + 2 * index + offset),
                index,
            )
        };
        let mut disk = Disk { volume: fresh(0), ..saved.clone() };
        if let Some(node) = plan_parts::secondary(before).filter(|_| disk.is_local()) {
            lookup::node_with_disks(cluster, &node).map_err(|why| {
                why.reworded(format!(
                    "{why}: first move the replicas with gnt-instance replace-disks -n NODE"
                ))
            })?;
            disk.mirrors.push(plan_parts::new_mirror(after, &node, fresh(1), CopyState::Consistent));
        }
        disk.set_size(saved.size_mib);
        after.disks.push(disk);
    }
    after.derive_template();
    Ok(())
}

impl Operation for SnapshotRollback {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_ROLLBACK",
        title: "rollback of",
        action: "roll back",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["instance", "name"]),
        command: "gnt-instance snapshot rollback",
        hooks1: Some(HookRow::both("instance-rollback", "OP_INSTANCE_ROLLBACK", hooks::INSTANCE_NODES)),
        hooks2: Some(HookRow::both("instance-rollback", "OP_INSTANCE_ROLLBACK", hooks::INSTANCE_NODES)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Rollback(self)]
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { is_copy: true, waives_policy: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        rollback_nics::lock(
            Locks::within_cluster().exclusive(LockName::Instance(&self.instance)),
            &self.expected_nics,
        )
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let before = plan_parts::instance_reachable(given.cluster, &self.instance)?;
        let snapshot = common::find(before, self.name.as_ref())?;
        plan_parts::refuse_up(before)?;
        let Snapshot { params, os, os_is_image, cloud_init, .. } = Snapshot::clone(snapshot);
        let cloud_init = CloudInit::restored(cloud_init, before.cloud_init.as_deref());
        let mut after = Instance { params, os, os_is_image, cloud_init, disks: Vec::new(), ..before.clone() };
        restore_disks(given, before, snapshot, &mut after)?;
        disk_limits::keep(given.cluster, before, &mut after);
        let mut warnings = rollback_nics::restore(given, &snapshot.nics, &self.expected_nics, &mut after)?;
        if given.context.is_confined {
            admin_settings::keep(before, &mut after);
        }
        let newer =
            before.disks.iter().enumerate().filter(|(_, disk)| after.disks.iter().all(|it| it.id != disk.id));
        warnings.extend(newer.map(|(index, disk)| {
            format!("disk {} is not in the snapshot, and is removed", disk.label(index))
        }));
        warnings.extend(rollback_settings::warnings(given.cluster, before, &after, "the snapshot"));
        // The data must be recoverable even if the old configuration no longer suits the cluster.
        warnings.extend(
            guest::check(given.cluster, &after)
                .err()
                .map(|why| format!("it cannot start as it was configured: {why}")),
        );
        warnings.extend(
            guest::check_recovery(given.cluster, Some(before), &after)
                .unwrap_or_else(|why| Some(why.message)),
        );
        Ok(Checked { snapshot: Arc::clone(snapshot), after, warnings })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        let address = checked.after.ip().map(|ip| ip.to_string());
        common::hooks(given, &self.instance, &checked.snapshot)
            .with(Env::new().optional("INSTANCE_IP", address))
    }

    fn plan(&self, given: CheckInput<'_>, Checked { snapshot, after, warnings }: &Checked) -> Plan {
        let (cluster, before, primary) =
            (given.cluster, hooks::instance_before(given, &self.instance), &after.primary);
        let (mut plan, mut copies) = (Plan { warnings: warnings.clone(), ..Plan::new() }, Vec::new());
        // A guest may run although the instance is marked down.
        plan = plan_parts::plan_stop(plan, cluster, before, plan_parts::SHUTDOWN_TIMEOUT_MS);
        for (saved, disk) in snapshot.disks.iter().zip(&after.disks) {
            let node = cluster.node_of_snapshot(after, snapshot, saved);
            if node == primary && saved.volume.pool == disk.volume.pool {
                copies.push(VolumeCopy {
                    from: saved.volume.clone(),
                    to: disk.volume.clone(),
                    size_mib: disk.size_mib,
                });
            } else {
                let copy = plan_parts::copy(
                    (node, volumes::image(&saved.volume)),
                    (primary, volumes::image(&disk.volume)),
                );
                plan = volumes::plan_create(plan, primary, &disk.volume, disk.size_mib).harmless(copy);
            }
        }
        plan = common::plan_copies(
            plan,
            primary,
            after.uuid,
            BackupCall::Restore { instance: after.uuid, copies },
        );
        plan = mirroring::plan_added(plan, cluster, after, &mirroring::copies(after, |_| true));
        plan = mirroring::plan_removed(plan, cluster, before, &mirroring::copies(before, |_| true));
        let removals = before.disks.iter().map(|disk| volumes::remove(primary, &disk.volume));
        removals.fold(plan.edit(Edit::InstancePut { instance: Box::new(after.clone()) }), Plan::cleanup)
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let moved =
            examples::with_instance(examples::with_snapshot(examples::cluster(), "web1"), "web1", |web| {
                (web.up, web.primary) = (false, examples::node_name("node3"));
                web.disks[0].size_mib += 1;
            });
        let mirrored = examples::with_snapshot(examples::in_sync("db1"), "db1");
        let shared = examples::with_snapshot(examples::shared(false), "web1");
        let rollback = |(cluster, name)| {
            (cluster, examples::context(), SnapshotRollback::new(examples::instance_name(name), None))
        };
        [(moved, "web1"), (mirrored, "db1"), (shared, "web1")].map(rollback).into()
    }
}
