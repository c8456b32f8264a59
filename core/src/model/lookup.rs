//! Lookups in the configuration: where objects are, and how they relate to each other.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
};

use uuid::Uuid;

use super::{Cluster, Export, Instance, Nic, Node};
use crate::{
    calls::CopyEndpoint,
    groups::Group,
    hypervisor::HypervisorNeeds,
    names::{GroupName, NetworkName, NodeName},
    networks::{Connection, Network},
    params::resolve,
    tags::{Tagged, Tags},
};

impl Cluster {
    /// Instances whose primary is this node.
    pub fn primaries_on<'a>(&'a self, node: &'a NodeName) -> impl Iterator<Item = &'a Instance> {
        self.instances.values().filter(move |i| i.primary == *node)
    }

    /// Instances with a mirror component on this node.
    pub fn secondaries_on<'a>(&'a self, node: &'a NodeName) -> impl Iterator<Item = &'a Instance> {
        self.instances
            .values()
            .filter(move |i| i.disks.iter().any(|disk| disk.mirrors.iter().any(|m| m.node == *node)))
    }

    /// How many MiB an image has; `None` for one that is not in the configuration.
    pub fn image_mib(&self, image: &CopyEndpoint) -> Option<u64> {
        match image {
            CopyEndpoint::Disk { disk: volume } => {
                let mut disks = self.instances.values().flat_map(|instance| &instance.disks);
                disks.find(|disk| disk.has_volume(volume.name)).map(|disk| disk.size_mib)
            }
            // The node checks these against the size in the call.
            CopyEndpoint::Backup(_) => None,
            CopyEndpoint::Export { export: uuid, name } => {
                let export = self.exports.values().find(|export| export.uuid == *uuid)?;
                let mut disks = export.disks.iter().enumerate();
                disks.find(|(index, _)| Export::image(*index) == *name).map(|(_, disk)| disk.size_mib)
            }
        }
    }

    /// Whether an instance has copies that must follow what its guest writes.
    pub fn copies_follow(&self, instance: &Instance) -> bool {
        self.hypervisor.writes_to_disks() && instance.template.has_copies()
    }

    /// Returns the capabilities that a node needs to run guests with the cluster's defaults.
    pub fn hypervisor_needs(&self) -> HypervisorNeeds {
        HypervisorNeeds { kind: self.hypervisor, accel: resolve(&[&self.defaults.hv]).accelerator() }
    }

    /// A group by its name.
    pub fn group_named(&self, name: &GroupName) -> Option<&Group> {
        self.groups.values().find(|group| group.name == *name)
    }

    /// The group that a node is in.
    pub fn group_of(&self, node: &NodeName) -> Option<&Group> {
        self.groups.get(&self.nodes.get(node)?.group)
    }

    /// The nodes of a group.
    pub fn nodes_in(&self, group: Uuid) -> impl Iterator<Item = &Node> {
        self.nodes.values().filter(move |node| node.group == group)
    }

    /// A network by its name.
    pub fn network_named(&self, name: &NetworkName) -> Option<&Network> {
        self.networks.values().find(|network| network.name == *name)
    }

    /// Returns the network that a NIC is in.
    pub fn network_of(&self, nic: &Nic) -> Option<&Network> {
        self.networks.get(&nic.network?)
    }

    /// Returns the connection of a NIC's network to a node's group.
    pub fn connection_of(&self, node: &NodeName, nic: &Nic) -> Option<&Connection> {
        self.network_of(nic)?.groups.get(&self.nodes.get(node)?.group)
    }

    /// Iterates over the instances that have a NIC in a network.
    pub fn instances_in(&self, network: Uuid) -> impl Iterator<Item = &Instance> {
        let is_in = move |nic: &Nic| nic.network == Some(network);
        self.instances.values().filter(move |instance| instance.nics.iter().any(is_in))
    }

    /// The addresses of a network that instances may have and nobody has, in order.
    pub fn free_addresses<'a>(&'a self, network: &'a Network) -> impl Iterator<Item = Ipv4Addr> + 'a {
        let of_nodes = self.nodes.values().flat_map(|node| [node.primary_ip, node.secondary_ip]);
        let of_master = self.master_address.iter().map(|address| address.ip.ip());
        let of_ganeti = self.in_ganeti().flat_map(|it| it.ips.iter().copied());
        let taken: BTreeSet<IpAddr> =
            of_nodes.chain(of_master).chain(of_ganeti).map(|ip| ip.to_canonical()).collect();
        let is_free = move |ip| !taken.contains(&ip) && self.instances.with_ip(ip).is_none();
        network.pool().filter(move |ip| is_free(IpAddr::V4(*ip)))
    }

    /// The tags of something; `None` where it is not there.
    pub fn tags_of(&self, object: &Tagged) -> Option<&Tags> {
        match object {
            Tagged::Cluster => Some(&self.tags),
            Tagged::Node(name) => self.nodes.get(name).map(|node| &node.tags),
            Tagged::Instance(name) => self.instances.get(name).map(|instance| &instance.tags),
            Tagged::Group(uuid) => self.groups.get(uuid).map(|group| &group.tags),
            Tagged::Network(uuid) => self.networks.get(uuid).map(|network| &network.tags),
        }
    }

    /// The same, to be changed.
    pub(crate) fn tags_mut(&mut self, object: &Tagged) -> Option<&mut Tags> {
        match object {
            Tagged::Cluster => Some(&mut self.tags),
            Tagged::Node(name) => self.nodes.get_mut(name).map(|node| &mut node.tags),
            Tagged::Instance(name) => self.instances.get_mut(name).map(|instance| &mut instance.tags),
            Tagged::Group(uuid) => self.groups.get_mut(uuid).map(|group| &mut group.tags),
            Tagged::Network(uuid) => self.networks.get_mut(uuid).map(|network| &mut network.tags),
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::{master_address::MasterAddress, ops::examples};

    #[test]
    fn the_pool_leaves_out_the_master_address() {
        let mut cluster = examples::networked();
        let network = cluster.network_named(&examples::network_name("lan")).unwrap().clone();
        let first = cluster.free_addresses(&network).next().unwrap();
        let ip = first.to_string().parse().unwrap();
        cluster.master_address = Some(MasterAddress { ip, ..examples::master_address() });
        assert!(cluster.free_addresses(&network).all(|free| free != first));
    }
}
