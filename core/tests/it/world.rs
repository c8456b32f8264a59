//! A model of what calls change: disk files, guests and exports on the nodes, certificates, who votes.
//!
//! Every call may come twice and then changes nothing more, as the contract of calls wants it.

mod backups;
mod checks;
mod ganeti;
mod inventory;

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use muster_core::{
    calls::{
        Call, CallAnswer, CopyEndpoint, MasterCall, MigrationCall, MirrorCall, MirrorStatus, NodeCall,
        Output, Sync, TrashCall, VolumeCall,
    },
    master_address::MasterAddress,
    model::{Cluster, Export, Instance},
    names::NodeName,
    spec::GuestSpec,
    storage::VolumeRef,
};
use uuid::Uuid;

pub(crate) use self::inventory::Holder;

#[derive(Debug, Clone, PartialEq, Eq)]
struct File {
    size_mib: u64,
    /// What was written, in words; empty for a new file.
    content: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
struct Directory {
    published: bool,
    images: BTreeMap<String, String>,
}

/// Everything outside of the configuration.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct World {
    local: Option<NodeName>,
    offline: BTreeSet<NodeName>,
    disks: BTreeMap<(NodeName, Uuid), File>,
    /// Files that were gone from the start.
    lost: BTreeSet<Uuid>,
    /// Files that all nodes see.
    shared: BTreeSet<Uuid>,
    guests: BTreeSet<(NodeName, Uuid)>,
    /// Guests that wait for their state on another node than they run on.
    awaited: BTreeSet<(NodeName, Uuid)>,
    /// The volumes that each running or awaited guest has open.
    open: BTreeMap<(NodeName, Uuid), BTreeSet<Uuid>>,
    exports: BTreeMap<(NodeName, Uuid), Directory>,
    backups: backups::Backups,
    /// Volumes that were given back to Ganeti.
    returned: BTreeMap<Uuid, File>,
    /// The files of uploaded images, without the copies that nodes fetch.
    images: BTreeSet<Uuid>,
    ca: bool,
    /// The certificate that a node's daemon uses.
    certificates: BTreeMap<NodeName, String>,
    /// Certificates signed for pending hosts.
    signed: BTreeMap<NodeName, String>,
    /// Where the others reach the master daemons that vote.
    candidates: BTreeMap<NodeName, IpAddr>,
    master_address: Option<MasterAddress>,
}

fn volumes(instance: &Instance) -> BTreeSet<Uuid> {
    instance.disks.iter().map(|disk| disk.volume.name).collect()
}

impl World {
    /// The world that a configuration describes.
    pub(crate) fn of(cluster: Option<&Cluster>, local: &NodeName) -> World {
        let mut world = World { local: Some(local.clone()), ..World::default() };
        let Some(cluster) = cluster else { return world };
        world.ca = true;

        world.images.extend(cluster.images.values().map(|image| image.uuid));
        world.master_address.clone_from(&cluster.master_address);
        for node in cluster.nodes.values() {
            world.certificates.insert(node.name.clone(), node.fingerprints[0].clone());
            if node.master_candidate {
                world.candidates.insert(node.name.clone(), node.primary_ip);
            }
            if node.offline {
                world.offline.insert(node.name.clone());
            }
        }
        for instance in cluster.instances.values() {
            let primary = &instance.primary;
            for disk in &instance.disks {
                let file =
                    File { size_mib: disk.size_mib, content: format!("{} {:?}", instance.name, disk.id) };
                if disk.volume.is_shared() {
                    world.shared.insert(disk.volume.name);
                }
                world.disks.insert(world.at(primary, disk.volume.name), file.clone());
                for copy in &disk.mirrors {
                    world.disks.insert((copy.node.clone(), copy.volume.name), file.clone());
                }
            }
            if instance.up && !world.offline.contains(primary) {
                world.guests.insert((primary.clone(), instance.uuid));
                world.open.insert((primary.clone(), instance.uuid), volumes(instance));
            }
        }
        world.add_backups(cluster);
        world.add_trash(cluster);
        for export in backups::all(cluster).filter(|it| it.generation.is_none()) {
            let images =
                (0..export.disks.len()).map(|index| (Export::image(index), format!("saved {index}")));
            let directory = Directory { published: true, images: images.collect() };
            world.exports.insert((export.node.clone(), export.uuid), directory);
        }
        world
    }

    /// Files of a disk are gone, though the configuration says that they are there.
    pub(crate) fn lose(&mut self, files: impl Iterator<Item = Uuid>) {
        self.lost = files.collect();
        self.disks.retain(|(_, disk), _| !self.lost.contains(disk));
    }

    pub(crate) fn bring_back(&mut self, node: &NodeName) {
        self.offline.remove(node);
    }

    pub(crate) fn content(&self, volume: Uuid) -> Option<&str> {
        let own = self.disks.iter().find_map(|((_, name), file)| (*name == volume).then_some(file));
        own.or(self.returned.get(&volume)).map(|file| file.content.as_str())
    }

    /// Where a disk's file is: what all nodes see is nobody's own.
    fn at(&self, node: &NodeName, disk: Uuid) -> (NodeName, Uuid) {
        let everywhere = || NodeName::parse("everywhere").expect("it is a name");
        (if self.shared.contains(&disk) { everywhere() } else { node.clone() }, disk)
    }

    /// Returns the volumes of a guest, which must exist on the node.
    fn present_volumes(&self, node: &NodeName, guest: &GuestSpec) -> Result<BTreeSet<Uuid>, String> {
        let volumes: BTreeSet<Uuid> = guest.disks.iter().map(|disk| disk.volume.name).collect();
        match volumes.iter().find(|volume| !self.disks.contains_key(&self.at(node, **volume))) {
            Some(volume) => Err(format!("{} has no file for {volume} on {node}", guest.name)),
            None => Ok(volumes),
        }
    }

    /// Opens the volumes of a guest, unless it is there already.
    fn open_volumes(&mut self, node: &NodeName, guest: &GuestSpec) -> Result<(), String> {
        let volumes = self.present_volumes(node, guest)?;
        self.open.entry((node.clone(), guest.uuid)).or_insert(volumes);
        Ok(())
    }

    pub(crate) fn apply(&mut self, call: &Call) -> CallAnswer {
        let done = match call {
            Call::Node(node, _) if self.offline.contains(node) => {
                return CallAnswer::NotReached(format!("{node} is away"));
            }
            Call::Node(node, call) => self.apply_node(node, call),
            Call::Master(call) => self.apply_master(call),
        };
        match done {
            Ok(output) => CallAnswer::Done(output),
            Err(why) => CallAnswer::Failed(why),
        }
    }

    #[expect(clippy::too_many_lines, reason = "an arm for each call")]
    fn apply_node(&mut self, node: &NodeName, call: &NodeCall) -> Result<Output, String> {
        match call {
            NodeCall::DiskCreate { disk, size_mib, .. } => {
                if call.volumes()[0].is_shared() {
                    self.shared.insert(*disk);
                }
                let new = File { size_mib: *size_mib, content: String::new() };
                let file = self.disks.entry(self.at(node, *disk)).or_insert(new);
                if file.size_mib != *size_mib {
                    return Err(format!("disk {disk} has another size"));
                }
            }
            NodeCall::DiskOpen { instance, disk, .. } => {
                self.disks.get(&self.at(node, disk.volume.name)).ok_or("no such disk")?;
                if let Some(open) = self.open.get_mut(&(node.clone(), *instance)) {
                    open.insert(disk.volume.name);
                }
            }
            NodeCall::DiskClose { instance, disk, .. } => {
                if let Some(open) = self.open.get_mut(&(node.clone(), *instance)) {
                    open.remove(disk);
                }
            }
            NodeCall::DiskRemove { disk: VolumeRef { name: disk, .. } } => {
                self.disks.remove(&self.at(node, *disk));
                self.shared.remove(disk);
            }
            NodeCall::DiskAbsent { disk: VolumeRef { name: disk, .. } } => {
                if self.disks.contains_key(&self.at(node, *disk)) {
                    return Err(format!("disk {disk} is still there"));
                }
            }
            NodeCall::GuestStart { guest, .. } => {
                if let Some((other, _)) =
                    self.guests.iter().find(|(at, uuid)| *uuid == guest.uuid && at != node)
                {
                    return Err(format!("{} runs on {other}", guest.name));
                }
                self.open_volumes(node, guest)?;
                self.guests.insert((node.clone(), guest.uuid));
            }
            NodeCall::GuestStop { instance, .. } => {
                self.guests.remove(&(node.clone(), *instance));
                self.awaited.remove(&(node.clone(), *instance));
                self.open.remove(&(node.clone(), *instance));
                return Ok(Output { is_clean_stop: Some(true), ..Output::default() });
            }
            NodeCall::GuestResume { instance, name } | NodeCall::GuestReboot { instance, name, .. } => {
                if !self.guests.contains(&(node.clone(), *instance)) {
                    return Err(format!("{name} does not run on {node}"));
                }
            }
            // What is on the disks is not part of this world.
            NodeCall::OsCreate { guest, .. } | NodeCall::OsRename { guest, .. } => {
                if self.guests.contains(&(node.clone(), guest.uuid)) {
                    return Err(format!("{} runs on {node}", guest.name));
                }
                self.present_volumes(node, guest)?;
            }
            NodeCall::OsVerify { .. }
            | NodeCall::Hotplug { .. }
            | NodeCall::Trash(TrashCall::Keep { .. }) => {}
            NodeCall::Trash(TrashCall::Reclaim { data }) => {
                for volume in &data.volumes {
                    self.disks.get(&self.at(node, volume.name)).ok_or("no longer in the trash")?;
                }
            }
            NodeCall::ImagePublish { image, .. } => drop(self.images.insert(image.uuid)),
            NodeCall::ImageCapture { image, .. } => drop(self.images.insert(image.uuid)),
            NodeCall::ImageRemove { image } => drop(self.images.remove(image)),
            NodeCall::DiskPresent { disk: VolumeRef { name: disk, .. }, .. } => {
                self.disks.get(&self.at(node, *disk)).ok_or("no such disk")?;
            }
            NodeCall::DiskResize { disk: VolumeRef { name: disk, .. }, size_mib } => {
                let file = self.disks.get_mut(&self.at(node, *disk)).ok_or("no such disk")?;
                file.size_mib = *size_mib;
            }
            NodeCall::ExportStage { export } => {
                self.exports.entry((node.clone(), *export)).or_default();
            }
            NodeCall::ExportPublish { export, manifest } => {
                assert!(!manifest.is_empty());
                let directory = self.exports.get_mut(&(node.clone(), *export)).ok_or("not staged")?;
                directory.published = true;
                return Ok(Output { path: Some(format!("/srv/{export}")), ..Output::default() });
            }
            NodeCall::ExportRemove { export } => drop(self.exports.remove(&(node.clone(), *export))),
            NodeCall::ExportCheck { export } => {
                let found = self.exports.get(&(node.clone(), *export));
                found.filter(|directory| directory.published).ok_or("no such export")?;
            }
            NodeCall::DisksSnapshot { instance, name, disks } => {
                if !self.guests.contains(&(node.clone(), *instance)) {
                    return Err(format!("{name} does not run on {node}"));
                }
                for (disk, snapshot) in disks {
                    let content = self.read(node, &CopyEndpoint::Disk { disk: (*disk).into() })?;
                    self.write(node, &CopyEndpoint::Disk { disk: (*snapshot).into() }, content)?;
                }
            }
            NodeCall::Ganeti(call) => self.apply_ganeti(node, call)?,
            NodeCall::Backup(call) => return self.apply_backup(node, call),
            NodeCall::Volume(call) => self.apply_volume(node, call)?,
            NodeCall::Mirror(call) => return self.apply_mirror(node, call),
            NodeCall::Migration(call) => return self.apply_migration(node, call),
        }
        Ok(Output::default())
    }

    fn apply_volume(&mut self, node: &NodeName, call: &VolumeCall) -> Result<(), String> {
        match call {
            VolumeCall::Adopt { volumes } => {
                let file = File {
                    size_mib: volumes[0].info.as_ref().ok_or("no name")?.size_mib,
                    content: "adopted".to_owned(),
                };
                self.disks.insert(self.at(node, volumes[0].name), file);
            }
            VolumeCall::Disown { volumes } => drop(self.disks.remove(&self.at(node, volumes[0].name))),
            VolumeCall::MoveStart(disks) => {
                for (old, new) in &disks.volumes {
                    let content = self.read(node, &CopyEndpoint::Disk { disk: (*old).into() })?;
                    self.write(node, &CopyEndpoint::Disk { disk: new.clone() }, content)?;
                }
            }
            VolumeCall::MoveCommit(disks) => {
                for (old, new) in &disks.volumes {
                    let open = self.open.get_mut(&(node.clone(), disks.instance)).ok_or("it does not run")?;
                    open.remove(old);
                    open.insert(new.name);
                }
            }
            VolumeCall::Fence { node, .. } => assert!(self.offline.contains(node), "{node} is asked first"),
            VolumeCall::CheckPool { .. }
            | VolumeCall::Activate { .. }
            | VolumeCall::Locate { .. }
            | VolumeCall::Deactivate { .. }
            | VolumeCall::Share { .. }
            | VolumeCall::Unshare { .. }
            | VolumeCall::MoveAbort(_)
            | VolumeCall::Trim { .. }
            | VolumeCall::VerifyPattern { .. }
            | VolumeCall::WritePattern { .. } => {}
        }
        Ok(())
    }

    fn apply_mirror(&mut self, node: &NodeName, call: &MirrorCall) -> Result<Output, String> {
        let ready = |copies: &[Uuid]| copies.iter().map(|copy| (*copy, MirrorStatus::Ready)).collect();
        match call {
            MirrorCall::Serve { copies, .. } => {
                for (copy, size_mib) in copies {
                    let file = self.disks.get(&self.at(node, *copy)).ok_or("no such copy")?;
                    assert_eq!(file.size_mib, *size_mib);
                }
                let ports = copies.iter().zip(4001..).map(|((copy, _), port)| (*copy, port)).collect();
                return Ok(Output { ports, ..Output::default() });
            }
            MirrorCall::Await { .. } => {}
            MirrorCall::Clean { copies, .. } => {
                return Ok(Output { same: copies.iter().copied().collect(), ..Output::default() });
            }
            MirrorCall::Revoke { copies, .. } => {
                let copies: Vec<_> = copies.iter().map(|(copy, _)| *copy).collect();
                return Ok(Output { mirrors: ready(&copies), ..Output::default() });
            }
            MirrorCall::Check { copies, .. } | MirrorCall::Served { copies, .. } => {
                return Ok(Output { mirrors: ready(copies), ..Output::default() });
            }
            MirrorCall::Start { instance, name, peer, mirrors, sync, .. } => {
                if !self.guests.contains(&(node.clone(), *instance)) {
                    return Err(format!("{name} does not run on {node}"));
                }
                if *sync == Sync::Unproven {
                    return Err("nobody has said that the copies are the same".to_owned());
                }
                for link in mirrors {
                    link.port.ok_or("the copy is not served")?;
                    if !self.open[&(node.clone(), *instance)].contains(&link.disk) {
                        return Err(format!("{name} does not have disk {} open", link.disk));
                    }
                    let content = self.read(node, &CopyEndpoint::Disk { disk: link.disk.into() })?;
                    let copy = CopyEndpoint::Disk { disk: link.copy.into() };
                    match sync {
                        Sync::Full => self.write(peer, &copy, content)?,
                        Sync::Same | Sync::Unproven => {
                            if !self.offline.contains(peer) {
                                assert_eq!(
                                    self.read(peer, &copy)?,
                                    content,
                                    "{name}: the files are the same"
                                );
                            }
                        }
                    }
                }
            }
            MirrorCall::Release { .. } | MirrorCall::Trust { .. } | MirrorCall::Stop { .. } => {}
        }
        Ok(Output::default())
    }

    fn apply_migration(&mut self, node: &NodeName, call: &MigrationCall) -> Result<Output, String> {
        match call {
            MigrationCall::Receive { guest, .. } => {
                self.open_volumes(node, guest)?;
                self.awaited.insert((node.clone(), guest.uuid));
                return Ok(Output { ports: BTreeMap::from([(guest.uuid, 4444)]), ..Output::default() });
            }
            MigrationCall::Send { instance, name, port, .. } => {
                port.ok_or("nobody awaits it")?;
                if !self.guests.contains(&(node.clone(), *instance)) {
                    return Err(format!("{name} does not run on {node}"));
                }
            }
            MigrationCall::Finish { instance, .. } => {
                if self.guests.remove(&(node.clone(), *instance)) {
                    let arrived = self.awaited.iter().find(|(_, uuid)| uuid == instance).cloned();
                    let arrived = arrived.ok_or("nobody awaits it")?;
                    self.awaited.remove(&arrived);
                    self.open.remove(&(node.clone(), *instance));
                    self.guests.insert(arrived);
                }
            }
            MigrationCall::Machine { .. } | MigrationCall::Cancel { .. } => {}
        }
        Ok(Output::default())
    }

    fn read(&self, node: &NodeName, image: &CopyEndpoint) -> Result<String, String> {
        match image {
            CopyEndpoint::Disk { disk: VolumeRef { name: disk, .. } } => {
                self.disks.get(&self.at(node, *disk)).map(|file| file.content.clone())
            }
            CopyEndpoint::Backup(image) => return self.read_backup(node, image),
            CopyEndpoint::Export { export, name } => {
                self.exports.get(&(node.clone(), *export)).and_then(|dir| dir.images.get(name).cloned())
            }
        }
        .ok_or_else(|| format!("{node} has no {image:?}"))
    }

    fn write(&mut self, node: &NodeName, image: &CopyEndpoint, content: String) -> Result<(), String> {
        match image {
            CopyEndpoint::Disk { disk: VolumeRef { name: disk, .. } } => {
                let file = self.disks.get_mut(&self.at(node, *disk)).ok_or("no such disk")?;
                file.content = content;
            }
            CopyEndpoint::Backup(image) => self.write_backup(image, content)?,
            CopyEndpoint::Export { export, name } => {
                let directory = self.exports.get_mut(&(node.clone(), *export)).ok_or("no such export")?;
                directory.images.insert(name.clone(), content);
            }
        }
        Ok(())
    }

    fn apply_master(&mut self, call: &MasterCall) -> Result<Output, String> {
        let signed = |node: &NodeName, fingerprint: String| Output {
            node: Some(node.clone()),
            fingerprint: Some(fingerprint),
            ..Output::default()
        };
        match call {
            MasterCall::CopyImage { from_node, from, to_node, to } => {
                if let Some(away) = [from_node, to_node].into_iter().find(|node| self.offline.contains(*node))
                {
                    return Err(format!("{away} is away"));
                }
                let content = self.read(from_node, from)?;
                self.write(to_node, to, content)?;
            }
            MasterCall::ImageFetch { image, .. } => assert!(self.images.contains(&image.uuid), "{image:?}"),
            MasterCall::ImageDelete { image } => drop(self.images.remove(&image.uuid)),
            MasterCall::Firewall(_) => {}
            MasterCall::CaCreate { .. } => self.ca = true,
            MasterCall::CaRemove => self.ca = false,
            MasterCall::CaReplace | MasterCall::CaEnd => assert!(self.ca, "there are keys to be replaced"),
            MasterCall::LocalNodeSign { node, uuid, .. } => {
                if !self.ca {
                    return Err("no CA".to_owned());
                }
                let fingerprint = format!("local {uuid}");
                self.certificates.insert(node.clone(), fingerprint.clone());
                return Ok(signed(node, fingerprint));
            }
            MasterCall::LocalNodeLeave => {
                let local = self.local.as_ref().expect("set at the start");
                self.certificates.remove(local);
            }
            MasterCall::PendingSign { node, uuid, .. } => {
                let fingerprint = format!("signed {uuid}");
                self.signed.insert(node.clone(), fingerprint.clone());
                return Ok(signed(node, fingerprint));
            }
            MasterCall::PendingWithdraw { node } => drop(self.signed.remove(node)),
            MasterCall::PendingDeliver { node, .. } => {
                self.signed.get(node).ok_or("not signed")?;
            }
            MasterCall::Host(_) | MasterCall::Offsite(_) => {}
            MasterCall::Fence { node, .. } => assert!(self.offline.contains(node), "{node} is asked first"),
            MasterCall::CertificateRenew { node } => {
                let fingerprint = format!("renewed {node}");
                self.certificates.insert(node.clone(), fingerprint.clone());
                return Ok(signed(node, fingerprint));
            }
            MasterCall::ClientSign { uuid, .. } => {
                return Ok(Output {
                    fingerprint: Some(format!("client {uuid}")),
                    result: BTreeMap::from([("certificate".to_owned(), "PEM".to_owned())]),
                    ..Output::default()
                });
            }
            MasterCall::NodeLeave { node, .. } => drop(self.certificates.remove(node)),
            // Who is elected is not the configuration's business.
            MasterCall::HandOver { to } => assert!(self.candidates.contains_key(to), "{to} has a copy"),
            MasterCall::CandidateAdd { node, address, .. } => {
                if self.offline.contains(node) {
                    return Err(format!("{node} is away"));
                }
                self.candidates.insert(node.clone(), *address);
            }
            MasterCall::CandidateRemove { node, .. } => drop(self.candidates.remove(node)),
            MasterCall::TakeAddress { address } => self.master_address.clone_from(address),
        }
        Ok(Output::default())
    }
}
