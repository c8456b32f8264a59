//! The checkers on the configuration and on where guests run.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::model::{Cluster, Instance, Node, NodeMode};
use muster_master::store::cluster_from;
use uuid::Uuid;

use super::{
    check::Checker,
    holdings::{Guest, RunState},
    process::node_id,
    world::Simulation,
};

impl Simulation {
    /// A commit is published: it is what is stored and what the engine has, and it keeps the rules.
    pub(crate) fn see_published(&mut self) {
        let Some(process) = &self.process else { return };
        let stored = self.disk.borrow().with_records(cluster_from);
        let engine = process.driver.engine().cluster();
        let published = process.cluster.clone();
        let is_stored = stored.as_ref().is_ok_and(|stored| *stored == published);
        let is_known = engine == published.as_ref();
        if !is_stored || !is_known {
            let what = format!("published {published:?}, stored {stored:?}, engine {engine:?}");
            self.context.violate(Checker::StoreHoldsWhatIsPublished, what);
        }
        if let Some(cluster) = published {
            self.check_configuration(&cluster);
            self.check_capacity(&cluster);
            self.switch_marked_off(&cluster);
            self.see_offline(&cluster);
            self.seen = cluster;
        }
    }

    /// Whoever has a node marked offline keeps it switched off until it is marked: where all healed while the job still
    /// waited, and guests were started there since, that is made good here.
    fn switch_marked_off(&mut self, cluster: &Cluster) {
        let was_offline = |node: &Node| self.seen.nodes.get(&node.name).is_some_and(|seen| seen.offline);
        let marked = cluster.nodes.values().filter(|node| node.offline && !was_offline(node));
        let marked: Vec<_> = marked.map(|node| node_id(&node.name)).collect();
        for node in marked {
            if !self.nodes[node].fenced {
                self.take_power(node);
                self.give_power(node);
            }
        }
    }

    /// Remembers when a node was marked offline, last.
    pub(crate) fn see_offline(&mut self, cluster: &Cluster) {
        let now = self.context.now();
        for node in self.seen.nodes.values().chain(cluster.nodes.values()).filter(|node| node.offline) {
            self.tracks.offline_ms.insert(node.name.clone(), now);
        }
    }

    pub(crate) fn check_configuration(&mut self, cluster: &Cluster) {
        if let Err(what) = check(cluster) {
            self.context.violate(Checker::ConfigurationHolds, what);
        }
        if self.options.storage {
            self.check_saved(cluster);
        }
    }

    pub(crate) fn check_guest_runs_once(&mut self) {
        let mut twice = Vec::new();
        // What a node that lies runs on is nobody's to say.
        let honest: Vec<_> = self.nodes.iter().filter(|node| !node.lies).collect();
        for (index, node) in honest.iter().enumerate() {
            for other in &honest[index + 1..] {
                let runs = |guest: &Guest| guest.state != RunState::Incoming;
                let both =
                    node.holdings.guests.iter().filter(|(uuid, guest)| {
                        runs(guest) && other.holdings.guests.get(uuid).is_some_and(runs)
                    });
                twice.extend(both.map(|(guest, _)| (*guest, node.name.clone(), other.name.clone())));
            }
        }
        for (guest, one, other) in twice {
            let what = format!("guest {guest} runs on {one} and on {other}");
            self.context.violate(Checker::GuestRunsOnce, what);
        }
    }
}

/// Checks that no two devices of an instance share a slot, and no two replicas an ID.
fn check_devices(instance: &Instance) -> Result<(), String> {
    let name = &instance.name;
    let mut slots = BTreeSet::new();
    for slot in instance.disks.iter().map(|disk| disk.slot).chain(instance.nics.iter().map(|nic| nic.slot)) {
        if !slots.insert(slot) {
            return Err(format!("instance {name} has two devices in the slot {slot}"));
        }
    }
    let mut copies = BTreeSet::new();
    for copy in instance.disks.iter().flat_map(|disk| &disk.mirrors) {
        if !copies.insert(copy.id) || copy.id >= instance.next_mirror_id {
            return Err(format!("instance {name} has the copy {} twice, or out of turn", copy.id));
        }
    }
    if instance.template.has_disks() == instance.disks.is_empty() {
        return Err(format!("instance {name} has disks that do not match its template: {instance:?}"));
    }
    Ok(())
}

/// The rules of a configuration.
fn check(cluster: &Cluster) -> Result<(), String> {
    let mut uuids = BTreeSet::new();
    let mut once = |what: &str, uuid: Uuid| {
        if uuids.insert(uuid) { Ok(()) } else { Err(format!("{what} {uuid} has the uuid of something else")) }
    };
    once("cluster", cluster.uuid)?;
    let mut addresses: BTreeMap<std::net::IpAddr, String> = BTreeMap::new();
    let mut take = |ip: std::net::IpAddr, owner: String| match addresses.insert(ip, owner.clone()) {
        Some(other) if other != owner => Err(format!("{owner} and {other} both have the address {ip}")),
        Some(_) | None => Ok(()),
    };
    for (name, node) in &cluster.nodes {
        once("node", node.uuid)?;
        take(node.primary_ip, format!("node {name}"))?;
        take(node.secondary_ip, format!("node {name}"))?;
        if *name != node.name || node.fingerprints.is_empty() || (node.offline && node.drained) {
            return Err(format!("node {name} is odd: {node:?}"));
        }
    }
    if cluster
        .nodes
        .get(&cluster.master)
        .is_none_or(|node| node.offline || (node.drained && node.mode() != Some(NodeMode::Maintenance)))
    {
        return Err(format!("the master {} is no node that can work", cluster.master));
    }
    let anew = cluster.instances.iter().map(|(name, instance)| (name.clone(), instance.clone())).collect();
    if cluster.instances != anew {
        return Err("instances are not found by the addresses that they have".to_owned());
    }
    let mut macs = BTreeSet::new();
    for (name, instance) in &cluster.instances {
        once("instance", instance.uuid)?;
        if *name != instance.name || (instance.up && instance.offline) {
            return Err(format!("instance {name} is odd: {instance:?}"));
        }
        check_devices(instance)?;
        for nic in &instance.nics {
            once("NIC", nic.id)?;
            if !macs.insert(nic.mac) {
                return Err(format!("instance {name} has the MAC address {} of another NIC", nic.mac));
            }
            nic.ip.map_or(Ok(()), |ip| take(ip, format!("NIC {} of instance {name}", nic.id)))?;
        }
        let secondaries = instance.secondaries();
        let mut nodes = secondaries.iter().chain([&instance.primary]);
        if secondaries.len() > 1 || secondaries.contains(&instance.primary) {
            return Err(format!("instance {name} has its copies on {secondaries:?}"));
        }
        if let Some(gone) = nodes.find(|node| !cluster.nodes.contains_key(*node)) {
            return Err(format!("instance {name} is on {gone}, which is no node"));
        }
        instance.snapshot_disks().try_for_each(|(_, disk)| once("snapshot", disk.volume.name))?;
        for disk in &instance.disks {
            once("disk", disk.id)?;
            once("volume", disk.volume.name)?;
            disk.mirrors.iter().try_for_each(|copy| once("copy", copy.volume.name))?;
        }
    }
    cluster.exports.keys().try_for_each(|uuid| once("export", *uuid))?;
    check_exports(cluster)
}

fn check_exports(cluster: &Cluster) -> Result<(), String> {
    let mut exported = BTreeSet::new();
    for (uuid, export) in &cluster.exports {
        let is_alone = exported.insert((
            &export.instance,
            &export.node,
            export.generation.as_ref().map(|it| (it.directory, it.number)),
        ));
        if *uuid != export.uuid || !is_alone || !cluster.nodes.contains_key(&export.node) {
            return Err(format!("export {uuid} is odd: {export:?}"));
        }
    }
    Ok(())
}
