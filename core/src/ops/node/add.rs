//! OP_ADD_NODE: adds a pending host as a new node, or re-adds it in place of an existing one.

use std::net::{IpAddr, SocketAddr};

use serde::{Deserialize, Serialize};

use crate::{
    calls::{Call, MasterCall},
    edit::Edit,
    hooks::{Env, HooksVersion},
    locks::{LockName, Locks},
    model::{Cluster, Node},
    names::{GroupName, NodeName},
    ops::{
        CheckInput, HookNodes, HookRow, Hooks, ObjectKind, Operation, Plan, Properties, Refusal,
        RequiredRole, Row,
        common::{addresses, lookup, plan_parts},
        examples, snapshot,
    },
};

/// The operation that signs a pending host's certificate and adds it as a node.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodeAdd {
    /// The pending host's name.
    pub name: NodeName,
    /// Default: what the host advertised, else its source address.
    pub primary_ip: Option<IpAddr>,
    /// Default: the separate one that a re-added node had, else the primary address.
    pub secondary_ip: Option<IpAddr>,
    /// Takes the place of a known node.
    pub readd: bool,
    /// The group that it is in; default: the only one.
    pub group: Option<GroupName>,
}

impl NodeAdd {
    /// The uuid: a new one, or on a re-addition that of the node whose place is taken.
    fn check_known(&self, given: CheckInput<'_>) -> Result<uuid::Uuid, Refusal> {
        let known = given.cluster.nodes.get(&self.name);
        match (known, self.readd) {
            (Some(_), false) => Err(Refusal::already_exists(format!(
                "node {} is already in the cluster (--readd gives it a new certificate)",
                self.name
            ))),
            (None, true) => Err(Refusal::not_found(format!(
                "node {} is not in the cluster: add it without --readd",
                self.name
            ))),
            (Some(node), true) if node.name == given.cluster.master || node.name == *given.local => {
                Err(Refusal::wrong_state(format!("node {} is the master and cannot be re-added", self.name)))
            }
            (Some(node), true) => Ok(node.uuid),
            (None, false) => Ok(plan_parts::fresh_uuid(given, plan_parts::OBJECT)),
        }
    }

    /// The group: a known node's own, else the one that is named, else the only one.
    fn check_group(&self, cluster: &Cluster) -> Result<uuid::Uuid, Refusal> {
        let (name, known) = (&self.name, cluster.nodes.get(&self.name));
        match (known, &self.group) {
            (Some(_), Some(group)) => Err(Refusal::invalid(format!(
                "node {name} keeps its group when it is re-added: gnt-group assign-nodes {group} {name} moves it"
            ))),
            (Some(node), None) => Ok(node.group),
            (None, Some(group)) => Ok(lookup::group(cluster, group)?.uuid),
            (None, None) => match &cluster.groups.values().collect::<Vec<_>>()[..] {
                [only] => Ok(only.uuid),
                several => {
                    let mut names: Vec<&str> = several.iter().map(|group| group.name.as_str()).collect();
                    names.sort_unstable();
                    let words = "there are several groups: choose the node's group with --node-group";
                    Err(Refusal::invalid(format!("{words} ({})", names.join(", "))))
                }
            },
        }
    }
}

fn has_guest_data(cluster: &Cluster, node: &NodeName) -> bool {
    cluster.primaries_on(node).chain(cluster.secondaries_on(node)).next().is_some()
        || snapshot::common::refuse_on(cluster, node).is_err()
        || cluster.exports.values().any(|export| export.node == *node)
}

impl Operation for NodeAdd {
    const ROW: Row = Row {
        op_id: "OP_ADD_NODE",
        title: "addition of",
        action: "add node",
        object: ObjectKind::Node,
        required_role: RequiredRole::Operator,
        command: "gnt-node add",
        hooks1: Some(HookRow::new(
            "node-add",
            "OP_NODE_ADD",
            "all existing nodes",
            "all existing nodes and the new one",
        )),
        hooks2: Some(HookRow::new(
            "node-add",
            "OP_NODE_ADD",
            "all existing nodes",
            "all existing nodes and the new one",
        )),
    };
    /// The node as it will be; its certificate is not signed yet.
    type Checked = Node;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn properties(&self) -> Properties {
        Properties { adds_host: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        // Addresses that the host advertised are not known yet: whoever gives addresses to nodes does so alone.
        let locks = Locks::within_cluster()
            .exclusive(LockName::Node(&self.name))
            .exclusive(LockName::NodeAddresses)
            .shared(LockName::Certificates);
        let locks = locks.shared(LockName::Groups);
        match &self.group {
            Some(group) => locks.shared(LockName::Group(group)),
            None => locks,
        }
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Node, Refusal> {
        let uuid = self.check_known(given)?;
        let pending = given.context.pending.as_ref().ok_or_else(|| {
            Refusal::not_found(format!(
                "no host is pending under the name {}: run `muster-noded join` there",
                self.name
            ))
        })?;
        let primary_ip = self.primary_ip.unwrap_or(pending.ip);
        let known = given.cluster.nodes.get(&self.name);
        if pending.hooks_only && has_guest_data(given.cluster, &self.name) {
            return Err(Refusal::invalid(format!(
                "node {} has instances or exports, but the pending host runs hooks only: join it with muster-noded",
                self.name
            )));
        }
        let separate = known.filter(|node| node.secondary_ip != node.primary_ip);
        let secondary_ip = self.secondary_ip.or(separate.map(|node| node.secondary_ip)).unwrap_or(primary_ip);
        for ip in [primary_ip, secondary_ip] {
            addresses::node_address_free(given.cluster, ip, &self.name)?;
        }
        Ok(Node {
            uuid,
            name: self.name.clone(),
            primary_ip,
            secondary_ip,
            port: pending.port,
            offline: false,
            drained: known.is_some_and(|node| node.drained),
            out_of_service: None,
            hooks_only: pending.hooks_only,
            // Another host may answer to the name now. Only an admin lets it have the cluster's keys.
            master_candidate: false,
            group: self.check_group(given.cluster)?,
            tags: known.map(|node| node.tags.clone()).unwrap_or_default(),
            fingerprints: Vec::new(),
        })
    }

    fn hooks(&self, given: CheckInput<'_>, node: &Node) -> Hooks {
        // A host that is added again is pending, and so not among the existing nodes (hook rule R6).
        let pre: Vec<NodeName> =
            given.cluster.nodes.keys().filter(|name| **name != self.name).cloned().collect();
        let mut post = pre.clone();
        post.push(self.name.clone());
        let nodes = HookNodes { pre, post };
        match given.cluster.hooks.version {
            HooksVersion::V1 => Hooks::on(nodes).with(
                Env::new()
                    .set("NODE_NAME", node.name.as_str())
                    .set("NODE_PIP", node.primary_ip.to_string())
                    .set("NODE_SIP", node.secondary_ip.to_string()),
            ),
            HooksVersion::V2 => Hooks::node(given, node).at(nodes),
        }
    }

    fn plan(&self, given: CheckInput<'_>, node: &Node) -> Plan {
        let address = SocketAddr::new(node.primary_ip, node.port);
        let withdraw = || Call::Master(MasterCall::PendingWithdraw { node: node.name.clone() });
        let mut plan = Plan::new();
        let known = given.cluster.nodes.get(&self.name);
        if known.is_some_and(|known| known.master_candidate) {
            plan.warnings.push(format!(
                "{name} is no longer a master candidate; to make it one, an admin can run: gnt-node modify --master-candidate yes {name}",
                name = self.name
            ));
        }
        let plan = plan
            .step(
                Call::Master(MasterCall::PendingSign {
                    node: node.name.clone(),
                    uuid: node.uuid,
                    addresses: node.addresses(),
                }),
                withdraw(),
            )
            .harmless(Call::Master(MasterCall::PendingDeliver {
                node: node.name.clone(),
                address,
                hypervisor: given.cluster.hypervisor_needs(),
            }));
        let plan = match known.filter(|known| known.master_candidate) {
            // After all that can fail: the host that had the name is not asked, and does not come back as a candidate.
            Some(known) => plan.last(plan_parts::candidate_remove(known)),
            None => plan,
        };
        plan.edit(Edit::NodePut { node: node.clone() })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let plain = |name: &str| NodeAdd {
            name: examples::node_name(name),
            primary_ip: None,
            secondary_ip: None,
            readd: false,
            group: None,
        };
        let addresses = NodeAdd { secondary_ip: Some(IpAddr::from([192, 0, 2, 54])), ..plain("node4") };
        let readd = NodeAdd { readd: true, ..plain("node3") };
        let mut candidate = examples::offline("node3");
        candidate.nodes.get_mut(&readd.name).expect("the example has node3").master_candidate = true;
        let group = NodeAdd { group: Some(examples::group_name("spare")), ..plain("node4") };
        vec![
            (examples::cluster(), examples::context_pending("node4"), addresses),
            (examples::offline("node3"), examples::context_pending("node3"), readd.clone()),
            (examples::networked(), examples::context_pending("node4"), group),
            (candidate, examples::context_pending("node3"), readd),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(name: &str, readd: bool, ip: Option<[u8; 4]>, pending: bool, text: &str) {
        let cluster = examples::cluster();
        let context = if pending { examples::context_pending(name) } else { examples::context() };
        let primary_ip = ip.map(IpAddr::from);
        let name = examples::node_name(name);
        let op = NodeAdd { name, primary_ip, secondary_ip: None, readd, group: None };
        examples::refused(&op, &cluster, &context, &cluster.master, text);
    }

    #[test]
    fn a_readded_node_keeps_its_secondary_address_drain_mark_and_tags() {
        let (mut cluster, name) = (examples::cluster(), examples::node_name("node3"));
        let node = cluster.nodes.get_mut(&name).unwrap();
        (node.secondary_ip, node.drained, node.tags) =
            (IpAddr::from([10, 9, 0, 3]), true, examples::tags(&["ssd"]));
        let before = node.clone();
        let context = examples::context_pending("node3");
        let given = CheckInput {
            cluster: &cluster,
            context: &context,
            local: &cluster.master,
            undone: &[],
            hosts: None,
        };
        let op = NodeAdd { name, primary_ip: None, secondary_ip: None, readd: true, group: None };
        let after = op.check(given).unwrap();
        assert_eq!((after.secondary_ip, after.drained, after.tags), (before.secondary_ip, true, before.tags));
        let other = IpAddr::from([10, 9, 0, 33]);
        assert_eq!(NodeAdd { secondary_ip: Some(other), ..op }.check(given).unwrap().secondary_ip, other);
    }

    #[test]
    fn a_node_with_instances_is_not_readded_as_hooks_only() {
        let (cluster, mut context) = (examples::cluster(), examples::context_pending("node3"));
        context.pending.as_mut().unwrap().hooks_only = true;
        let name = examples::node_name("node3");
        let op = NodeAdd { name, primary_ip: None, secondary_ip: None, readd: true, group: None };
        examples::refused(&op, &cluster, &context, &cluster.master, "the pending host runs hooks only");
    }

    #[test]
    fn refusals() {
        check("node2", false, None, true, "node node2 is already in the cluster");
        check("node4", true, None, true, "node node4 is not in the cluster");
        check("node1", true, None, true, "node node1 is the master");
        check(
            "node4",
            false,
            None,
            false,
            "no host is pending under the name node4: run `muster-noded join` there",
        );
        check("node4", false, Some([192, 0, 2, 2]), true, "node node2 already has the address 192.0.2.2");
        check(
            "node4",
            false,
            Some([198, 51, 100, 1]),
            true,
            "instance web1 already has the address 198.51.100.1",
        );
        check("node4", false, Some([0, 0, 0, 0]), true, "0.0.0.0 is not a host address");
    }

    #[test]
    fn a_node_is_in_a_group_from_the_start() {
        let (cluster, context, op) = NodeAdd::examples().remove(2);
        let check =
            |op: NodeAdd, text: &str| examples::refused(&op, &cluster, &context, &cluster.master, text);
        check(
            NodeAdd { group: None, ..op.clone() },
            "choose the node's group with --node-group (default, rack2, spare)",
        );
        let unknown = Some(examples::group_name("spart"));
        check(NodeAdd { group: unknown, ..op.clone() }, "there is no group spart; did you mean spare?");
        let again = NodeAdd { name: examples::node_name("node3"), readd: true, ..op.clone() };
        check(again, "keeps its group when it is re-added: gnt-group assign-nodes spare node3 moves it");
        let prepared = examples::prepared(&op, &cluster, &context, &cluster.master);
        let [Edit::NodePut { node }] = &prepared.plan.edits[..] else { panic!("{:?}", prepared.plan.edits) };
        assert_eq!(cluster.groups[&node.group].name.as_str(), "spare");
    }

    #[test]
    fn a_node_added_again_keeps_its_uuid_and_is_told_though_it_was_offline() {
        let (cluster, context, op) = NodeAdd::examples().remove(1);
        let before = cluster.nodes[&op.name].clone();
        let prepared = examples::prepared(&op, &cluster, &context, &cluster.master);
        assert!(!prepared.nodes.pre.contains(&op.name));
        assert!(prepared.nodes.post.contains(&op.name));
        let [Edit::NodePut { node }] = &prepared.plan.edits[..] else { panic!("{:?}", prepared.plan.edits) };
        assert_eq!((node.uuid, node.offline), (before.uuid, false));
    }

    #[test]
    fn a_host_that_is_added_again_is_no_master_candidate() {
        let (mut cluster, context, op) = NodeAdd::examples().remove(1);
        let warnings = |cluster: &Cluster| {
            let plan = examples::prepared(&op, cluster, &context, &cluster.master).plan;
            let [Edit::NodePut { node }] = &plan.edits[..] else { panic!("{:?}", plan.edits) };
            assert!(!node.master_candidate);
            plan.warnings
        };
        cluster.nodes.get_mut(&op.name).unwrap().master_candidate = false;
        assert!(warnings(&cluster).is_empty());
        cluster.nodes.get_mut(&op.name).unwrap().master_candidate = true;
        assert!(warnings(&cluster)[0].contains("gnt-node modify --master-candidate yes node3"));
    }
}
