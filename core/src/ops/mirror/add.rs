//! OP_INSTANCE_ADD_MDDRBD: adds a replica of one disk on the instance's secondary node.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{
    devices::{Device, DeviceRef},
    disk_template::DiskTemplate,
    edit::Edit,
    hooks::{Env, HooksVersion},
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Instance},
    names::{InstanceName, NodeName},
    ops::{
        CheckInput, HookRow, Hooks, KnownName, ObjectKind, Operation, PlacementOptions, Plan, Properties,
        Refusal, RequiredRole, Row,
        common::{allocation, hooks, lookup, mirroring, plan_parts},
        examples,
    },
};

/// The operation that adds a replica of a disk.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MirrorAdd {
    pub instance: InstanceName,
    pub disk: DeviceRef,
    /// The node that gets the copy.
    pub node: NodeName,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
}

#[derive(Debug)]
pub struct Checked {
    before: Instance,
    after: Instance,
    /// The disk's name or index.
    label: String,
    volume: Uuid,
}

/// Checks that a node may hold replicas of an instance.
pub(crate) fn check_node(cluster: &Cluster, instance: &Instance, node: &NodeName) -> Result<(), Refusal> {
    let name = &instance.name;
    lookup::node_for_instances(cluster, node)?;
    if *node == instance.primary {
        return Err(Refusal::invalid(format!(
            "node {node} is the primary of {name}: a replica must be on another node"
        )));
    }
    allocation::node_for(cluster, instance, node)?;
    match plan_parts::secondary(instance) {
        Some(other) if other != *node => Err(Refusal::invalid(format!(
            "{name} already has the secondary node {other}, and an instance can have only one"
        ))),
        Some(_) | None => Ok(()),
    }
}

impl Operation for MirrorAdd {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_ADD_MDDRBD",
        title: "addition of a mirror to",
        action: "add a mirror to",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Operator,
        command: "gnt-instance add-mirror",
        hooks1: Some(HookRow::both("mirror-add", "OP_INSTANCE_ADD_MDDRBD", hooks::INSTANCE_NODES_AND_NEW)),
        hooks2: Some(HookRow::both("mirror-add", "OP_INSTANCE_ADD_MDDRBD", hooks::INSTANCE_NODES_AND_NEW)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Instance(&mut self.instance), KnownName::Node(&mut self.node)]
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { is_copy: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster()
            .exclusive(LockName::Instance(&self.instance))
            .shared(LockName::Node(&self.node));
        locks.shared(LockName::InstanceNetworks)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let before = plan_parts::instance_reachable(given.cluster, &self.instance)?.clone();
        check_node(given.cluster, &before, &self.node)?;
        let index = lookup::volume(&before, &self.disk)?;
        let volume = plan_parts::fresh_uuid(given, plan_parts::FILES);
        let mut after = Instance { template: DiskTemplate::Mirror, ..before.clone() };
        let sibling = before.disks[index].volume.sibling(given.cluster.uuid, volume, index);
        let mirror = plan_parts::new_mirror(&mut after, &self.node, sibling, CopyState::Consistent);
        let disk = &mut after.disks[index];
        let label = disk.label(index);
        if !disk.is_local() {
            let template = before.template_of(disk).as_str();
            return Err(Refusal::invalid(format!(
                "disk {label} of {} is on shared storage (template {template}), so it needs no replicas",
                self.instance
            )));
        }
        if disk.mirrors.len() >= plan_parts::COPIES_MAX {
            return Err(Refusal::invalid(format!(
                "disk {label} of {} already has the maximum of {} replicas: remove one first",
                self.instance,
                disk.mirrors.len()
            )));
        }
        disk.mirrors.push(mirror);
        Ok(Checked { before, after, label, volume })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        let nodes = plan_parts::instance_nodes_and(given, &checked.before, &self.node);
        let own =
            Env::new().set("NEW_SECONDARY", self.node.as_str()).set("DISK_NAME", checked.label.as_str());
        match given.cluster.hooks.version {
            HooksVersion::V1 => Hooks::on(nodes).with(hooks::instance_env(&checked.before).with(own)),
            HooksVersion::V2 => Hooks::instance(given, &checked.before).at(nodes).with(own),
        }
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let new = mirroring::copies(&checked.after, |mirror| mirror.volume.name == checked.volume);
        mirroring::plan_added(Plan::new(), given.cluster, &checked.after, &new)
            .edit(Edit::InstancePut { instance: Box::new(checked.after.clone()) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let add = |name: &str, disk: &str, node: &str| {
            let (instance, node) = (examples::instance_name(name), examples::node_name(node));
            (
                examples::cluster(),
                examples::context(),
                MirrorAdd { instance, disk: examples::device(disk), node, placement: Default::default() },
            )
        };
        let (_, context, real) = add("mail1", "sda", "node3");
        vec![
            add("web1", "sdb", "node2"),
            add("mail1", "sda", "node3"),
            (examples::in_sync("mail1"), context, real),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(cluster: &Cluster, name: &str, disk: &str, node: &str, text: &str) {
        let (instance, node) = (examples::instance_name(name), examples::node_name(node));
        let op = MirrorAdd { instance, disk: examples::device(disk), node, placement: Default::default() };
        examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
    }

    #[test]
    fn refusals() {
        let cluster = examples::cluster();
        check(&cluster, "mail2", "sda", "node3", "there is no instance mail2");
        check(&cluster, "null1", "sda", "node3", "null1 has no disk sda");
        check(&cluster, "db1", "sdb", "node3", "db1 has no disk sdb");
        check(&cluster, "web1", "sda", "node1", "node node1 is the primary of web1");
        check(&cluster, "mail1", "sda", "node1", "mail1 already has the secondary node node3");
        let text = "disk sda of web1 is on shared storage (template sharedfile)";
        check(&examples::shared(true), "web1", "sda", "node2", text);
        check(&cluster, "web1", "sda", "node9", "there is no node node9");
        check(&examples::offline("node3"), "web1", "sda", "node3", "node node3 is marked offline");
        check(
            &examples::second_copy("mail1"),
            "mail1",
            "sda",
            "node3",
            "already has the maximum of 2 replicas",
        );
    }

    #[test]
    fn a_new_copy_has_a_new_disk_id_and_all_data() {
        let (cluster, context, op) = MirrorAdd::examples().remove(1);
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        let [Edit::InstancePut { instance }] = &plan.edits[..] else { panic!("one edit") };
        let copies: Vec<(u32, CopyState)> =
            instance.disks[0].mirrors.iter().map(|copy| (copy.id, copy.state)).collect();
        assert_eq!(copies, [(1, CopyState::Stale), (3, CopyState::Consistent)]);
    }
}
