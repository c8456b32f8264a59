//! The dispatch of node calls, and the images that the master copies between nodes.

use muster_core::calls::{CallAnswer, CopyEndpoint, NodeCall, Output, TrashCall};

use super::Holdings;
use crate::storage::Content;

impl Holdings {
    pub(crate) fn apply(&mut self, call: &NodeCall) -> CallAnswer {
        let result = self.refuse_during_move(call).and_then(|()| self.try_apply(call));
        result.map_or_else(CallAnswer::Failed, CallAnswer::Done)
    }

    fn try_apply(&mut self, call: &NodeCall) -> Result<Output, String> {
        match call {
            NodeCall::DiskCreate { disk, size_mib, .. } => {
                if self.storage.borrow_mut().create(&self.node, &call.volumes()[0], *size_mib).size_mib
                    != *size_mib
                {
                    return Err(format!("volume {disk} has another size"));
                }
            }
            NodeCall::DiskRemove { disk } => self.remove(disk)?,
            NodeCall::DiskOpen { instance, disk, .. } => self.open(*instance, disk)?,
            NodeCall::DiskClose { instance, disk, .. } => self.close(*instance, *disk)?,
            NodeCall::Hotplug { instance, change, .. } => self.hotplug(*instance, change)?,
            NodeCall::GuestStart { guest, paused: true, .. } => self.start_paused(guest)?,
            NodeCall::GuestStart { guest, .. } => {
                self.start_paused(guest).and_then(|()| self.resume(guest.uuid))?
            }
            NodeCall::GuestStop { instance, .. } => {
                self.stop(*instance);
                return Ok(Output { is_clean_stop: Some(true), ..Output::default() });
            }
            NodeCall::GuestResume { instance, .. } => self.resume(*instance)?,
            NodeCall::GuestReboot { instance, .. } => self.guest(*instance).map(drop)?,
            NodeCall::OsCreate { guest, .. } | NodeCall::OsRename { guest, .. } => {
                if self.guests.contains_key(&guest.uuid) {
                    return Err(format!("{} runs", guest.name));
                }
                self.attach(guest)?;
            }
            NodeCall::DiskAbsent { disk } => {
                if self.content(disk.name).is_ok() {
                    return Err(format!("volume {} is still there", disk.name));
                }
            }
            NodeCall::DiskPresent { disk, .. } => self.content(disk.name).map(drop)?,
            NodeCall::DiskResize { disk, size_mib } => {
                self.storage.borrow_mut().on(&self.node, disk.name)?.size_mib = *size_mib;
            }
            NodeCall::ExportStage { export } => drop(self.exports.entry(*export).or_default()),
            NodeCall::ExportPublish { export, .. } => {
                self.exports.get_mut(export).ok_or("the export is not staged")?.published = true;
                return Ok(Output { path: Some(format!("/srv/{export}")), ..Output::default() });
            }
            NodeCall::ExportRemove { export } => drop(self.exports.remove(export)),
            // The simulated nodes have no OS definitions and no images.
            NodeCall::OsVerify { .. }
            | NodeCall::ImagePublish { .. }
            | NodeCall::ImageCapture { .. }
            | NodeCall::ImageRemove { .. } => {}
            NodeCall::ExportCheck { export } => {
                self.exports.get(export).filter(|directory| directory.published).ok_or("no such export")?;
            }
            NodeCall::DisksSnapshot { disks, .. } => {
                disks.iter().try_for_each(|(disk, snapshot)| self.fill(*snapshot, self.content(*disk)?))?;
            }
            // The simulated pools never fill up.
            NodeCall::Trash(TrashCall::Keep { .. }) => {}
            NodeCall::Trash(TrashCall::Reclaim { data }) => {
                data.volumes.iter().try_for_each(|volume| self.content(volume.name).map(drop))?;
            }
            NodeCall::Volume(call) => return self.apply_volume(call),
            NodeCall::Backup(call) => return self.apply_backup(call),
            NodeCall::Mirror(call) => return self.apply_mirror(call),
            NodeCall::Migration(call) => return self.apply_migration(call),
            NodeCall::Ganeti(_) => return Err("the simulated nodes have no Ganeti".to_owned()),
        }
        Ok(Output::default())
    }

    /// Reads an image; `None` if it has no changes against its baseline.
    pub(crate) fn read(&self, image: &CopyEndpoint) -> Result<Option<Content>, String> {
        match image {
            CopyEndpoint::Disk { disk } => self.content(disk.name).map(Some),
            CopyEndpoint::Backup(image) => self.read_backup(image),
            CopyEndpoint::Export { export, name } => {
                let found = self.exports.get(export).and_then(|directory| directory.images.get(name));
                found.copied().map(Some).ok_or_else(|| format!("there is no {image:?}"))
            }
        }
    }

    pub(crate) fn write(&mut self, image: &CopyEndpoint, content: Option<Content>) -> Result<(), String> {
        let Some(content) = content else { return Ok(()) };
        match image {
            CopyEndpoint::Disk { disk } => self.fill(disk.name, content),
            CopyEndpoint::Backup(image) => self.write_backup(image, content),
            CopyEndpoint::Export { export, name } => {
                let directory =
                    self.exports.get_mut(export).ok_or_else(|| format!("there is no {image:?}"))?;
                directory.images.insert(name.clone(), content);
                Ok(())
            }
        }
    }
}
