//! OP_NETWORK_ADD: creates a network, not yet connected to any group.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    firewall::GroupNames,
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::NetworkName,
    networks::{MacPrefix, Network, Subnet, Subnet6},
    ops::{
        CheckInput, HookObject, HookRow, Hooks, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        common::{allocation, hooks, plan_parts},
        examples,
        firewall::attachments,
    },
    tags::Tags,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkAdd {
    pub name: NetworkName,
    pub subnet: Subnet,
    /// The router among them.
    pub gateway: Option<Ipv4Addr>,
    /// Its IPv6 addresses.
    pub subnet6: Option<Subnet6>,
    /// The router among those.
    pub gateway6: Option<Ipv6Addr>,
    /// What its instances' MAC addresses begin with.
    pub mac_prefix: Option<MacPrefix>,
    /// Addresses that no instance gets.
    pub reserved: Vec<Ipv4Addr>,
    pub tags: Tags,
    /// Name servers.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dns: Vec<IpAddr>,
    /// Turns on the NIC parameter `spoof_filter` for its NICs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub spoof_filter: bool,
    #[serde(default, skip_serializing_if = "GroupNames::is_empty")]
    pub security_groups: GroupNames,
}

/// Refuses a network that is invalid by itself, or has addresses that another one has.
pub(crate) fn check_addresses(cluster: &Cluster, network: &Network) -> Result<(), Refusal> {
    network.check().and_then(|()| network.check_overlap(cluster.networks.values())).map_err(Refusal::invalid)
}

/// Refuses a router whose address an instance has. (A node may be the router.)
pub(crate) fn check_gateways(cluster: &Cluster, network: &Network) -> Result<(), Refusal> {
    let gateways = [network.gateway.map(IpAddr::from), network.gateway6.map(IpAddr::from)];
    match gateways.into_iter().flatten().find_map(|ip| Some((ip, cluster.instances.with_ip(ip)?))) {
        Some((ip, Instance { name, .. })) => Err(Refusal::in_use(format!(
            "instance {name} already has the address {ip}, so it cannot be the gateway"
        ))),
        None => Ok(()),
    }
}

impl Operation for NetworkAdd {
    const ROW: Row = Row {
        op_id: "OP_NETWORK_ADD",
        title: "addition of network",
        action: "add network",
        object: ObjectKind::Network,
        required_role: RequiredRole::Operator,
        command: "gnt-network add",
        hooks1: None,
        hooks2: Some(HookRow::both("network-add", "OP_NETWORK_ADD", hooks::MASTER)),
    };
    type Checked = Network;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Network(&self.name)).exclusive(LockName::Subnets)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Network, Refusal> {
        allocation::name_free(given.cluster, &self.name)?;
        let tags = Tags::default().with(&self.tags);
        let network = Network {
            uuid: plan_parts::fresh_uuid(given, plan_parts::OBJECT),
            serial: None,
            name: self.name.clone(),
            subnet: self.subnet,
            gateway: self.gateway,
            subnet6: self.subnet6,
            gateway6: self.gateway6,
            mac_prefix: self.mac_prefix.clone(),
            reserved: self.reserved.iter().copied().collect(),
            groups: Default::default(),
            dns: self.dns.clone(),
            spoof_filter: self.spoof_filter,
            security_groups: self.security_groups.clone(),
            tags: tags.map_err(|why| Refusal::invalid(format!("network {}: {why}", self.name)))?,
        };
        check_addresses(given.cluster, &network)?;
        check_gateways(given.cluster, &network)?;
        attachments::check_network(given.cluster, &network.security_groups)?;
        Ok(network)
    }

    fn hooks(&self, given: CheckInput<'_>, network: &Network) -> Hooks {
        Hooks::on_master(given, HookObject::Network(Box::new(network.clone())))
    }

    fn plan(&self, _given: CheckInput<'_>, network: &Network) -> Plan {
        Plan::new().edit(Edit::NetworkPut { network: Box::new(network.clone()) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let op = NetworkAdd {
            name: examples::network_name("dmz"),
            dns: vec![IpAddr::from([203, 0, 113, 53])],
            spoof_filter: true,
            security_groups: GroupNames::default(),
            subnet: examples::subnet("203.0.113.128/25"),
            gateway: Some(Ipv4Addr::from([203, 0, 113, 129])),
            subnet6: Some(Subnet6::parse("2001:db8:2::/64").expect("a range")),
            gateway6: Some("2001:db8:2::1".parse().expect("an address")),
            mac_prefix: Some(MacPrefix::parse("aa:00:77").expect("three octets")),
            reserved: vec![Ipv4Addr::from([203, 0, 113, 130])],
            tags: examples::tags(&["outside"]),
        };
        vec![(examples::networked(), examples::context(), op)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |change: &dyn Fn(&mut NetworkAdd), text: &str| {
            let (cluster, context, mut op) = NetworkAdd::examples().remove(0);
            change(&mut op);
            examples::refused(&op, &cluster, &context, &cluster.master, text);
        };
        check(&|op| op.name = examples::network_name("lan"), "network lan already exists");
        check(
            &|op| op.subnet = examples::subnet("198.51.0.0/16"),
            "the gateway 203.0.113.129 is not a host address in network dmz (198.51.0.0/16)",
        );
        check(
            &|op| {
                op.subnet = examples::subnet("198.51.0.0/16");
                (op.gateway, op.reserved) = (None, Vec::new());
            },
            "198.51.0.0/16 and 198.51.100.0/24 of network lan overlap",
        );
        check(
            &|op| op.gateway = Some([203, 0, 113, 255].into()),
            "the gateway 203.0.113.255 is not a host address",
        );
        check(
            &|op| op.gateway = Some([203, 0, 113, 128].into()),
            "the gateway 203.0.113.128 is not a host address",
        );
        check(&|op| op.gateway6 = Some("2001:db8:3::1".parse().unwrap()), "the gateway 2001:db8:3::1 is no");
        let taken = |op: &mut NetworkAdd| op.gateway = Some([203, 0, 113, 140].into());
        let (cluster, context, mut op) = NetworkAdd::examples().remove(0);
        let cluster = examples::with_instance(cluster, "null1", |null| {
            null.nics[0].ip = Some([203, 0, 113, 140].into())
        });
        taken(&mut op);
        let why = "instance null1 already has the address 203.0.113.140, so it cannot be the gateway";
        examples::refused(&op, &cluster, &context, &cluster.master, why);
        check(&|op| op.subnet6 = None, "network dmz has no IPv6 subnet for the gateway 2001:db8:2::1");
        check(&|op| op.reserved.push([192, 0, 2, 1].into()), "the reserved address 192.0.2.1 is not in");
    }

    #[test]
    fn an_ipv6_gateway_may_be_link_local_or_the_anycast_address() {
        for gateway in ["fe80::1", "2001:db8:2::"] {
            let (cluster, context, op) = NetworkAdd::examples().remove(0);
            let op = NetworkAdd { gateway6: gateway.parse().ok(), ..op };
            let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
            assert!(
                matches!(&plan.edits[..], [Edit::NetworkPut { network }] if network.gateway6 == op.gateway6)
            );
        }
    }
}
