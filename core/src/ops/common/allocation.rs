//! Network lookups, checks of which nodes a network reaches, and allocation of IP and MAC addresses to instances.

use std::net::IpAddr;

use crate::{
    devices::Mac,
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::{NetworkName, NodeName},
    networks::Network,
    ops::{IpChange, Refusal, common::addresses},
};

/// A network by its name, or a refusal with the nearest known name.
pub(crate) fn network<'a>(cluster: &'a Cluster, name: &NetworkName) -> Result<&'a Network, Refusal> {
    let known = || cluster.networks.values().map(|network| network.name.as_str());
    cluster.network_named(name).ok_or_else(|| Refusal::unknown("network", name.as_str(), known()))
}

/// Refuses a name that a network has.
pub(crate) fn name_free(cluster: &Cluster, name: &NetworkName) -> Result<(), Refusal> {
    match cluster.network_named(name) {
        Some(_) => {
            Err(Refusal::already_exists(format!("network {name} already exists")).about("network", name))
        }
        None => Ok(()),
    }
}

/// Adds the locks for a NIC's address in a network, or outside all of them.
pub(crate) fn lock(locks: Locks, network: Option<&NetworkName>, ip: Option<IpChange>) -> Locks {
    let locks = match ip {
        // No node may get the address in the meantime.
        Some(IpChange::Set(ip)) => locks.exclusive(LockName::Ip(ip)).shared(LockName::NodeAddresses),
        Some(IpChange::Pool) => locks.shared(LockName::NodeAddresses),
        Some(IpChange::Clear) | None => locks,
    };
    match (network, ip) {
        // `PendingAddresses` keeps parallel jobs from drawing the same address.
        (Some(network), _) => locks.shared(LockName::Network(network)).shared(LockName::InstanceNetworks),
        (None, Some(IpChange::Set(_))) => locks.shared(LockName::Subnets),
        (None, Some(IpChange::Pool | IpChange::Clear) | None) => locks,
    }
}

/// Refuses a node on which a network can't be had.
pub(crate) fn reaches(cluster: &Cluster, network: &Network, node: &NodeName) -> Result<(), Refusal> {
    let group = cluster.group_of(node);
    if group.is_some_and(|group| network.groups.contains_key(&group.uuid)) {
        return Ok(());
    }
    let group = group.map(|group| group.name.to_string()).unwrap_or_default();
    Err(Refusal::wrong_state(format!(
        "network {} is not connected to group {group}, which contains node {node}; \
         to connect it: gnt-network connect {} {group}",
        network.name, network.name
    ))
    .about("network", &network.name))
}

/// Refuses a node that one of the instance's networks does not reach.
pub(crate) fn node_for(cluster: &Cluster, instance: &Instance, node: &NodeName) -> Result<(), Refusal> {
    let mut networks = instance.nics.iter().filter_map(|nic| cluster.network_of(nic));
    networks.try_for_each(|network| reaches(cluster, network, node))
}

/// Returns the first free address of a network that the job has not `taken` itself.
pub(crate) fn from_pool(
    cluster: &Cluster,
    network: Option<&Network>,
    taken: impl Fn(IpAddr) -> bool,
) -> Result<IpAddr, Refusal> {
    let Some(network) = network else {
        return Err(Refusal::invalid(
            "an address from the pool requires a network: specify one (--network)".to_owned(),
        ));
    };
    let free = cluster.free_addresses(network).map(IpAddr::from).find(|ip| !taken(*ip));
    free.ok_or_else(|| {
        Refusal::no_capacity(format!("network {} ({}) has no free address", network.name, network.subnet))
            .about("network", &network.name)
    })
}

/// Checks that the instance `own` may have an address in a network, or outside all of them.
pub(crate) fn check_address(
    cluster: &Cluster,
    network: Option<&Network>,
    ip: IpAddr,
    own: &Instance,
) -> Result<(), Refusal> {
    if let Some(network) = network {
        fits(network, ip)?;
        return addresses::instance_address_free(cluster, ip, own);
    }
    addresses::instance_address_free(cluster, ip, own)?;
    match cluster.networks.values().find(|network| network.contains(ip)) {
        Some(Network { name, .. }) => Err(Refusal::invalid(format!(
            "the address {ip} belongs to network {name}: specify the network with the address (--network {name})"
        ))),
        None => Ok(()),
    }
}

/// Refuses an address that is not one for a network's instances.
pub(crate) fn fits(network: &Network, ip: IpAddr) -> Result<(), Refusal> {
    if !network.contains(ip) {
        let range = match (ip, network.subnet6) {
            (IpAddr::V4(_), _) => network.subnet.to_string(),
            (IpAddr::V6(_), Some(range)) => range.to_string(),
            (IpAddr::V6(_), None) => "it has no IPv6 subnet".to_owned(),
        };
        return Err(Refusal::invalid(format!(
            "the address {ip} is not in network {} ({range})",
            network.name
        )));
    }
    match network.withheld(ip) {
        Some(why) => Err(Refusal::invalid(format!(
            "an instance cannot use the address {ip} of network {}: it is {why}",
            network.name
        ))),
        None => Ok(()),
    }
}

/// Returns `start` with the network's prefix, or the next address that is not `taken`. Among a few thousand addresses that
/// are drawn from 16 million, two are likely to be equal.
pub(crate) fn free_mac(
    network: Option<&Network>,
    start: Mac,
    taken: impl Fn(Mac) -> bool,
) -> Result<Mac, Refusal> {
    let prefix = network.and_then(|network| network.mac_prefix.as_ref());
    let Mac([a, b, c, d, e, f]) = prefix.map_or(start, |prefix| prefix.instead_of(start));
    let first = u32::from_be_bytes([0, d, e, f]);
    let all = (0..=0xff_ffff).map(|step| {
        let [_, d, e, f] = (first + step).to_be_bytes();
        Mac([a, b, c, d, e, f])
    });
    let free = all.filter(|mac| mac.0 != [0; 6]).find(|mac| !taken(*mac));
    free.ok_or_else(|| {
        Refusal::no_capacity(format!("all MAC addresses with the prefix {a:02x}:{b:02x}:{c:02x} are in use"))
    })
}
