//! OP_NETWORK_MODIFY: changes a network's gateways, IPv6 subnet, MAC prefix, name servers, filters or reserved addresses.

use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use serde::{Deserialize, Serialize};

use super::{
    add::{check_addresses, check_gateways},
    spoof_filter,
};
use crate::{
    change::Change,
    edit::Edit,
    firewall::GroupNames,
    locks::{LockName, Locks},
    model::Cluster,
    names::NetworkName,
    networks::{MacPrefix, Network, Subnet6},
    ops::{
        CheckInput, HookObject, HookRow, Hooks, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        common::{allocation, hooks},
        examples,
        firewall::attachments,
    },
};

/// The operation that modifies a network. Absent fields are left unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkModify {
    pub name: NetworkName,
    pub gateway: Option<Change<Ipv4Addr>>,
    /// IPv6 addresses.
    pub subnet6: Option<Change<Subnet6>>,
    /// The router among those.
    pub gateway6: Option<Change<Ipv6Addr>>,
    /// What MAC addresses begin with, of instances that come into it from now on.
    pub mac_prefix: Option<Change<MacPrefix>>,
    /// Addresses that no instance gets any more.
    pub reserve: Vec<Ipv4Addr>,
    /// Addresses that instances may get again.
    pub release: Vec<Ipv4Addr>,
    /// Replaces the name servers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub dns: Option<Vec<IpAddr>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub spoof_filter: Option<bool>,
    /// Replaces its security groups.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub security_groups: Option<GroupNames>,
}

/// The network before and after.
#[derive(Debug)]
pub struct Checked {
    before: Network,
    after: Network,
}

impl NetworkModify {
    fn is_nothing(&self) -> bool {
        let NetworkModify {
            name: _,
            gateway,
            subnet6,
            gateway6,
            mac_prefix,
            reserve,
            release,
            dns,
            spoof_filter,
            security_groups,
        } = self;
        let lists = reserve.is_empty() && release.is_empty() && dns.is_none();
        gateway.is_none()
            && subnet6.is_none()
            && gateway6.is_none()
            && mac_prefix.is_none()
            && spoof_filter.is_none()
            && security_groups.is_none()
            && lists
    }

    /// Reserving what is reserved, or releasing what is not, is a mistake.
    fn check_reserved(&self, before: &Network) -> Result<(), Refusal> {
        let name = &before.name;
        if let Some(ip) = self.reserve.iter().find(|ip| before.reserved.contains(ip)) {
            return Err(Refusal::already_exists(format!(
                "the address {ip} is already reserved in network {name}"
            )));
        }
        if let Some(ip) = self.release.iter().find(|ip| !before.reserved.contains(ip)) {
            return Err(Refusal::wrong_state(format!("the address {ip} is not reserved in network {name}")));
        }
        Ok(())
    }
}

/// Refuses to withhold what an instance has.
fn check_instances(cluster: &Cluster, after: &Network) -> Result<(), Refusal> {
    for instance in cluster.instances_in(after.uuid) {
        let mut ips =
            instance.nics.iter().filter(|nic| nic.network == Some(after.uuid)).filter_map(|nic| nic.ip);
        if let Some((ip, why)) = ips.find_map(|ip| Some((ip, allocation::fits(after, ip).err()?))) {
            return Err(Refusal::in_use(format!(
                "instance {} has the address {ip}, and after this change {why}",
                instance.name
            )));
        }
    }
    Ok(())
}

impl Operation for NetworkModify {
    const ROW: Row = Row {
        op_id: "OP_NETWORK_MODIFY",
        title: "change of network",
        action: "modify network",
        object: ObjectKind::Network,
        required_role: RequiredRole::Operator,
        command: "gnt-network modify",
        hooks1: None,
        hooks2: Some(HookRow::both("network-modify", "OP_NETWORK_SET_PARAMS", hooks::MASTER)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        let locks = Locks::within_cluster().exclusive(LockName::Network(&self.name));
        if self.subnet6.is_some() { locks.exclusive(LockName::Subnets) } else { locks }
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let before = allocation::network(given.cluster, &self.name)?.clone();
        if self.is_nothing() {
            let words = "specify a gateway, an IPv6 subnet, a MAC prefix, name servers, a spoof filter, security groups or reserved addresses";
            return Err(Refusal::invalid(format!("nothing to change: {words}")));
        }
        self.check_reserved(&before)?;
        let mut after = Network {
            gateway: Change::apply(&self.gateway, &before.gateway),
            subnet6: Change::apply(&self.subnet6, &before.subnet6),
            gateway6: Change::apply(&self.gateway6, &before.gateway6),
            mac_prefix: Change::apply(&self.mac_prefix, &before.mac_prefix),
            dns: self.dns.as_ref().unwrap_or(&before.dns).clone(),
            spoof_filter: self.spoof_filter.unwrap_or(before.spoof_filter),
            security_groups: self.security_groups.as_ref().unwrap_or(&before.security_groups).clone(),
            ..before.clone()
        };
        after.reserved.extend(&self.reserve);
        after.reserved.retain(|ip| !self.release.contains(ip));
        check_addresses(given.cluster, &after)?;
        check_instances(given.cluster, &after)?;
        if let Some(groups) = &self.security_groups {
            attachments::check_network(given.cluster, groups)?;
        }
        if after.gateway != before.gateway || after.gateway6 != before.gateway6 {
            check_gateways(given.cluster, &after)?;
        }
        Ok(Checked { before, after })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        Hooks::on_master(given, HookObject::Network(Box::new(checked.before.clone())))
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let mut plan = Plan::new();
        if checked.before.spoof_filter != checked.after.spoof_filter {
            plan.warnings.extend(spoof_filter::network_warnings(given.cluster, &checked.after));
        }
        if checked.before.security_groups != checked.after.security_groups {
            plan.warnings.extend(spoof_filter::group_warning(given.cluster, &checked.after));
        }
        plan.edit(Edit::NetworkPut { network: Box::new(checked.after.clone()) })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let gateway = NetworkModify {
            name: examples::network_name("lan"),
            gateway: Some(Change::Set(Ipv4Addr::from([198, 51, 100, 253]))),
            subnet6: None,
            gateway6: None,
            mac_prefix: Some(Change::Clear),
            reserve: vec![Ipv4Addr::from([198, 51, 100, 3])],
            release: vec![Ipv4Addr::from([198, 51, 100, 2])],
            dns: Some(vec![IpAddr::from([198, 51, 100, 53])]),
            spoof_filter: Some(true),
            security_groups: Some(GroupNames::from_iter([examples::label("ssh")])),
        };
        let range = NetworkModify {
            gateway: Some(Change::Clear),
            subnet6: Some(Change::Set(Subnet6::parse("2001:db8:3::/64").expect("a range"))),
            gateway6: Some(Change::Set("2001:db8:3::1".parse().expect("an address"))),
            mac_prefix: None,
            reserve: Vec::new(),
            release: Vec::new(),
            ..gateway.clone()
        };
        [gateway, range]
            .map(|op| (examples::with_firewall(examples::networked()), examples::context(), op))
            .into()
    }
}

#[cfg(test)]
mod tests {
    use std::net::IpAddr;

    use super::*;

    #[test]
    fn refusals() {
        let check = |change: &dyn Fn(&mut NetworkModify), text: &str| {
            let (cluster, context, op) = NetworkModify::examples().remove(0);
            let mut op = NetworkModify {
                gateway: None,
                mac_prefix: None,
                reserve: Vec::new(),
                release: Vec::new(),
                dns: None,
                spoof_filter: None,
                security_groups: None,
                ..op
            };
            change(&mut op);
            examples::refused(&op, &cluster, &context, &cluster.master, text);
        };
        let ip = |last: u8| Ipv4Addr::from([198, 51, 100, last]);
        check(&|_| (), "nothing to change");
        check(&|op| op.dns = Some(vec![ip(53).into(); 9]), "at most 8 name servers");
        check(&|op| op.dns = Some(vec![Ipv4Addr::UNSPECIFIED.into()]), "0.0.0.0 is not a host address");
        check(&|op| op.name = examples::network_name("lann"), "there is no network lann; did you mean lan?");
        check(&|op| op.reserve = vec![ip(2)], "the address 198.51.100.2 is already reserved in network lan");
        check(&|op| op.release = vec![ip(3)], "the address 198.51.100.3 is not reserved in network lan");
        check(&|op| op.reserve = vec![ip(1)], "instance web1 has the address 198.51.100.1");
        check(&|op| op.gateway = Some(Change::Set(ip(1))), "instance web1 has the address 198.51.100.1");
        check(
            &|op| op.gateway = Some(Change::Set([192, 0, 2, 1].into())),
            "the gateway 192.0.2.1 is not a host address",
        );
    }

    #[test]
    fn a_range_that_an_instance_has_its_address_of_stays() {
        let (mut cluster, context, mut op) = NetworkModify::examples().remove(1);
        let network = cluster.networks.values_mut().find(|network| network.name == op.name).unwrap();
        network.subnet6 = Some(Subnet6::parse("2001:db8:1::/64").unwrap());
        let uuid = network.uuid;
        let web = cluster.instances.get_mut(&examples::instance_name("web1")).unwrap();
        let ip = Some(IpAddr::V6("2001:db8:1::7".parse().unwrap()));
        web.nics.push(crate::model::Nic { network: Some(uuid), ip, ..web.nics[0].clone() });
        (op.subnet6, op.gateway6) = (Some(Change::Clear), None);
        let text = "instance web1 has the address 2001:db8:1::7";
        examples::refused(&op, &cluster, &context, &cluster.master, text);
    }
}
