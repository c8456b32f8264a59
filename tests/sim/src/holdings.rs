//! What a node holds: disk files, guests, exports, and what calls make of them. Every call may come twice.

use std::collections::BTreeMap;

use muster_core::{
    calls::{CallAnswer, HotplugChange, Image, NodeCall, Output},
    model::{Cluster, Export},
    names::NodeName,
    spec::{DiskSpec, GuestSpec},
    storage::VolumeRef,
};
use uuid::Uuid;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct File {
    pub(crate) size_mib: u64,
    content: String,
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Directory {
    pub(crate) published: bool,
    images: BTreeMap<String, String>,
}

/// A running guest.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Guest {
    /// Its open volumes, each with whether it has a device for it.
    pub(crate) volumes: BTreeMap<Uuid, bool>,
}

impl Guest {
    fn of(spec: &GuestSpec) -> Self {
        Guest { volumes: spec.disks.iter().map(|disk| (disk.volume.name, disk.slot.is_some())).collect() }
    }
}

/// All that a node's backends hold; a daemon's crash takes nothing of it.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Holdings {
    pub(crate) disks: BTreeMap<Uuid, File>,
    pub(crate) guests: BTreeMap<Uuid, Guest>,
    pub(crate) exports: BTreeMap<Uuid, Directory>,
}

impl Holdings {
    /// What a configuration says that a node holds.
    pub(crate) fn of(cluster: &Cluster, node: &NodeName) -> Self {
        let mut holdings = Holdings::default();
        for instance in cluster.instances.values() {
            for disk in &instance.disks {
                let file = File { size_mib: disk.size_mib, content: disk.id.to_string() };
                if instance.primary == *node {
                    holdings.disks.insert(disk.volume.name, file.clone());
                }
                for copy in disk.mirrors.iter().filter(|copy| copy.node == *node) {
                    holdings.disks.insert(copy.volume.name, file.clone());
                }
            }
            if instance.up && instance.primary == *node {
                holdings.guests.insert(instance.uuid, Guest::of(&GuestSpec::of(cluster, instance)));
            }
        }
        for export in cluster.exports.values().filter(|export| export.node == *node) {
            let image = |index| (Export::image(index), "saved".to_owned());
            let images = (0..export.disks.len()).map(image).collect();
            holdings.exports.insert(export.uuid, Directory { published: true, images });
        }
        holdings
    }

    pub(crate) fn apply(&mut self, call: &NodeCall) -> CallAnswer {
        match self.try_apply(call) {
            Ok(output) => CallAnswer::Done(output),
            Err(why) => CallAnswer::Failed(why),
        }
    }

    fn try_apply(&mut self, call: &NodeCall) -> Result<Output, String> {
        match call {
            NodeCall::DiskCreate { disk, size_mib, .. } => {
                let new = File { size_mib: *size_mib, content: String::new() };
                let file = self.disks.entry(*disk).or_insert(new);
                if file.size_mib != *size_mib {
                    return Err(format!("disk {disk} has another size"));
                }
            }
            NodeCall::DiskRemove { disk: VolumeRef { name: disk, .. } } => drop(self.disks.remove(disk)),
            NodeCall::DiskOpen { instance, disk, .. } => self.open(*instance, disk)?,
            NodeCall::DiskClose { instance, disk, .. } => self.close(*instance, *disk)?,
            NodeCall::Hotplug { instance, change, .. } => self.hotplug(*instance, change)?,
            NodeCall::GuestStart { guest, .. } => {
                self.check_files(guest)?;
                self.guests.entry(guest.uuid).or_insert_with(|| Guest::of(guest));
            }
            NodeCall::GuestStop { instance, .. } => drop(self.guests.remove(instance)),
            NodeCall::GuestReboot { instance, name, .. } => {
                if !self.guests.contains_key(instance) {
                    return Err(format!("{name} does not run"));
                }
            }
            NodeCall::OsCreate { guest, .. } | NodeCall::OsRename { guest, .. } => {
                if self.guests.contains_key(&guest.uuid) {
                    return Err(format!("{} runs", guest.name));
                }
                self.check_files(guest)?;
            }
            NodeCall::DiskAbsent { disk: VolumeRef { name: disk, .. } } => {
                if self.disks.contains_key(disk) {
                    return Err(format!("disk {disk} is still there"));
                }
            }
            NodeCall::DiskPresent { disk: VolumeRef { name: disk, .. } } => {
                self.disks.get(disk).ok_or_else(|| format!("there is no disk {disk}"))?;
            }
            NodeCall::DiskResize { disk: VolumeRef { name: disk, .. }, size_mib } => {
                let file = self.disks.get_mut(disk).ok_or_else(|| format!("there is no disk {disk}"))?;
                file.size_mib = *size_mib;
            }
            NodeCall::ExportStage { export } => drop(self.exports.entry(*export).or_default()),
            NodeCall::ExportPublish { export, .. } => {
                self.exports.get_mut(export).ok_or("the export is not staged")?.published = true;
                return Ok(Output { path: Some(format!("/srv/{export}")), ..Output::default() });
            }
            NodeCall::ExportRemove { export } => drop(self.exports.remove(export)),
            // The simulated nodes have no OS definitions and no images.
            NodeCall::OsVerify { .. } | NodeCall::ImagePublish { .. } | NodeCall::ImageRemove { .. } => {}
            NodeCall::ExportCheck { export } => {
                self.exports.get(export).filter(|directory| directory.published).ok_or("no such export")?;
            }
            NodeCall::GuestResume { instance, name } => {
                if !self.guests.contains_key(instance) {
                    return Err(format!("{name} does not run"));
                }
            }
            NodeCall::DisksSnapshot { disks, .. } => {
                for (disk, snapshot) in disks {
                    let content = self.read(&Image::Disk { disk: (*disk).into() })?;
                    self.write(&Image::Disk { disk: (*snapshot).into() }, content)?;
                }
            }
            // The built-in pools need no such call.
            NodeCall::Volume(_) | NodeCall::Backup(_) | NodeCall::Ganeti(_) => {
                return Err(format!("unexpected: {call:?}"));
            }
            // Its clusters have fake guests, which write nothing and do not migrate.
            NodeCall::Mirror(call) => return Err(format!("unexpected: {call:?}")),
            NodeCall::Migration(call) => return Err(format!("unexpected: {call:?}")),
        }
        Ok(Output::default())
    }

    fn check_files(&self, guest: &GuestSpec) -> Result<(), String> {
        match guest.disks.iter().position(|disk| !self.disks.contains_key(&disk.volume.name)) {
            Some(index) => Err(format!("{} has no file for disk {index}", guest.name)),
            None => Ok(()),
        }
    }

    fn hotplug(&mut self, instance: Uuid, change: &HotplugChange) -> Result<(), String> {
        let Some(guest) = self.guests.get_mut(&instance) else { return Ok(()) };
        match change {
            HotplugChange::PlugDisk { disk } => {
                *guest.volumes.get_mut(&disk.volume.name).ok_or("the volume is not open")? = true;
            }
            HotplugChange::UnplugDisk { volume } => {
                guest.volumes.entry(*volume).and_modify(|has_device| *has_device = false);
            }
            HotplugChange::GrowDisk { .. }
            | HotplugChange::PlugNic { .. }
            | HotplugChange::UnplugNic { .. } => {}
        }
        Ok(())
    }

    fn open(&mut self, instance: Uuid, disk: &DiskSpec) -> Result<(), String> {
        let Some(guest) = self.guests.get_mut(&instance) else { return Ok(()) };
        let volume = disk.volume.name;
        self.disks.get(&volume).ok_or_else(|| format!("there is no disk {volume}"))?;
        guest.volumes.entry(volume).or_insert(false);
        Ok(())
    }

    fn close(&mut self, instance: Uuid, volume: Uuid) -> Result<(), String> {
        let Some(guest) = self.guests.get_mut(&instance) else { return Ok(()) };
        if guest.volumes.get(&volume) == Some(&true) {
            return Err(format!("the guest has a device for disk {volume}"));
        }
        guest.volumes.remove(&volume);
        Ok(())
    }

    pub(crate) fn read(&self, image: &Image) -> Result<String, String> {
        let found = match image {
            Image::Disk { disk: VolumeRef { name: disk, .. } } => {
                self.disks.get(disk).map(|file| file.content.clone())
            }
            Image::Backup(_) => return Err(format!("unexpected: {image:?}")),
            Image::Export { export, name } => {
                self.exports.get(export).and_then(|directory| directory.images.get(name).cloned())
            }
        };
        found.ok_or_else(|| format!("there is no {image:?}"))
    }

    pub(crate) fn write(&mut self, image: &Image, content: String) -> Result<(), String> {
        match image {
            Image::Disk { disk: VolumeRef { name: disk, .. } } => {
                self.disks.get_mut(disk).ok_or_else(|| format!("there is no {image:?}"))?.content = content;
            }
            Image::Backup(_) => return Err(format!("unexpected: {image:?}")),
            Image::Export { export, name } => {
                let directory =
                    self.exports.get_mut(export).ok_or_else(|| format!("there is no {image:?}"))?;
                directory.images.insert(name.clone(), content);
            }
        }
        Ok(())
    }
}
