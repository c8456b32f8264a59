//! OP_NETWORK_REMOVE: removes an unused network.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    hooks::Env,
    locks::{LockName, Locks},
    model::Cluster,
    names::NetworkName,
    networks::Network,
    ops::{
        CheckInput, HookRow, Hooks, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        common::{allocation, hooks},
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkRemove {
    pub name: NetworkName,
}

impl Operation for NetworkRemove {
    const ROW: Row = Row {
        op_id: "OP_NETWORK_REMOVE",
        title: "removal of network",
        action: "remove network",
        object: ObjectKind::Network,
        required_role: RequiredRole::Operator,
        command: "gnt-network remove",
        hooks1: None,
        hooks2: Some(HookRow::both("network-remove", "OP_NETWORK_REMOVE", hooks::MASTER)),
    };
    type Checked = Network;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Network(&self.name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Network, Refusal> {
        let network = allocation::network(given.cluster, &self.name)?;
        let users: Vec<&str> =
            given.cluster.instances_in(network.uuid).map(|instance| instance.name.as_str()).collect();
        if !users.is_empty() {
            return Err(Refusal::in_use(format!(
                "network {} is used by instances: {}",
                self.name,
                users.join(", ")
            )));
        }
        let mut groups: Vec<&str> = given
            .cluster
            .groups
            .values()
            .filter(|group| network.groups.contains_key(&group.uuid))
            .map(|group| group.name.as_str())
            .collect();
        groups.sort_unstable();
        if !groups.is_empty() {
            return Err(Refusal::in_use(format!(
                "network {} is connected to groups: {}; disconnect it first",
                self.name,
                groups.join(", ")
            )));
        }
        Ok(network.clone())
    }

    fn hooks(&self, given: CheckInput<'_>, network: &Network) -> Hooks {
        Hooks::cluster(given).with(Env::new().set("NETWORK_NAME", network.name.as_str()))
    }

    fn plan(&self, _given: CheckInput<'_>, network: &Network) -> Plan {
        Plan::new().edit(Edit::NetworkRemove { network: network.uuid })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let op = NetworkRemove { name: examples::network_name("lab") };
        vec![(examples::networked(), examples::context(), op)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |cluster: &Cluster, name: &str, text: &str| {
            let op = NetworkRemove { name: examples::network_name(name) };
            examples::refused(&op, cluster, &examples::context(), &cluster.master, text);
        };
        let mut cluster = examples::networked();
        check(&cluster, "lan", "network lan is used by instances: mail1, web1");
        check(&cluster, "lann", "there is no network lann; did you mean lan?");
        cluster.instances.update(|instance| instance.nics.iter_mut().for_each(|nic| nic.network = None));
        check(&cluster, "lan", "network lan is connected to groups: default, rack2; disconnect it first");
    }
}
