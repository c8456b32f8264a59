//! Network lookups, checks of which nodes a network reaches, and allocation of IP and MAC addresses to instances.

use std::net::IpAddr;

use uuid::Uuid;

use crate::{
    locks::{LockName, Locks},
    model::{Cluster, Instance},
    names::{InstanceName, NetworkName, NodeName},
    networks::Network,
    ops::{CheckInput, Refusal, addresses, lookup},
};

/// A network by its name, or a refusal with the nearest known name.
pub(crate) fn network<'a>(cluster: &'a Cluster, name: &NetworkName) -> Result<&'a Network, Refusal> {
    let known = || cluster.networks.values().map(|network| network.name.as_str());
    cluster.network_named(name).ok_or_else(|| lookup::unknown("network", name.as_str(), known()))
}

/// Refuses a name that a network has.
pub(crate) fn name_free(cluster: &Cluster, name: &NetworkName) -> Result<(), Refusal> {
    match cluster.network_named(name) {
        Some(_) => Err(Refusal(format!("network {name} already exists"))),
        None => Ok(()),
    }
}

/// The properties of an instance that depend on its network.
#[derive(Debug)]
pub(crate) struct NicAssignment {
    pub(crate) network: Option<Uuid>,
    pub(crate) ip: Option<IpAddr>,
    pub(crate) mac: String,
}

/// The source of an instance's IP address.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum NicRequest {
    None,
    Address(IpAddr),
    /// The first of its network that nobody has.
    Pool,
}

/// The locks for an address in a network, or outside all of them.
pub(crate) fn lock(locks: Locks, network: Option<&NetworkName>, wanted: NicRequest) -> Locks {
    let locks = match wanted {
        // No node may get the address in the meantime.
        NicRequest::Address(ip) => locks.exclusive(LockName::Ip(ip)).shared(LockName::NodeAddresses),
        NicRequest::Pool => locks.shared(LockName::NodeAddresses),
        NicRequest::None => locks,
    };
    match (network, wanted) {
        (Some(network), NicRequest::Pool) => {
            locks.exclusive(LockName::Network(network)).shared(LockName::InstanceNetworks)
        }
        (Some(network), NicRequest::Address(_) | NicRequest::None) => {
            locks.shared(LockName::Network(network)).shared(LockName::InstanceNetworks)
        }
        (None, NicRequest::Address(_)) => locks.shared(LockName::Subnets),
        (None, NicRequest::Pool | NicRequest::None) => locks,
    }
}

/// Refuses a node on which a network can't be had.
pub(crate) fn reaches(cluster: &Cluster, network: &Network, node: &NodeName) -> Result<(), Refusal> {
    let group = cluster.group_of(node);
    if group.is_some_and(|group| network.groups.contains_key(&group.uuid)) {
        return Ok(());
    }
    let group = group.map(|group| group.name.to_string()).unwrap_or_default();
    Err(Refusal(format!(
        "network {} is not connected to group {group}, which contains node {node}; \
         to connect it: gnt-network connect {} {group}",
        network.name, network.name
    )))
}

/// Refuses a node on which an instance could not have its network.
pub(crate) fn node_for(cluster: &Cluster, instance: &Instance, node: &NodeName) -> Result<(), Refusal> {
    match cluster.network_of(instance) {
        Some(network) => reaches(cluster, network, node),
        None => Ok(()),
    }
}

/// The address of an instance in a network, or outside all of them.
pub(crate) fn address(
    given: CheckInput<'_>,
    network: Option<&Network>,
    wanted: NicRequest,
    own: &InstanceName,
) -> Result<Option<IpAddr>, Refusal> {
    let cluster = given.cluster;
    match (wanted, network) {
        (NicRequest::None, _) => Ok(None),
        (NicRequest::Pool, None) => {
            Err(Refusal("an address from the pool requires a network: specify one (--network)".to_owned()))
        }
        (NicRequest::Pool, Some(network)) => match cluster.free_addresses(network).next() {
            Some(ip) => Ok(Some(ip.into())),
            None => {
                Err(Refusal(format!("network {} ({}) has no free address", network.name, network.subnet)))
            }
        },
        (NicRequest::Address(ip), Some(network)) => {
            fits(network, ip)?;
            addresses::instance_address_free(cluster, ip, own)?;
            Ok(Some(ip))
        }
        (NicRequest::Address(ip), None) => {
            addresses::instance_address_free(cluster, ip, own)?;
            match cluster.networks.values().find(|network| network.contains(ip)) {
                Some(network) => Err(Refusal(format!(
                    "the address {ip} belongs to network {}: specify the network with the address (--network {})",
                    network.name, network.name
                ))),
                None => Ok(Some(ip)),
            }
        }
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
        return Err(Refusal(format!("the address {ip} is not in network {} ({range})", network.name)));
    }
    match network.withheld(ip) {
        Some(why) => Err(Refusal(format!(
            "an instance cannot use the address {ip} of network {}: it is {why}",
            network.name
        ))),
        None => Ok(()),
    }
}

/// An instance's MAC address: its own or the drawn one, with the beginning that its network gives. Where another instance has
/// that, it is the next one that is free: of some thousand addresses whose ends are drawn from 16 million, two are the same.
pub(crate) fn mac(
    cluster: &Cluster,
    network: Option<&Network>,
    own: &str,
    name: &InstanceName,
) -> Result<String, Refusal> {
    let prefix = network.and_then(|network| network.mac_prefix.as_ref());
    let mac = prefix.map_or_else(|| own.to_owned(), |prefix| prefix.instead_of(own));
    let is_free =
        |mac: &String| cluster.instances.with_mac(mac).is_none_or(|instance| instance.name == *name);
    let (prefix, end) = mac.split_at(mac.len().saturating_sub("00:00:00".len()));
    let first = u32::from_str_radix(&end.replace(':', ""), 16).unwrap_or_default();
    let mut all = (0..=0xff_ffff).map(|step| {
        let [_, a, b, c] = ((first + step) & 0xff_ffff).to_be_bytes();
        format!("{prefix}{a:02x}:{b:02x}:{c:02x}")
    });
    all.find(is_free).ok_or_else(|| Refusal(format!("all MAC addresses with the prefix {prefix} are in use")))
}
