//! The lookups, hooks and plan steps for snapshots that several operations share.

use std::sync::Arc;

use uuid::Uuid;

use crate::{
    calls::BackupCall,
    hooks::Env,
    model::{Cluster, Disk, Instance, Snapshot},
    names::{InstanceName, NodeName, SnapshotName},
    ops::{
        CheckInput, Hooks, Plan, Refusal,
        common::{hooks, plan_parts, volumes},
    },
};

/// Joins the names of snapshots; `None` if there are none.
pub(crate) fn names<'a>(snapshots: impl IntoIterator<Item = &'a Arc<Snapshot>>) -> Option<String> {
    Some(Vec::from_iter(snapshots.into_iter().map(|it| it.name.as_str())).join(", "))
        .filter(|names| !names.is_empty())
}

/// Returns the named snapshot. The name may be omitted if there is only one.
pub(crate) fn find<'a>(
    instance: &'a Instance,
    name: Option<&SnapshotName>,
) -> Result<&'a Arc<Snapshot>, Refusal> {
    let (all, of) = (&instance.snapshots, &instance.name);
    let known = names(all).ok_or_else(|| Refusal::not_found(format!("{of} has no snapshots")))?;
    match (name, &all[..]) {
        (None, [only]) => Ok(only),
        (None, _) => Err(Refusal::invalid(format!("{of} has several snapshots: specify one of {known}"))),
        (Some(name), _) => all.iter().find(|it| it.name == *name).ok_or_else(|| {
            Refusal::not_found(format!("{of} has no snapshot {name}; it has {known}")).about("snapshot", name)
        }),
    }
}

pub(super) fn hooks(given: CheckInput<'_>, instance: &InstanceName, snapshot: &Snapshot) -> Hooks {
    Hooks::instance(given, hooks::instance_before(given, instance))
        .with(Env::new().set("SNAPSHOT_NAME", snapshot.name.as_str()))
}

/// Adds a call that creates volumes on a node, with their removal as its undo.
pub(crate) fn plan_copies(plan: Plan, node: &NodeName, instance: Uuid, call: BackupCall) -> Plan {
    let copies = call.copies().to_vec();
    if copies.is_empty() {
        return plan;
    }
    let plan = copies.iter().fold(plan, |plan, copy| volumes::plan_check_pool(plan, node, &copy.to.pool));
    plan.step(
        plan_parts::backup(node, call),
        plan_parts::backup(node, BackupCall::Discard { instance, copies }),
    )
}

/// Removes the volumes of a snapshot after the commit.
pub(crate) fn plan_removal(plan: Plan, cluster: &Cluster, instance: &Instance, snapshot: &Snapshot) -> Plan {
    let remove =
        |disk: &Disk| volumes::remove(cluster.node_of_snapshot(instance, snapshot, disk), &disk.volume);
    snapshot.disks.iter().map(remove).fold(plan, Plan::cleanup)
}

/// Warns of the snapshots that stay behind if a plan gives an instance another primary node.
pub(crate) fn left_behind(cluster: &Cluster, plan: &Plan) -> Option<String> {
    let after = plan.claim()?;
    let node = Some(&cluster.instances.get(&after.name)?.primary).filter(|node| **node != after.primary)?;
    let names = names(after.snapshots.iter().filter(|it| it.local_node() == Some(node)))?;
    Some(format!("these snapshots of {} stay on {node}, so a rollback needs that node: {names}", after.name))
}

/// Refuses the removal of a node that holds snapshots.
pub(crate) fn refuse_on(cluster: &Cluster, node: &NodeName) -> Result<(), Refusal> {
    let held = Vec::from_iter(cluster.instances.values().filter_map(|instance| {
        let names = names(instance.snapshots.iter().filter(|it| it.local_node() == Some(node)))?;
        Some(format!("{} ({names})", instance.name))
    }));
    if held.is_empty() {
        return Ok(());
    }
    Err(Refusal::in_use(format!(
        "node {node} holds snapshots of {}: remove them with gnt-instance snapshot remove",
        held.join(", ")
    )))
}
