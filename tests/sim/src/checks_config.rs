//! The checkers on the configuration and on what nodes hold.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    calls::{Call, NodeCall},
    model::{Cluster, Instance, Node},
    names::NodeName,
    storage::VolumeRef,
};
use muster_master::store::cluster_from;
use uuid::Uuid;

use super::{
    check::Checker,
    holdings::{Guest, Holdings},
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
    }

    pub(crate) fn check_guest_runs_once(&mut self) {
        let mut twice = Vec::new();
        // What a node that lies runs on is nobody's to say.
        let honest: Vec<_> = self.nodes.iter().filter(|node| !node.lies).collect();
        for (index, node) in honest.iter().enumerate() {
            for other in &honest[index + 1..] {
                let both =
                    node.holdings.guests.keys().filter(|guest| other.holdings.guests.contains_key(guest));
                twice.extend(both.map(|guest| (*guest, node.name.clone(), other.name.clone())));
            }
        }
        for (guest, one, other) in twice {
            let what = format!("guest {guest} runs on {one} and on {other}");
            self.context.violate(Checker::GuestRunsOnce, what);
        }
    }

    /// What failed undos that were not made good and recorded cleanups name.
    fn undone(&self) -> Vec<Call> {
        let failed = self.tracks.failed_undos.values().flatten();
        failed.chain(self.seen.cleanups.values().map(|cleanup| &cleanup.call)).cloned().collect()
    }

    /// In the end: no file, guest or export that nobody knows of, and none missing.
    pub(crate) fn check_rest(&mut self) {
        let Some(process) = &self.process else { return };
        let Some(cluster) = process.cluster.clone() else { return };
        let undone = self.undone();
        let is_checked = |node: &&Node| !node.offline && !self.nodes[node_id(&node.name)].lies;
        for member in cluster.nodes.values().filter(is_checked) {
            if let Err(what) = self.check_node(&cluster, &member.name, &undone) {
                self.context.violate(Checker::NodesHoldWhatIsConfigured, what);
            }
            if let Err(what) = self.check_open_disks(&cluster, &member.name, &undone) {
                self.context.violate(Checker::GuestsHaveTheirDisksOpen, what);
            }
        }
    }

    fn check_open_disks(&self, cluster: &Cluster, name: &NodeName, undone: &[Call]) -> Result<(), String> {
        let (known, found) = (Holdings::of(cluster, name), &self.nodes[node_id(name)].holdings);
        let named = subjects(undone, name);
        let volumes = |guest: &Guest| -> Vec<Uuid> {
            guest.volumes.keys().filter(|volume| !named.contains(volume)).copied().collect()
        };
        for (uuid, guest) in found.guests.iter().filter(|(uuid, _)| !named.contains(uuid)) {
            let Some(configured) = known.guests.get(uuid).map(volumes) else { continue };
            if volumes(guest) != configured {
                return Err(format!(
                    "{name}: guest {uuid} has {:?} open instead of {configured:?}",
                    volumes(guest)
                ));
            }
        }
        Ok(())
    }

    fn check_node(&self, cluster: &Cluster, name: &NodeName, undone: &[Call]) -> Result<(), String> {
        let (known, found) = (Holdings::of(cluster, name), &self.nodes[node_id(name)].holdings);
        let mut named = subjects(undone, name);
        let differ = |what: &str, known: BTreeSet<Uuid>, found: BTreeSet<Uuid>, excused: &BTreeSet<Uuid>| {
            let odd: Vec<&Uuid> =
                known.symmetric_difference(&found).filter(|uuid| !excused.contains(uuid)).collect();
            let is_known = |uuid: &&Uuid| known.contains(*uuid);
            match odd.first() {
                None => Ok(()),
                Some(uuid) if is_known(uuid) => {
                    Err(format!("{name} has no {what} {uuid}, which is configured"))
                }
                Some(uuid) => Err(format!("{name} has {what} {uuid}, which nobody knows of")),
            }
        };
        differ("file", known.disks.keys().copied().collect(), found.disks.keys().copied().collect(), &named)?;
        differ(
            "export",
            known.exports.keys().copied().collect(),
            found.exports.keys().copied().collect(),
            &named,
        )?;
        for (uuid, file) in known.disks.iter().filter(|(uuid, _)| !named.contains(uuid)) {
            if found.disks.get(uuid).is_some_and(|found| found.size_mib != file.size_mib) {
                return Err(format!("{name}: file {uuid} has another size"));
            }
        }
        named.extend(&self.guests_lost);
        differ(
            "guest",
            known.guests.keys().copied().collect(),
            found.guests.keys().copied().collect(),
            &named,
        )?;
        let is_published = |uuid: &Uuid| found.exports.get(uuid).is_none_or(|directory| directory.published);
        match known.exports.keys().find(|uuid| !is_published(uuid)) {
            Some(uuid) => Err(format!("{name}: export {uuid} is not published")),
            None => Ok(()),
        }
    }
}

/// Returns what the calls to one node are about.
fn subjects(calls: &[Call], name: &NodeName) -> BTreeSet<Uuid> {
    let on_node = |call: &Call| match call {
        Call::Node(node, call) => (node == name).then(|| subject(call)),
        Call::Master(_) => None,
    };
    calls.iter().filter_map(on_node).collect()
}

/// What a call is about.
fn subject(call: &NodeCall) -> Uuid {
    match call {
        NodeCall::DiskCreate { disk, .. }
        | NodeCall::DiskRemove { disk: VolumeRef { name: disk, .. } }
        | NodeCall::DiskAbsent { disk: VolumeRef { name: disk, .. } }
        | NodeCall::DiskPresent { disk: VolumeRef { name: disk, .. } }
        | NodeCall::DiskClose { disk, .. }
        | NodeCall::DiskResize { disk: VolumeRef { name: disk, .. }, .. } => *disk,
        NodeCall::DiskOpen { disk, .. } => disk.volume.name,
        NodeCall::GuestStart { guest, .. }
        | NodeCall::OsCreate { guest, .. }
        | NodeCall::OsRename { guest, .. } => guest.uuid,
        NodeCall::GuestStop { instance, .. }
        | NodeCall::GuestReboot { instance, .. }
        | NodeCall::Hotplug { instance, .. }
        | NodeCall::GuestResume { instance, .. }
        | NodeCall::DisksSnapshot { instance, .. } => *instance,
        NodeCall::Migration(call) => call.instance(),
        // Nothing that the checks count is theirs.
        NodeCall::Volume(_) | NodeCall::Backup(_) | NodeCall::Ganeti(_) | NodeCall::Mirror(_) => Uuid::nil(),
        NodeCall::ExportStage { export }
        | NodeCall::ExportPublish { export, .. }
        | NodeCall::ExportRemove { export }
        | NodeCall::ExportCheck { export } => *export,
        NodeCall::ImagePublish { image, .. } => image.uuid,
        NodeCall::ImageRemove { image } => *image,
        NodeCall::OsVerify { .. } => Uuid::nil(),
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
    if cluster.nodes.get(&cluster.master).is_none_or(|node| node.offline || node.drained) {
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
        for disk in &instance.disks {
            once("disk", disk.id)?;
            once("volume", disk.volume.name)?;
            disk.mirrors.iter().try_for_each(|copy| once("copy", copy.volume.name))?;
        }
    }
    let mut exported = BTreeSet::new();
    for (uuid, export) in &cluster.exports {
        once("export", *uuid)?;
        let is_alone = exported.insert((&export.instance, &export.node));
        if *uuid != export.uuid || !is_alone || !cluster.nodes.contains_key(&export.node) {
            return Err(format!("export {uuid} is odd: {export:?}"));
        }
    }
    Ok(())
}
