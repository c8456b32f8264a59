//! OP_NETWORK_CONNECT: connects a network to a group, so that instances on the group's nodes can use it.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    groups::Group,
    hooks::Env,
    locks::{LockName, Locks},
    model::Cluster,
    names::{GroupName, NetworkName},
    networks::{Connection, LinkMode, Network},
    ops::{
        CheckInput, HookNodes, HookObject, HookRow, Hooks, ObjectKind, Operation, Plan, Refusal,
        RequiredRole, Row,
        common::{allocation, hooks, lookup},
        examples,
    },
    params::{NicParams, Overrides, ParamError, ParamValue, resolve},
};

/// The operation that connects a network to a group.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkConnect {
    pub network: NetworkName,
    pub group: GroupName,
    pub mode: LinkMode,
    /// A bridge on each node of the group, or a routing table; empty for the main table.
    pub link: String,
    /// The NIC parameter `vlan`, in canonical form.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub vlan: String,
}

/// The network as it was, the group, and their connection.
#[derive(Debug)]
pub struct Checked {
    network: Network,
    group: Group,
    connection: Connection,
}

impl NetworkConnect {
    /// Validates the connection as NIC parameters, which [`Connection::params`] relies on.
    fn connection(&self) -> Result<Connection, ParamError> {
        let pairs = [("mode", self.mode.as_str()), ("link", &self.link), ("vlan", &self.vlan)];
        let params: NicParams = resolve(&[&Overrides::from_pairs(pairs)?]);
        params.check()?;
        Ok(Connection { mode: self.mode, link: params.link.show(), vlan: params.vlan.show() })
    }
}

/// The part in version 2 that connecting and its opposite share: both run on the group's nodes.
pub(crate) fn hooks2(
    given: CheckInput<'_>,
    network: &Network,
    group: &Group,
    connection: &Connection,
) -> Hooks {
    let nodes = given.cluster.nodes_in(group.uuid).map(|node| node.name.clone()).collect();
    let own = Env::new()
        .set("GROUP_NAME", group.name.as_str())
        .set("GROUP_NETWORK_MODE", connection.mode.as_str())
        .set("GROUP_NETWORK_LINK", connection.link.as_str())
        .set("GROUP_NETWORK_VLAN", connection.vlan.as_str());
    Hooks::on_master(given, HookObject::Network(Box::new(network.clone())))
        .at(HookNodes::both(nodes))
        .with(own)
}

impl Operation for NetworkConnect {
    const ROW: Row = Row {
        op_id: "OP_NETWORK_CONNECT",
        title: "connection of network",
        action: "connect network",
        object: ObjectKind::Network,
        required_role: RequiredRole::Operator,
        command: "gnt-network connect",
        hooks1: None,
        hooks2: Some(HookRow::both("network-connect", "OP_NETWORK_CONNECT", hooks::GROUP)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.network.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster()
            .exclusive(LockName::Network(&self.network))
            .shared(LockName::Group(&self.group))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let network = allocation::network(given.cluster, &self.network)?;
        let group = lookup::group(given.cluster, &self.group)?;
        if network.groups.contains_key(&group.uuid) {
            return Err(Refusal::already_exists(format!(
                "network {} is already connected to group {}",
                self.network, self.group
            )));
        }
        let connection = self.connection().map_err(|why| Refusal::invalid(why.0))?;
        Ok(Checked { network: network.clone(), group: group.clone(), connection })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        hooks2(given, &checked.network, &checked.group, &checked.connection)
    }

    fn plan(&self, _given: CheckInput<'_>, checked: &Checked) -> Plan {
        let mut network = checked.network.clone();
        network.groups.insert(checked.group.uuid, checked.connection.clone());
        Plan::new().edit(Edit::NetworkPut { network: Box::new(network) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let op = NetworkConnect {
            network: examples::network_name("lab"),
            group: examples::group_name("default"),
            mode: LinkMode::Routed,
            link: "lab0".to_owned(),
            vlan: String::new(),
        };
        vec![(examples::networked(), examples::context(), op)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |network: &str, group: &str, link: &str, text: &str| {
            let (cluster, context, op) = NetworkConnect::examples().remove(0);
            let (network, group) = (examples::network_name(network), examples::group_name(group));
            let op = NetworkConnect { network, group, link: link.to_owned(), ..op };
            examples::refused(&op, &cluster, &context, &cluster.master, text);
        };
        check("lan", "rack2", "br0", "network lan is already connected to group rack2");
        check("lam", "rack2", "br0", "there is no network lam; did you mean la");
        check("lab", "rack3", "br0", "there is no group rack3; did you mean rack2?");
        check("lab", "rack2", "br 0", "invalid NIC parameter link=br 0: expected a bridge or routing table");
    }

    #[test]
    fn connections_are_validated_as_nic_parameters() {
        let connect = |mode, link: &str, vlan: &str| {
            let (.., op) = NetworkConnect::examples().remove(0);
            let op = NetworkConnect { mode, link: link.to_owned(), vlan: vlan.to_owned(), ..op };
            op.connection().map(|connection| connection.params().to_string()).map_err(|why| why.0)
        };
        assert_eq!(connect(LinkMode::Routed, "", "").unwrap(), "link=,mode=routed,vlan=");
        assert_eq!(connect(LinkMode::Bridged, "br0", "7:9").unwrap(), "link=br0,mode=bridged,vlan=.7:9");
        assert!(connect(LinkMode::Bridged, "", "").unwrap_err().contains("link=BRIDGE"));
        assert!(connect(LinkMode::Bridged, "br0", "5000").unwrap_err().contains("vlan=5000"));
        assert!(connect(LinkMode::Routed, "", "7").unwrap_err().contains("unless the mode is bridged"));
    }
}
