//! The tap devices of this node, and what the policy says of each.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use muster_core::{
    firewall::{GroupNames, NicKey, NodePolicy},
    params::IpPrefix,
    spec::NicSpec,
};

use crate::network::{filter, tap::Device};

#[derive(Debug, Clone)]
pub(super) struct Port {
    pub(super) device: Device,
    pub(super) nic: NicSpec,
}

/// By the index of the device.
pub(super) type Ports = BTreeMap<u32, Port>;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Filtering {
    Open,
    Groups(GroupNames),
    /// The NIC had groups, but the configuration no longer has it in this network.
    Closed,
}

/// The master's policy, with what earlier ones have left.
#[derive(Debug, Clone, Default)]
pub(super) struct Policy {
    pub(super) digest: String,
    pub(super) current: NodePolicy,
    /// The NICs of running guests that had groups in an earlier policy, and that this one does not list.
    pub(super) closed: BTreeSet<NicKey>,
}

impl Port {
    pub(super) fn key(&self) -> NicKey {
        NicKey { nic: self.nic.id, network: self.nic.network }
    }

    /// Whether the NIC had groups when it was connected.
    pub(super) fn came_with_groups(&self) -> bool {
        !self.nic.params.security_groups.is_empty()
    }
}

impl Policy {
    pub(super) fn filtering(&self, port: &Port) -> Filtering {
        match self.current.nics.get(&port.key()) {
            Some(groups) if groups.is_empty() => Filtering::Open,
            Some(groups) => Filtering::Groups(groups.clone()),
            None if self.closed.contains(&port.key()) => Filtering::Closed,
            None if self.current.is_in_use && port.came_with_groups() => Filtering::Closed,
            None => Filtering::Open,
        }
    }

    pub(super) fn filters(&self, port: &Port) -> bool {
        self.filtering(port) != Filtering::Open
    }

    /// Returns the policy that follows this one.
    pub(super) fn followed_by(&self, digest: String, next: NodePolicy, ports: &Ports) -> Policy {
        let filtered = ports.values().filter(|port| self.filters(port)).map(Port::key);
        let closed = filtered.filter(|key| next.is_in_use && !next.nics.contains_key(key)).collect();
        Policy { digest, current: next, closed }
    }

    /// Returns a port as the spoof filter must see it: its groups are those of now, not those of its start.
    pub(super) fn for_spoof_filter(&self, port: &Port) -> (Device, NicSpec) {
        let mut nic = port.nic.clone();
        nic.params.security_groups = GroupNames::default();
        nic.params.spoof_filter |= self.filters(port);
        (port.device.clone(), nic)
    }
}

/// Finds the port that has an address.
pub(super) struct Owners {
    hosts: BTreeMap<IpAddr, u32>,
    /// From the longest.
    prefixes: Vec<(IpPrefix, u32)>,
}

impl Owners {
    pub(super) fn of<'a>(ports: impl Iterator<Item = &'a Port>) -> Self {
        let mut owners = Owners { hosts: BTreeMap::new(), prefixes: Vec::new() };
        for port in ports {
            for prefix in filter::sources(&port.nic).ips {
                if prefix == IpPrefix::host(prefix.first()) {
                    owners.hosts.insert(prefix.first(), port.device.index());
                } else {
                    owners.prefixes.push((prefix, port.device.index()));
                }
            }
        }
        owners.prefixes.sort_by_key(|(prefix, _)| std::cmp::Reverse(prefix.mask()));
        owners
    }

    /// A prefix may contain other hosts too, so it counts only for an end that is known to be a filtered port.
    pub(super) fn find(&self, address: IpAddr, is_filtered: bool) -> Option<u32> {
        if let Some(index) = self.hosts.get(&address) {
            return Some(*index);
        }
        if !is_filtered {
            return None;
        }
        self.prefixes.iter().find(|(prefix, _)| prefix.contains(address)).map(|(_, index)| *index)
    }
}
