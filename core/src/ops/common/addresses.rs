//! Checks that the IP address of a node or an instance is usable and unique.

use std::net::IpAddr;

use crate::{
    model::{Cluster, Instance},
    names::NodeName,
    ops::Refusal,
};

fn usable(ip: IpAddr) -> Result<(), Refusal> {
    let broadcast = match ip {
        IpAddr::V4(v4) => v4.is_broadcast(),
        IpAddr::V6(_) => false,
    };
    if ip.is_unspecified() || ip.is_multicast() || broadcast {
        return Err(Refusal::invalid(format!("{ip} is not a host address")));
    }
    Ok(())
}

/// Refuses an address that can't be a node's, or that another node, an instance or the master has.
pub(crate) fn node_address_free(cluster: &Cluster, ip: IpAddr, own: &NodeName) -> Result<(), Refusal> {
    usable(ip)?;
    not_the_masters(cluster, ip)?;
    no_nodes(cluster, ip, Some(own))?;
    no_instances(cluster, ip)
}

/// Refuses an address that can't be an instance's, or that a node, another instance or the master has.
pub(crate) fn instance_address_free(cluster: &Cluster, ip: IpAddr, own: &Instance) -> Result<(), Refusal> {
    usable(ip)?;
    not_the_masters(cluster, ip)?;
    no_nodes(cluster, ip, None)?;
    match cluster.instances.with_ip(ip) {
        Some(other) if other.name != own.name => {
            Err(Refusal::in_use(format!("{} already has the address {ip}", other.named_for(own.project))))
        }
        Some(_) | None => Ok(()),
    }
}

/// Refuses an address that a node or an instance has.
pub(crate) fn master_address_free(cluster: &Cluster, ip: IpAddr) -> Result<(), Refusal> {
    no_nodes(cluster, ip, None)?;
    no_instances(cluster, ip)
}

fn not_the_masters(cluster: &Cluster, ip: IpAddr) -> Result<(), Refusal> {
    match &cluster.master_address {
        Some(address) if address.ip.ip() == ip => Err(Refusal::in_use(format!("{ip} is the master address"))),
        Some(_) | None => Ok(()),
    }
}

fn no_nodes(cluster: &Cluster, ip: IpAddr, but: Option<&NodeName>) -> Result<(), Refusal> {
    let mut others = cluster.nodes.values().filter(|node| Some(&node.name) != but);
    match others.find(|node| node.addresses().iter().any(|own| own.to_canonical() == ip)) {
        Some(other) => Err(Refusal::in_use(format!("node {} already has the address {ip}", other.name))),
        None => Ok(()),
    }
}

fn no_instances(cluster: &Cluster, ip: IpAddr) -> Result<(), Refusal> {
    match cluster.instances.with_ip(ip) {
        Some(other) => Err(Refusal::in_use(format!("instance {} already has the address {ip}", other.name))),
        None => Ok(()),
    }
}
