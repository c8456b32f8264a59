//! The groups of a NIC, and the addresses by which rules recognise a member.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv6Addr},
};

use super::{GroupNames, Rule, SecurityGroup, TapModes};
use crate::{
    hypervisor::HypervisorKind,
    model::{Cluster, Instance, Nic},
    names::SecurityGroupName,
    networks::slaac_address,
    params::{AllowedAddresses, IpPrefix, NicMode, ParamValue, resolve},
    refusal::Refusal,
};

const LINK_LOCAL: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0);

impl Nic {
    /// Lists the single addresses among its `allowed_addresses`.
    pub(crate) fn allowed_hosts(&self) -> Vec<IpAddr> {
        let allowed =
            self.params.get("allowed_addresses").and_then(AllowedAddresses::parse).unwrap_or_default();
        allowed.ips.iter().filter(|it| **it == IpPrefix::host(it.first())).map(|it| it.first()).collect()
    }

    /// Returns the groups that it has itself.
    pub fn own_groups(&self) -> GroupNames {
        self.params.get("security_groups").and_then(GroupNames::parse).unwrap_or_default()
    }
}

impl Cluster {
    /// Looks a group up. A refusal suggests only the groups that the same owner can use.
    pub fn security_group(&self, name: &SecurityGroupName) -> Result<&SecurityGroup, Refusal> {
        self.security_groups.get(name).ok_or_else(|| {
            let owner = name.project().map(String::from).unwrap_or_default();
            let usable = self.security_groups.keys().filter(|it| it.is_usable_in(&owner));
            Refusal::unknown("security group", name.as_str(), usable.map(SecurityGroupName::as_str))
        })
    }

    /// Iterates over a group's rules. A group that does not exist has none.
    pub fn rules_of(&self, name: &SecurityGroupName) -> impl Iterator<Item = &Rule> + use<'_> {
        self.security_groups.get(name).into_iter().flat_map(|group| &group.rules)
    }

    /// Returns the groups that a NIC gets from its network. A project's group applies only to that project's instances.
    pub fn inherited_groups(&self, instance: &Instance, nic: &Nic) -> GroupNames {
        let attached = self.network_of(nic).into_iter().flat_map(|network| network.security_groups.iter());
        attached.filter(|name| name.is_usable_in(self.project_name(instance.project))).cloned().collect()
    }

    /// Returns the groups that a NIC has itself or through its network.
    pub fn groups_of(&self, instance: &Instance, nic: &Nic) -> GroupNames {
        nic.own_groups().0.into_iter().chain(self.inherited_groups(instance, nic).0).collect()
    }

    /// Returns the mode in which the node connects a NIC.
    pub fn mode_of(&self, instance: &Instance, nic: &Nic) -> NicMode {
        resolve(&[&self.defaults.nic, &self.connected_layer(instance, nic).1]).mode
    }

    /// Returns the groups that filter a NIC: none unless it has a tap device.
    pub fn enforced_groups(&self, instance: &Instance, nic: &Nic) -> GroupNames {
        let groups = self.groups_of(instance, nic);
        if groups.is_empty() || self.mode_of(instance, nic).has_tap() {
            groups
        } else {
            GroupNames::default()
        }
    }

    /// Returns the modes in which an instance's node must enforce groups.
    pub fn firewall_needs(&self, instance: &Instance) -> TapModes {
        if self.hypervisor == HypervisorKind::Fake {
            return TapModes::default();
        }
        let filtered = instance.nics.iter().filter(|nic| !self.groups_of(instance, nic).is_empty());
        filtered.fold(TapModes::default(), |modes, nic| modes.with(self.mode_of(instance, nic)))
    }

    /// Lists the addresses that stand for a NIC as a member, with its `ip` first. Prefixes among its `allowed_addresses` are
    /// left out: a router's 0.0.0.0/0 would make every host a member.
    pub fn member_addresses(&self, nic: &Nic) -> Vec<IpAddr> {
        let subnet = self.network_of(nic).and_then(|it| it.subnet6).filter(|it| it.prefix() == 64);
        let mut all = Vec::from_iter(nic.ip);
        all.extend(subnet.map(|it| IpAddr::V6(slaac_address(it.first(), nic.mac))));
        all.extend(nic.allowed_hosts());
        all.push(IpAddr::V6(slaac_address(LINK_LOCAL, nic.mac)));
        all
    }

    /// Iterates over the NICs that have a group, each with its instance and its index.
    pub fn members_of<'a>(
        &'a self,
        name: &'a SecurityGroupName,
    ) -> impl Iterator<Item = (&'a Instance, usize)> {
        self.instances.values().flat_map(move |instance| {
            let has_group =
                move |index: &usize| self.groups_of(instance, &instance.nics[*index]).0.contains(name);
            (0..instance.nics.len()).filter(has_group).map(move |index| (instance, index))
        })
    }

    /// Returns the addresses that `group:NAME` stands for.
    pub(super) fn addresses_of(&self, name: &SecurityGroupName) -> BTreeSet<IpAddr> {
        let filtered =
            self.members_of(name).filter(|(it, index)| self.mode_of(it, &it.nics[*index]).has_tap());
        filtered.flat_map(|(instance, index)| self.member_addresses(&instance.nics[index])).collect()
    }
}
