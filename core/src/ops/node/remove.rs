//! OP_REMOVE_NODE: removes a node that has no instances and no exports. The exports of an offline node are dropped from
//! the configuration, because they cannot be deleted there.

use std::net::SocketAddr;

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, MasterCall},
    edit::Edit,
    hooks::{Env, HooksVersion},
    locks::{LockName, Locks},
    model::{CleanupId, Cluster, Instance, Node},
    names::NodeName,
    ops::{
        CheckInput, HookNodes, HookRow, Hooks, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole,
        Row,
        backup::remove,
        common::{hooks, lookup, plan_parts, trash},
        examples, snapshot,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeRemove {
    pub name: NodeName,
}

fn names<'a>(instances: impl Iterator<Item = &'a Instance>) -> String {
    let names: Vec<&str> = instances.map(|instance| instance.name.as_str()).collect();
    names.join(", ")
}

/// Forgets what is on a node that leaves, and what was still to be destroyed there: nobody could do it any more.
fn forget(mut plan: Plan, cluster: &Cluster, node: &NodeName) -> Plan {
    let exported = remove::exported_to(cluster, node);
    if !exported.is_empty() {
        let names = exported.join(", ");
        plan.warnings.push(format!(
            "node {node} is offline: its exports of {names} will be forgotten, and their files will remain on it"
        ));
    }
    for export in cluster.exports.values().filter(|export| export.node == *node) {
        plan = plan.edit(Edit::ExportRemove { export: export.uuid });
    }
    plan = trash::plan_discard(plan, cluster, &trash::on_node(cluster, node));
    let left = cluster.cleanups.iter().filter(|(_, cleanup)| cleanup.call.node() == Some(node));
    let is_left = |id: &CleanupId| !plan.edits.contains(&Edit::CleanupRemove { id: *id });
    let left: Vec<CleanupId> = left.map(|(id, _)| *id).filter(is_left).collect();
    if !left.is_empty() {
        plan.warnings.push(format!(
            "node {node} has not finished cleaning up (pending calls: {}): disks and guests of removed instances may remain on it",
            left.len()
        ));
    }
    left.into_iter().fold(plan, |plan, id| plan.edit(Edit::CleanupRemove { id }))
}

/// Refuses a node that a schedule or a remote names.
fn refuse_backup_roles(cluster: &Cluster, name: &NodeName) -> Result<(), Refusal> {
    let schedules = cluster.backup_schedules.iter().flat_map(|(schedule, it)| {
        let roles =
            [("-n", Some(&it.node)), ("--drill-node", it.drills.as_ref().and_then(|it| it.node.as_ref()))];
        roles.map(|(flag, node)| ("schedule", schedule.as_str(), flag, node))
    });
    let remotes =
        cluster.offsite.remotes.values().map(|it| ("remote", it.name.as_str(), "-n", Some(&it.node)));
    schedules.chain(remotes).find(|(.., node)| *node == Some(name)).map_or(Ok(()), |(kind, user, flag, _)| {
        Err(Refusal::in_use(format!(
            "backup {kind} {user} uses node {name}: gnt-backup {kind} modify {flag} NODE {user}"
        )))
    })
}

impl Operation for NodeRemove {
    const ROW: Row = Row {
        op_id: "OP_REMOVE_NODE",
        title: "removal of",
        action: "remove node",
        object: ObjectKind::Node,
        required_role: RequiredRole::Operator,
        command: "gnt-node remove",
        hooks1: Some(HookRow::both("node-remove", "OP_NODE_REMOVE", hooks::ALL_BUT_REMOVED)),
        hooks2: Some(HookRow::new(
            "node-remove",
            "OP_NODE_REMOVE",
            hooks::ALL_BUT_REMOVED,
            "all nodes, including the removed one if it is reachable",
        )),
    };
    type Checked = Node;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Node(&mut self.name)]
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Node(&self.name)).shared(LockName::Certificates)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Node, Refusal> {
        let node = lookup::node(given.cluster, &self.name)?;
        let name = &node.name;
        if *name == given.cluster.master || name == given.local {
            return Err(Refusal::wrong_state(format!(
                "node {name} is the master: make another node the master first"
            )));
        }
        let primaries = names(given.cluster.primaries_on(name));
        if !primaries.is_empty() {
            return Err(Refusal::in_use(format!(
                "node {name} is the primary of instances: {primaries}; move them first (gnt-node evacuate {name}) \
                 or remove them"
            )));
        }
        let secondaries = names(given.cluster.secondaries_on(name));
        if !secondaries.is_empty() {
            return Err(Refusal::in_use(format!(
                "node {name} is the secondary of instances: {secondaries}; move their replicas first: \
                 gnt-node evacuate -s {name}"
            )));
        }
        snapshot::common::refuse_on(given.cluster, name)?;
        refuse_backup_roles(given.cluster, name)?;
        if !node.offline {
            remove::refuse_exports(given.cluster, name)?;
            trash::refuse_pinned(&trash::on_node(given.cluster, name))?;
        }
        Ok(node.clone())
    }

    fn hooks(&self, given: CheckInput<'_>, node: &Node) -> Hooks {
        let others = given.cluster.nodes.keys().filter(|name| **name != self.name).cloned().collect();
        let mut nodes = HookNodes::both(others);
        match given.cluster.hooks.version {
            HooksVersion::V1 => Hooks::on(nodes).with(Env::new().set("NODE_NAME", node.name.as_str())),
            HooksVersion::V2 => {
                // It is told too, before it forgets the cluster.
                nodes.post.push(node.name.clone());
                Hooks::node(given, node).at(nodes)
            }
        }
    }

    fn plan(&self, given: CheckInput<'_>, node: &Node) -> Plan {
        let mut plan = forget(Plan::new(), given.cluster, &node.name);
        if node.master_candidate {
            plan = plan.last(plan_parts::candidate_remove(node));
        }
        let plan = plan.edit(Edit::NodeRemove { node: node.name.clone() });
        if node.offline {
            return plan;
        }
        plan.cleanup_once(Call::Master(MasterCall::NodeLeave {
            node: node.name.clone(),
            address: SocketAddr::new(node.primary_ip, node.port),
            uuid: node.uuid,
            fingerprints: node.fingerprints.clone(),
        }))
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let name = examples::node_name("node3");
        let online = examples::node3_empty();
        let mut offline = online.clone();
        offline.nodes.get_mut(&name).expect("the example has node3").offline = true;
        let export = examples::export("web1", "node3");
        offline.exports.insert(export.uuid, export);
        let mut candidate = online.clone();
        candidate.nodes.get_mut(&name).expect("the example has node3").master_candidate = true;
        vec![
            (online, examples::context(), NodeRemove { name: name.clone() }),
            (offline, examples::context(), NodeRemove { name: name.clone() }),
            (candidate, examples::context(), NodeRemove { name }),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::calls::{Cleanup, NodeCall};

    fn check(name: &str, text: &str) {
        let cluster = examples::cluster();
        let op = NodeRemove { name: examples::node_name(name) };
        examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
    }

    #[test]
    fn refusals() {
        check("node1", "node node1 is the master");
        check("node2", "node node2 is the primary of instances: mail1");
        check("nodee3", "there is no node nodee3; did you mean node3?");
        check("node3", "node node3 is the secondary of instances: db1, mail1");
    }

    #[test]
    fn a_node_with_exports_is_not_removed() {
        let mut cluster = examples::node3_empty();
        let name = examples::node_name("node3");
        let export = examples::export("web1", "node3");
        cluster.exports.insert(export.uuid, export);
        let op = NodeRemove { name };
        examples::refused(
            &op,
            &cluster,
            &examples::context(),
            &cluster.master,
            "node node3 stores exports of web1; to remove them: gnt-backup remove -n node3 web1",
        );
    }

    #[test]
    fn the_exports_of_an_offline_node_are_forgotten_with_it() {
        let (cluster, context, op) = NodeRemove::examples().remove(1);
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        let [warning] = &plan.warnings[..] else { panic!("one warning") };
        assert!(
            warning.starts_with("node node3 is offline: its exports of web1 will be forgotten"),
            "{warning}"
        );
        let mut slot = Some(cluster);
        plan.edits.into_iter().for_each(|edit| edit.apply(&mut slot));
        assert!(slot.unwrap().exports.values().all(|export| export.node != op.name));
    }

    #[test]
    fn what_was_to_be_destroyed_goes_with_the_node() {
        let (mut cluster, context, op) = NodeRemove::examples().remove(0);
        let call = |name: &str| {
            Call::Node(examples::node_name(name), NodeCall::DiskRemove { disk: uuid::Uuid::nil().into() })
        };
        let cleanup = |name: &str| Cleanup {
            call: call(name),
            what: String::new(),
            once: false,
            attempts: 1,
            last_error: None,
            copy_of: None,
            trash: None,
        };
        let (gone, kept) = (CleanupId { job: 1, index: 0 }, CleanupId { job: 1, index: 1 });
        cluster.cleanups = [(gone, cleanup("node3")), (kept, cleanup("node2"))].into();
        let prepared = examples::prepared(&op, &cluster, &context, &cluster.master);
        let removed: Vec<&Edit> =
            prepared.plan.edits.iter().filter(|edit| matches!(edit, Edit::CleanupRemove { .. })).collect();
        assert_eq!(removed, [&Edit::CleanupRemove { id: gone }]);
        let [warning] = &prepared.plan.warnings[..] else { panic!("one warning") };
        assert!(
            warning.starts_with("node node3 has not finished cleaning up (pending calls: 1)"),
            "{warning}"
        );
    }
}
