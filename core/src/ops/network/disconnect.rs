//! OP_NETWORK_DISCONNECT: disconnects a network from a group whose instances do not use it.

use serde::{Deserialize, Serialize};

use super::connect;
use crate::{
    edit::Edit,
    groups::Group,
    locks::{LockName, Locks},
    model::Cluster,
    names::{GroupName, NetworkName, NodeName},
    networks::{Connection, Network},
    ops::{
        CheckInput, HookRow, Hooks, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        common::{allocation, hooks, lookup},
        examples,
    },
};

/// The operation that disconnects a network from a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkDisconnect {
    pub network: NetworkName,
    pub group: GroupName,
}

/// The network as it was, the group, and how they were connected.
#[derive(Debug)]
pub struct Checked {
    network: Network,
    group: Group,
    connection: Connection,
}

impl Operation for NetworkDisconnect {
    const ROW: Row = Row {
        op_id: "OP_NETWORK_DISCONNECT",
        title: "disconnection of network",
        action: "disconnect network",
        object: ObjectKind::Network,
        required_role: RequiredRole::Operator,
        command: "gnt-network disconnect",
        hooks1: None,
        hooks2: Some(HookRow::both("network-disconnect", "OP_NETWORK_DISCONNECT", hooks::GROUP)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.network.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster()
            .exclusive(LockName::Network(&self.network))
            .shared(LockName::Group(&self.group));
        locks.exclusive(LockName::InstanceNetworks)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let cluster = given.cluster;
        let network = allocation::network(cluster, &self.network)?;
        let group = lookup::group(cluster, &self.group)?;
        let connection = network.groups.get(&group.uuid).ok_or_else(|| {
            Refusal::wrong_state(format!("network {} is not connected to group {}", self.network, self.group))
        })?;
        let on_group = |name: &NodeName| cluster.nodes.get(name).is_some_and(|node| node.group == group.uuid);
        let users = cluster.instances_in(network.uuid).filter(|instance| {
            let secondaries = instance.secondaries();
            secondaries.iter().chain([&instance.primary]).any(&on_group)
        });
        let users: Vec<&str> = users.map(|instance| instance.name.as_str()).collect();
        if !users.is_empty() {
            return Err(Refusal::in_use(format!(
                "network {} is used by instances on nodes of group {}: {}",
                self.network,
                self.group,
                users.join(", ")
            )));
        }
        Ok(Checked { network: network.clone(), group: group.clone(), connection: connection.clone() })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        connect::hooks2(given, &checked.network, &checked.group, &checked.connection)
    }

    fn plan(&self, _given: CheckInput<'_>, checked: &Checked) -> Plan {
        let mut network = checked.network.clone();
        network.groups.remove(&checked.group.uuid);
        Plan::new().edit(Edit::NetworkPut { network: Box::new(network) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let network = examples::network_name("lab");
        let op = NetworkDisconnect { network: network.clone(), group: examples::group_name("rack2") };
        let mut cluster = examples::networked();
        let rack = cluster.nodes[&examples::node_name("node3")].group;
        let lab = cluster.networks.values_mut().find(|it| it.name == network).expect("it is an example");
        let link = "lab1".to_owned();
        lab.groups
            .insert(rack, Connection { mode: crate::networks::LinkMode::Bridged, link, vlan: String::new() });
        vec![(cluster, examples::context(), op)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |network: &str, group: &str, text: &str| {
            let cluster = examples::networked();
            let (network, group) = (examples::network_name(network), examples::group_name(group));
            let op = NetworkDisconnect { network, group };
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        check("lab", "rack2", "network lab is not connected to group rack2");
        check("lan", "default", "network lan is used by instances on nodes of group default: mail1, web1");
        check("lan", "rack2", "network lan is used by instances on nodes of group rack2: mail1");
        check("lab", "racks", "there is no group racks");
    }
}
