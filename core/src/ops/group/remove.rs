//! OP_GROUP_REMOVE: removes an empty group, unless it is the last one.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    groups::Group,
    locks::{LockName, Locks},
    model::Cluster,
    names::GroupName,
    ops::{
        CheckInput, HookObject, HookRow, Hooks, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        common::{hooks, lookup},
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRemove {
    pub name: GroupName,
}

impl Operation for GroupRemove {
    const ROW: Row = Row {
        op_id: "OP_GROUP_REMOVE",
        title: "removal of group",
        action: "remove group",
        object: ObjectKind::Group,
        required_role: RequiredRole::Operator,
        command: "gnt-group remove",
        hooks1: None,
        hooks2: Some(HookRow::both("group-remove", "OP_GROUP_REMOVE", hooks::MASTER)),
    };
    type Checked = Group;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        // A node that is added without naming a group goes to the only one: which that is must not change.
        Locks::within_cluster().exclusive(LockName::Group(&self.name)).exclusive(LockName::Groups)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Group, Refusal> {
        let group = lookup::group(given.cluster, &self.name)?;
        let name = &group.name;
        let nodes = lookup::node_names(given.cluster.nodes_in(group.uuid).map(|node| &node.name));
        if !nodes.is_empty() {
            let advice = "assign them to another group first";
            return Err(Refusal::in_use(format!("group {name} still has the nodes {nodes}: {advice}")));
        }
        if given.cluster.groups.len() == 1 {
            return Err(Refusal::wrong_state(format!(
                "group {name} is the last group, and a cluster needs at least one"
            )));
        }
        let connected =
            given.cluster.networks.values().filter(|network| network.groups.contains_key(&group.uuid));
        let connected: Vec<&str> = connected.map(|network| network.name.as_str()).collect();
        if !connected.is_empty() {
            let networks = connected.join(", ");
            return Err(Refusal::in_use(format!("group {name} is connected to networks: {networks}")));
        }
        if let Some(pool) = given.cluster.pools.iter().find(|pool| pool.groups.contains(&group.uuid)) {
            return Err(Refusal::in_use(format!(
                "storage pool {} names group {name}: change that with gnt-storage modify --groups",
                pool.name
            )));
        }
        Ok(group.clone())
    }

    fn hooks(&self, given: CheckInput<'_>, group: &Group) -> Hooks {
        Hooks::on_master(given, HookObject::Group(Box::new(group.clone())))
    }

    fn plan(&self, _given: CheckInput<'_>, group: &Group) -> Plan {
        Plan::new().edit(Edit::GroupRemove { group: group.uuid })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let op = GroupRemove { name: examples::group_name("spare") };
        vec![(examples::networked(), examples::context(), op)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, name: &str, text: &str| {
            let op = GroupRemove { name: examples::group_name(name) };
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        let mut cluster = examples::networked();
        check(&cluster, "rack2", "group rack2 still has the nodes node3: assign them to another group first");
        check(&cluster, "spar", "there is no group spar; did you mean spare?");
        let (first, second) = (cluster.nodes[&cluster.master].group, examples::node_name("node3"));
        cluster.nodes.get_mut(&second).unwrap().group = first;
        check(&cluster, "rack2", "group rack2 is connected to networks: lan");
        let mut empty = examples::cluster();
        empty.nodes.clear();
        check(&empty, "default", "group default is the last group");
    }
}
