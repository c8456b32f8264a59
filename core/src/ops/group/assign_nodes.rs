//! OP_GROUP_ASSIGN_NODES: moves nodes to another group.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    groups::Group,
    locks::{LockName, Locks},
    model::Cluster,
    names::{GroupName, NodeName},
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, common::lookup,
        examples,
    },
};

/// The operation that assigns nodes to a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupAssignNodes {
    pub group: GroupName,
    pub nodes: Vec<NodeName>,
}

/// Refuses a node with an instance whose networks or storage pools the group does not reach.
fn check_reach(cluster: &Cluster, group: &Group, node: &NodeName) -> Result<(), Refusal> {
    let instances = cluster.primaries_on(node).chain(cluster.secondaries_on(node));
    for instance in instances {
        let mut pools = instance.disks.iter().filter_map(|disk| cluster.pools.get(&disk.volume.pool));
        if let Some(pool) = pools.find(|pool| !pool.is_reached_by(group.uuid)) {
            return Err(Refusal::in_use(format!(
                "node {node} has instance {}, whose storage pool {} group {} does not reach",
                instance.name, pool.name, group.name
            )));
        }
        let mut networks = instance.nics.iter().filter_map(|nic| cluster.network_of(nic));
        if let Some(network) = networks.find(|network| !network.groups.contains_key(&group.uuid)) {
            return Err(Refusal::in_use(format!(
                "node {node} has instance {}, whose network {} is not connected to group {}; \
                 to connect it: gnt-network connect {} {}",
                instance.name, network.name, group.name, network.name, group.name
            )));
        }
    }
    Ok(())
}

impl Operation for GroupAssignNodes {
    const ROW: Row = Row {
        op_id: "OP_GROUP_ASSIGN_NODES",
        title: "assignment of nodes to group",
        action: "assign nodes to group",
        object: ObjectKind::Group,
        required_role: RequiredRole::Operator,
        command: "gnt-group assign-nodes",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Group;

    fn target(&self) -> String {
        self.group.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        self.nodes.iter_mut().map(KnownName::Node).collect()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster()
            .shared(LockName::Group(&self.group))
            .exclusive(LockName::InstanceNetworks);
        self.nodes.iter().fold(locks, |locks, node| locks.exclusive(LockName::Node(node)))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Group, Refusal> {
        let group = lookup::group(given.cluster, &self.group)?;
        if self.nodes.is_empty() {
            return Err(Refusal::invalid("nothing to change: specify at least one node".to_owned()));
        }
        for name in &self.nodes {
            lookup::node(given.cluster, name)?;
            check_reach(given.cluster, group, name)?;
        }
        Ok(group.clone())
    }

    fn plan(&self, given: CheckInput<'_>, group: &Group) -> Plan {
        let moves =
            self.nodes.iter().map(|node| Edit::NodeGroupSet { node: node.clone(), group: group.uuid });
        let mut after = given.cluster.clone();
        for name in &self.nodes {
            after.nodes.get_mut(name).expect("check found the node").group = group.uuid;
        }
        moves.fold(Plan { warnings: after.new_policy_violations(given.cluster), ..Plan::new() }, Plan::edit)
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let nodes = ["node2", "node3"].map(examples::node_name).into();
        let op = GroupAssignNodes { group: examples::group_name("rack2"), nodes };
        vec![(examples::networked(), examples::context(), op)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |group: &str, nodes: &[&str], text: &str| {
            let nodes = nodes.iter().map(|name| examples::node_name(name)).collect();
            let op = GroupAssignNodes { group: examples::group_name(group), nodes };
            let cluster = examples::networked();
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        check("rack3", &["node3"], "there is no group rack3; did you mean rack2?");
        check("rack2", &[], "nothing to change: specify at least one node");
        check("rack2", &["node3", "node33"], "there is no node node33; did you mean node3?");
        check("spare", &["node2"], "node node2 has instance mail1, whose network lan is not connected");
        check("spare", &["node3"], "node node3 has instance mail1, whose network lan is not connected");
    }
}
