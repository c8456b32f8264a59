//! Lookups in the configuration: where objects are, and how they relate to each other.

use std::{
    collections::BTreeSet,
    net::{IpAddr, Ipv4Addr},
};

use uuid::Uuid;

use super::{Cluster, Disk, Instance, Node};
use crate::{
    calls::Image,
    groups::Group,
    names::{GroupName, NetworkName, NodeName},
    networks::{Connection, Network},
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
    pub fn image_mib(&self, image: &Image) -> Option<u64> {
        match image {
            Image::Disk { disk: uuid } => {
                let is_meant =
                    |disk: &&Disk| disk.uuid == *uuid || disk.mirrors.iter().any(|copy| copy.uuid == *uuid);
                let mut disks = self.instances.values().flat_map(|instance| &instance.disks);
                disks.find(is_meant).map(|disk| disk.size_mib)
            }
            Image::Export { export: uuid, name } => {
                let export = self.exports.values().find(|export| export.uuid == *uuid)?;
                export.disks.iter().find(|(disk, _)| disk.image() == *name).map(|(_, size_mib)| *size_mib)
            }
        }
    }

    /// Whether an instance has copies that must follow what its guest writes.
    pub fn copies_follow(&self, instance: &Instance) -> bool {
        self.hypervisor.kind.writes_to_disks() && instance.template.has_copies()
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

    /// The network that an instance is in.
    pub fn network_of(&self, instance: &Instance) -> Option<&Network> {
        self.networks.get(&instance.network?)
    }

    /// How an instance is connected to its network on its primary node.
    pub fn connection_of(&self, instance: &Instance) -> Option<&Connection> {
        let group = self.nodes.get(&instance.primary)?.group;
        self.network_of(instance)?.groups.get(&group)
    }

    /// The instances of a network.
    pub fn instances_in(&self, network: Uuid) -> impl Iterator<Item = &Instance> {
        self.instances.values().filter(move |instance| instance.network == Some(network))
    }

    /// The addresses of a network that instances may have and nobody has, in order.
    pub fn free_addresses<'a>(&'a self, network: &'a Network) -> impl Iterator<Item = Ipv4Addr> + 'a {
        let of_nodes = self.nodes.values().flat_map(|node| [node.primary_ip, node.secondary_ip]);
        let of_master = self.master_address.iter().map(|address| address.ip.ip());
        let of_nodes: BTreeSet<IpAddr> = of_nodes.chain(of_master).map(|ip| ip.to_canonical()).collect();
        let is_free = move |ip| !of_nodes.contains(&ip) && self.instances.with_ip(ip).is_none();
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
