//! OP_INSTANCE_RECREATE_DISKS: replaces lost disks with new, empty ones. A disk that still exists is never touched: its
//! node refuses the call.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, NodeCall},
    devices::DeviceRef,
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Instance},
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, OpenRoles, Operation, PlacementOptions, Plan,
        Properties, Refusal, RequiredRole, Row,
        common::{allocation, hooks, lookup, mirroring, plan_parts, volumes},
        examples,
    },
    storage::VolumeRef,
};

/// The operation that recreates lost disks.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct DisksRecreate {
    pub instance: InstanceName,
    /// Which disks; empty for all.
    pub disks: Vec<DeviceRef>,
    /// Its primary node afterwards, and its secondary; empty where its nodes stay.
    pub nodes: Vec<NodeName>,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
}

#[derive(Debug)]
pub struct Checked {
    after: Instance,
    /// Files that must not be there, with their nodes.
    lost: Vec<(NodeName, VolumeRef)>,
    /// New files with their nodes and sizes in MiB.
    made: Vec<(NodeName, VolumeRef, u64)>,
    warning: Option<String>,
}

/// Checks the nodes for an instance's new disks, and returns the primary and the secondary. Without any, its nodes stay.
pub(in crate::ops) fn check_nodes(
    nodes: &[NodeName],
    cluster: &Cluster,
    before: &Instance,
) -> Result<(NodeName, Option<NodeName>), Refusal> {
    let wanted = if before.template.has_copies() { 2 } else { 1 };
    let (primary, secondary) = match nodes {
        [] => (before.primary.clone(), plan_parts::secondary(before)),
        nodes if nodes.len() != wanted => {
            let template = before.template.as_str();
            return Err(Refusal::invalid(format!(
                "wrong number of nodes for {} (template {template}): expected {wanted}, got {}",
                before.name,
                nodes.len()
            )));
        }
        [primary, rest @ ..] => (primary.clone(), rest.first().cloned()),
    };
    if secondary.as_ref() == Some(&primary) {
        return Err(Refusal::invalid(format!("node {primary} cannot be both primary and secondary")));
    }
    let stays = |node: &NodeName| *node == before.primary || before.secondaries().contains(node);
    for node in std::iter::once(&primary).chain(&secondary) {
        if stays(node) {
            lookup::node_with_disks(cluster, node)?;
        } else {
            lookup::node_for_instances(cluster, node)?;
            allocation::node_for(cluster, before, node)?;
        }
    }
    Ok((primary, secondary))
}

/// Returns the indexes of the disks to recreate.
fn check_disks(op: &DisksRecreate, before: &Instance) -> Result<BTreeSet<usize>, Refusal> {
    // The loss of a node does not take the shared disks with it.
    let is_meant =
        |index: &usize| op.nodes.is_empty() || before.template.is_shared() || before.disks[*index].is_local();
    let all: BTreeSet<usize> = (0..before.disks.len()).filter(is_meant).collect();
    if all.is_empty() {
        return Err(Refusal::invalid(format!("{} has no disks", op.instance)));
    }
    let named = op.disks.iter().map(|disk| lookup::volume(before, disk));
    let chosen = if op.disks.is_empty() { all.clone() } else { named.collect::<Result<_, _>>()? };
    if !op.nodes.is_empty() && chosen != all {
        return Err(Refusal::invalid("specifying nodes recreates all disks: omit --disk".to_owned()));
    }
    Ok(chosen)
}

impl Operation for DisksRecreate {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_RECREATE_DISKS",
        title: "recreation of disks of",
        action: "recreate the disks of",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Operator,
        command: "gnt-instance recreate-disks",
        hooks1: None,
        hooks2: Some(HookRow::both(
            "instance-recreate-disks",
            "OP_INSTANCE_RECREATE_DISKS",
            hooks::INSTANCE_NODES,
        )),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        std::iter::once(KnownName::Instance(&mut self.instance))
            .chain(self.nodes.iter_mut().map(KnownName::Node))
            .collect()
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn open_roles(&self, cluster: &Cluster) -> Option<OpenRoles> {
        let is_asked = self.placement.allocator.is_some() && self.nodes.is_empty();
        OpenRoles::of(is_asked, is_asked && cluster.instances.get(&self.instance)?.template.has_copies())
    }

    fn set_nodes(&mut self, primary: Option<NodeName>, secondary: Option<NodeName>) {
        self.nodes = primary.into_iter().chain(secondary).collect();
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { allocates: true, waives_policy: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::Instance(&self.instance));
        let on = |locks: Locks, node: &NodeName| {
            locks.shared(LockName::Node(node)).shared(LockName::InstanceNetworks)
        };
        self.nodes.iter().fold(locks, on)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let before = lookup::instance(given.cluster, &self.instance)?;
        plan_parts::refuse_up(before)?;
        let chosen = check_disks(self, before)?;
        let (primary, secondary) = check_nodes(&self.nodes, given.cluster, before)?;
        let warning = match primary == before.primary {
            true => None,
            false => plan_parts::may_take_over(given.cluster, before, &primary)?,
        };
        let moved = u64::from(primary != before.primary);
        let mut after = Instance { primary, generation: before.generation + moved, ..before.clone() };
        let (mut lost, mut made) = (Vec::new(), Vec::new());
        let mut disks = std::mem::take(&mut after.disks);
        for index in chosen {
            let disk = &mut disks[index];
            // What all nodes see is asked of the one that makes it anew.
            let seen_by =
                |node: &NodeName| if disk.is_local() { node.clone() } else { after.primary.clone() };
            lost.extend(disk.volumes(&before.primary).map(|(node, volume)| (seen_by(node), volume.clone())));
            let fresh = |count| {
                before.disks[index].volume.sibling(
                    given.cluster.uuid,
                    plan_parts::fresh_uuid(given, plan_parts::FILES + count),
                    index,
                )
            };
            disk.volume = fresh(made.len());
            disk.was_recreated = true;
            made.push((after.primary.clone(), disk.volume.clone(), disk.size_mib));
            // One copy is enough, whatever there was: it is as empty as the disk.
            let before_on = disk.mirrors.first().map(|copy| copy.node.clone());
            let copy_on = if self.nodes.is_empty() { before_on } else { secondary.clone() };
            disk.mirrors.clear();
            if let Some(node) = copy_on.filter(|_| disk.is_local()) {
                let volume = fresh(made.len());
                made.push((node.clone(), volume.clone(), disk.size_mib));
                disk.mirrors.push(plan_parts::new_mirror(&mut after, &node, volume, CopyState::Consistent));
            }
        }
        after.disks = disks;
        // Nobody can say what is on a node that can't be asked; what is there stays there.
        lost.retain(|(node, _)| lookup::node_online(given.cluster, node).is_ok());
        Ok(Checked { after, lost, made, warning })
    }

    fn hooks(&self, given: CheckInput<'_>, _checked: &Checked) -> Hooks {
        Hooks::instance(given, hooks::instance_before(given, &self.instance))
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let Checked { after, lost, made, warning } = checked;
        let absent = |plan: Plan, (node, disk): &(NodeName, VolumeRef)| {
            plan.harmless(Call::Node(node.clone(), NodeCall::DiskAbsent { disk: disk.clone() }))
        };
        let mut plan = lost.iter().fold(Plan::new(), absent);
        plan.warnings.extend(warning.clone());
        for (node, volume, size_mib) in made {
            plan = volumes::plan_create(plan, node, volume, *size_mib);
        }
        let empty = mirroring::copies(after, |copy| made.iter().any(|(_, volume, _)| *volume == copy.volume));
        mirroring::plan_trust(plan, given.cluster, after, &empty)
            .edit(Edit::InstancePut { instance: Box::new(after.clone()) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let recreate = |cluster: Cluster, name: &str, disks: &[&str], nodes: &[&str]| {
            let instance = examples::instance_name(name);
            let nodes = nodes.iter().map(|node| examples::node_name(node)).collect();
            (
                cluster,
                examples::context(),
                DisksRecreate {
                    instance,
                    disks: disks.iter().copied().map(examples::device).collect(),
                    nodes,
                    placement: Default::default(),
                },
            )
        };
        let down = |mut cluster: Cluster, name: &str| {
            cluster.instances.get_mut(&examples::instance_name(name)).expect("it is an example").up = false;
            cluster
        };
        vec![
            recreate(examples::cluster(), "db1", &[], &[]),
            recreate(examples::in_sync("db1"), "db1", &[], &["node2", "node1"]),
            recreate(down(examples::cluster(), "web1"), "web1", &["sdb"], &[]),
            recreate(down(examples::offline("node2"), "mail1"), "mail1", &[], &["node1", "node3"]),
            recreate(examples::shared(false), "web1", &[], &["node3"]),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(cluster: &Cluster, name: &str, disks: &[&str], nodes: &[&str], text: &str) {
        let op = DisksRecreate {
            instance: examples::instance_name(name),
            disks: disks.iter().copied().map(examples::device).collect(),
            nodes: nodes.iter().map(|node| examples::node_name(node)).collect(),
            placement: Default::default(),
        };
        examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
    }

    #[test]
    fn refusals() {
        let mut cluster = examples::cluster();
        check(&cluster, "web3", &[], &[], "there is no instance web3");
        check(&cluster, "web1", &[], &[], "instance web1 is up: shut it down first");
        check(&cluster, "db1", &["sdb"], &[], "db1 has no disk sdb");
        check(
            &cluster,
            "db1",
            &[],
            &["node2"],
            "wrong number of nodes for db1 (template mirror): expected 2, got 1",
        );
        check(&cluster, "db1", &[], &["node2", "node2"], "node node2 cannot be both primary and secondary");
        check(&cluster, "db1", &[], &["node2", "node9"], "there is no node node9");
        check(&examples::offline("node3"), "db1", &[], &[], "node node3 is marked offline");
        check(&examples::drained("node2"), "db1", &[], &["node2", "node3"], "node node2 is drained");
        for name in ["web1", "null1"] {
            cluster.instances.get_mut(&examples::instance_name(name)).unwrap().up = false;
        }
        check(&cluster, "null1", &[], &[], "null1 has no disks");
        check(&cluster, "web1", &["sda"], &["node2"], "specifying nodes recreates all disks");
    }

    #[test]
    fn every_file_is_asked_for_before_one_is_made() {
        let steps = |index: usize| -> Vec<(String, String)> {
            let (cluster, context, op) = DisksRecreate::examples().remove(index);
            let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
            let text = |call: &Call| call.text().split(' ').take(3).collect::<Vec<_>>().join(" ");
            let node = |call: &Call| call.node().map(ToString::to_string).unwrap_or_default();
            plan.steps.iter().map(|step| (node(&step.call), text(&step.call)[..6].to_owned())).collect()
        };
        let of = |expected: &[(&str, &str)]| -> Vec<(String, String)> {
            expected.iter().map(|(node, text)| ((*node).to_owned(), (*text).to_owned())).collect()
        };
        let expected = [("node1", "verify"), ("node3", "verify"), ("node1", "create"), ("node3", "create")];
        assert_eq!(steps(0), of(&expected));
        // A node that is marked offline is not asked.
        let expected = [
            ("node3", "verify"),
            ("node3", "verify"),
            ("node1", "create"),
            ("node3", "create"),
            ("node1", "create"),
            ("node3", "create"),
        ];
        assert_eq!(steps(3), of(&expected));
    }
}
