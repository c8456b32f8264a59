//! OP_CLUSTER_RECONCILE: makes the configuration describe the guests, disks and backups that the nodes have. It deletes
//! nothing.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::ops::common::planned_trash::GivenUp;
use crate::{
    comparison::Adoption,
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Export, Instance, Unconfirmed},
    names::{InstanceName, NodeName},
    offsite::OffsiteChange,
    ops::{
        CheckInput, Inquiry, KnownName, ObjectKind, Operation, Plan, Properties, Refusal, RequiredRole, Row,
        SubmitContext,
        common::{lookup, mirroring, plan_parts, survivors},
        examples,
    },
    storage::VolumeUse,
};

/// The operation that adopts the state of the nodes.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct ClusterReconcile {
    /// Empty for all instances, and the backups.
    pub instances: Vec<InstanceName>,
    /// The node or the volumes whose data one instance keeps.
    pub keep: Vec<String>,
    /// Filled in by the master at the submission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub found: Option<Box<Reconciliation>>,
}

/// The changes that a comparison with the nodes has found.
#[derive(Debug, Clone, Default, PartialEq, Serialize, Deserialize)]
pub struct Reconciliation {
    pub instances: Vec<Adoption>,
    pub missing_backups: Vec<Export>,
    pub unlisted_backups: Vec<Export>,
    /// The nodes whose backups were compared.
    pub backup_nodes: BTreeSet<NodeName>,
    /// The differences that remain.
    pub warnings: Vec<String>,
}

impl Operation for ClusterReconcile {
    const ROW: Row = Row {
        op_id: "OP_CLUSTER_RECONCILE",
        title: "reconciliation of",
        action: "reconcile",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-cluster reconcile",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Reconciliation;

    fn target(&self) -> String {
        String::new()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        self.instances
            .iter_mut()
            .map(KnownName::Instance)
            .chain(self.keep.iter_mut().map(KnownName::MaybeNode))
            .collect()
    }

    fn redact(&mut self) {
        self.found = None;
    }

    fn properties(&self) -> Properties {
        Properties { adopts_state: true, waives_policy: true, ..Properties::default() }
    }

    fn inquiry(&mut self, _cluster: &Cluster) -> Option<Inquiry<'_>> {
        Some(Inquiry::Comparison(self))
    }

    fn locks(&self) -> Locks {
        let mut locks = Locks::within_cluster();
        let Some(found) = &self.found else { return locks };
        for Adoption { instance, .. } in &found.instances {
            locks = locks.exclusive(LockName::Instance(&instance.name));
            locks = nodes_of(instance).fold(locks, |locks, node| locks.shared(LockName::Node(node)));
        }
        found.missing_backups.iter().chain(&found.unlisted_backups).fold(locks, |locks, export| {
            locks.shared(LockName::Node(&export.node)).exclusive(LockName::Exports(&export.node))
        })
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Reconciliation, Refusal> {
        let (cluster, found) = (given.cluster, self.found.as_deref().cloned().unwrap_or_default());
        for Adoption { instance, .. } in &found.instances {
            let current = lookup::instance(cluster, &instance.name)?;
            if (current.uuid, current.serial, &current.tags)
                != (instance.uuid, instance.serial, &instance.tags)
            {
                return Err(Refusal::conflict(format!(
                    "{} has changed since it was compared: run the command again",
                    current.name
                )));
            }
            lookup::node_with_disks(cluster, &instance.primary)?;
            nodes_of(instance).try_for_each(|node| lookup::node(cluster, node).map(drop))?;
            if let Some((_, volume)) =
                instance.volumes().find(|(_, it)| cluster.pools.get(&it.pool).is_none())
            {
                return Err(Refusal::not_found(format!(
                    "storage pool {} of {} has been removed",
                    volume.pool, current.name
                )));
            }
        }
        found.unlisted_backups.iter().try_for_each(|it| lookup::node(cluster, &it.node).map(drop))?;
        Ok(found)
    }

    fn plan(&self, given: CheckInput<'_>, found: &Reconciliation) -> Plan {
        let plan = Plan { warnings: found.warnings.clone(), ..Plan::new() };
        let mut plan = found.instances.iter().fold(plan, |plan, it| plan_adoption(plan, given.cluster, it));
        plan.edits.extend(found.missing_backups.iter().map(|it| Edit::ExportRemove { export: it.uuid }));
        plan.edits
            .extend(found.unlisted_backups.iter().map(|it| Edit::ExportPut { export: Box::new(it.clone()) }));
        let instances = found.instances.iter().map(|it| it.instance.uuid).collect();
        let parts = Unconfirmed { instances, backups: found.backup_nodes.clone(), ..Unconfirmed::default() };
        plan.edit(Edit::Confirm { parts })
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let mut cluster = examples::in_sync("mail1");
        let mut instance = cluster.instances[&examples::instance_name("mail1")].clone();
        cluster.unconfirmed = Unconfirmed::instance(instance.uuid).into();
        let disk = &mut instance.disks[0];
        disk.mirrors[0].state = CopyState::Stale;
        let adoption = Adoption {
            differences: Vec::new(),
            given_up: vec![(disk.mirrors[0].node.clone(), disk.id, disk.mirrors[0].volume.clone())],
            present: instance.volumes().map(|(_, it)| it.name).collect(),
            strays: instance.secondaries(),
            instance: Box::new(instance),
        };
        let found = Some(Box::new(Reconciliation { instances: vec![adoption], ..Reconciliation::default() }));
        let (instances, keep) = (vec![examples::instance_name("mail1")], vec!["node2".to_owned()]);
        vec![(cluster, examples::context(), ClusterReconcile { instances, keep, found })]
    }
}

fn nodes_of(instance: &Instance) -> impl Iterator<Item = &NodeName> {
    std::iter::once(&instance.primary).chain(instance.replicas().map(|it| &it.node))
}

/// Confirms the copies to keep, and only then stops other guests and lets a resync overwrite their copies.
fn plan_adoption(mut plan: Plan, cluster: &Cluster, adoption: &Adoption) -> Plan {
    let Adoption { instance, present, given_up, strays, .. } = adoption;
    let generation = instance.generation;
    for disk in instance.disks.iter().filter(|it| present.contains(&it.volume.name)) {
        let kept = (&instance.primary, &disk.volume);
        plan =
            plan.harmless(survivors::confirm(instance, disk, kept, Some(VolumeUse::Primary { generation })));
    }
    for node in strays {
        plan = plan
            .harmless(plan_parts::guest_stop(&Instance { primary: node.clone(), ..(**instance).clone() }, 0));
    }
    // The primary's node may still take such a replica for identical.
    let stale = mirroring::copies(instance, |it| it.state == CopyState::Stale);
    if cluster.copies_follow(instance) && !stale.is_empty() {
        plan = plan.harmless(mirroring::stop(instance, &stale));
    }
    for (node, id, volume) in given_up {
        plan.trash.given_up.push(GivenUp { disk: *id, node: node.clone(), volume: volume.clone() });
        for disk in instance.disks.iter().filter(|it| it.id == *id) {
            // Its size does not matter.
            let disk = crate::model::Disk { size_mib: 0, ..disk.clone() };
            plan = plan.harmless(survivors::confirm(
                instance,
                &disk,
                (node, volume),
                Some(VolumeUse::Replica { generation }),
            ));
        }
    }
    let obsolete = cluster
        .cleanups
        .iter()
        .filter(|(_, it)| instance.volumes().any(|(_, own)| it.call.deletes(own.name)));
    plan.edits.extend(obsolete.map(|(id, _)| Edit::CleanupRemove { id: *id }));
    // A restore of the site starts the guests that ran.
    if present.is_empty()
        && !instance.disks.is_empty()
        && !instance.up
        && cluster.instances[&instance.name].up
    {
        plan = plan.edit(Edit::Offsite { change: OffsiteChange::AwaitsStart(instance.uuid, true) });
    }
    let mut adopted = instance.clone();
    // A replica may have been lost, or a permit granted, since the comparison.
    for known in cluster.instances[&instance.name].replicas() {
        for replica in adopted.disks.iter_mut().flat_map(|it| &mut it.mirrors).filter(|it| it.id == known.id)
        {
            (replica.state, replica.guard) = (replica.state.max(known.state), known.guard);
        }
    }
    plan.edit(Edit::InstancePut { instance: adopted })
}
