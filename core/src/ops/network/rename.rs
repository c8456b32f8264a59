//! OP_NETWORK_RENAME: renames a network. Its instances and groups refer to it by UUID and do not change.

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
pub struct NetworkRename {
    pub name: NetworkName,
    pub new_name: NetworkName,
}

impl Operation for NetworkRename {
    const ROW: Row = Row {
        op_id: "OP_NETWORK_RENAME",
        title: "renaming of network",
        action: "rename network",
        object: ObjectKind::Network,
        required_role: RequiredRole::Operator,
        command: "gnt-network rename",
        hooks1: None,
        hooks2: Some(HookRow::both("network-rename", "OP_NETWORK_RENAME", hooks::MASTER)),
    };
    /// The network as it was.
    type Checked = Network;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster()
            .exclusive(LockName::Network(&self.name))
            .exclusive(LockName::Network(&self.new_name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Network, Refusal> {
        let network = allocation::network(given.cluster, &self.name)?;
        if self.name == self.new_name {
            return Err(Refusal::invalid(format!("network {} already has this name", self.name)));
        }
        allocation::name_free(given.cluster, &self.new_name)?;
        Ok(network.clone())
    }

    fn hooks(&self, given: CheckInput<'_>, _network: &Network) -> Hooks {
        let names = Env::new().set("OLD_NAME", self.name.as_str()).set("NEW_NAME", self.new_name.as_str());
        Hooks::cluster(given).with(names)
    }

    fn plan(&self, _given: CheckInput<'_>, network: &Network) -> Plan {
        let network = Network { name: self.new_name.clone(), ..network.clone() };
        Plan::new().edit(Edit::NetworkPut { network: Box::new(network) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let [name, new_name] = ["lan", "dmz"].map(examples::network_name);
        vec![(examples::networked(), examples::context(), NetworkRename { name, new_name })]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |name: &str, new_name: &str, text: &str| {
            let [name, new_name] = [name, new_name].map(examples::network_name);
            let cluster = examples::networked();
            let op = NetworkRename { name, new_name };
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        check("lan", "lan", "network lan already has this name");
        check("lan", "lab", "network lab already exists");
        check("lann", "dmz", "there is no network lann; did you mean lan?");
    }
}
