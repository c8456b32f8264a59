//! Decides what a restore in place does to each disk of an instance.
//!
//! A saved disk overwrites the disk with its identity. Any other disk in its slot is overwritten only on request. Backups
//! from before 0.4.0 have no identities, and neither does that of another instance share any: their disks are matched by slot,
//! unless there is evidence that the slot now has another disk.

use std::collections::BTreeSet;

use crate::{
    devices::{Device, DiskSettings},
    model::{CopyState, Disk, Export, ExportedDisk, Instance},
    ops::{Change, Refusal, instance::parts::draft::Draft},
};

/// Returns why the disk at `index` is not the one that the backup has saved at `position`, if anything says so.
fn difference(before: &Instance, index: usize, export: &Export, position: usize) -> Option<&'static str> {
    let (disk, saved) = (&before.disks[index], &export.disks[position]);
    // An instance has one store of each kind, and its system needs the one that belongs to it.
    if saved.slot.is_store() || saved.id == Some(disk.identity()) {
        return None;
    }
    let is_renamed = disk.name != saved.name;
    let shares_a_disk =
        export.disks.iter().any(|it| before.disks.iter().any(|own| it.id == Some(own.identity())));
    if !export.belongs_to(before) && !shares_a_disk {
        let is_alike = index == position && !(is_renamed && disk.name.is_some() && saved.name.is_some());
        return (!is_alike).then_some("has another position or name");
    }
    if saved.id.is_some() || disk.origin == Some(disk.id) {
        Some("is another disk")
    } else if is_renamed && (disk.name.is_some() && saved.name.is_some() || disk.size_mib != saved.size_mib) {
        Some("has another name")
    } else {
        None
    }
}

fn label(saved: &ExportedDisk, position: usize) -> String {
    saved.name.as_ref().map_or_else(|| position.to_string(), ToString::to_string)
}

impl Draft<'_> {
    /// Gives a disk new, empty volumes. It keeps its serial number, pool and parameters.
    pub(crate) fn renew_disk(&mut self, index: usize) {
        let name = self.fresh_uuid();
        let disk = &mut self.instance.disks[index];
        disk.volume = disk.volume.sibling(self.cluster.uuid, name, index);
        disk.mirrors.clear();
        self.add_replica(index, CopyState::Consistent);
    }

    /// Brings back a disk that was removed after the backup.
    fn bring_back(&mut self, position: usize, saved: &ExportedDisk) -> Result<(), Refusal> {
        if saved.slot.is_store() {
            return self.add_store(saved.slot, CopyState::Consistent);
        }
        if let Some(nic) = self.instance.nics.iter().position(|nic| nic.slot == saved.slot) {
            return Err(Refusal::conflict(format!(
                "NIC {nic} has the PCI slot of disk {position} of the backup: remove it first"
            )));
        }
        let settings = DiskSettings {
            size_mib: Some(saved.size_mib),
            name: saved.name.clone().map(Change::Set),
            params: saved.params.clone().into(),
            ..DiskSettings::default()
        };
        let index = position.min(self.instance.data_disks().len());
        self.add_disk(Some(index), &settings, CopyState::Consistent)?;
        self.instance.disks[index].slot = saved.slot;
        self.instance.disks[index].origin = saved.id;
        Ok(())
    }

    /// Makes a place for each disk of a backup, and returns their fates in words. `overwritten` has the indexes of the disks
    /// that the user gives up.
    pub(crate) fn restore_disks(
        &mut self,
        before: &Instance,
        export: &Export,
        overwritten: &BTreeSet<usize>,
    ) -> Result<Vec<String>, Refusal> {
        let mut fates = Vec::new();
        for (position, saved) in export.disks.iter().enumerate() {
            let source = label(saved, position);
            let Some(index) = before.disks.iter().position(|disk| disk.slot == saved.slot) else {
                self.bring_back(position, saved)?;
                fates.push(format!("disk {source} of the backup is added again"));
                continue;
            };
            let target = before.disks[index].label(index);
            match difference(before, index, export, position) {
                None => fates.push(format!("disk {target} is overwritten with disk {source} of the backup")),
                Some(_) if overwritten.contains(&index) => self.warn(format!(
                    "disk {target} is overwritten with another disk, {source} of the backup, and its own data is lost"
                )),
                Some(why) => {
                    return Err(Refusal::conflict(format!(
                        "disk {target} is in the slot of disk {source} of the backup, but {why}: give up its data with \
                         --overwrite-disk {target}, or use gnt-backup import"
                    )));
                }
            }
            // A disk that has come back may have shifted it.
            let index = self
                .instance
                .disks
                .iter()
                .position(|disk| disk.slot == saved.slot)
                .expect("no disk is removed");
            self.renew_disk(index);
            let disk = &mut self.instance.disks[index];
            disk.set_size(saved.size_mib);
            disk.was_recreated &= saved.is_blank;
            disk.origin = saved.id.or(disk.origin).filter(|origin| *origin != disk.id);
        }
        Ok(fates)
    }
}

pub(crate) fn is_restored(export: &Export, disk: &Disk) -> bool {
    export.disks.iter().any(|saved| saved.slot == disk.slot)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::examples;

    #[test]
    fn a_backup_without_identities_is_refused_only_on_evidence() {
        let cluster = examples::with_backups();
        let differs = |change: fn(&mut Disk)| {
            let mut instance = cluster.instances[&examples::instance_name("web1")].clone();
            let mut export = cluster.exports.values().find(|it| it.generation.is_some()).unwrap().clone();
            export.disks.iter_mut().for_each(|disk| disk.id = None);
            change(&mut instance.disks[1]);
            difference(&instance, 1, &export, 1).is_some()
        };
        assert!(!differs(|_| {}) && !differs(|disk| disk.size_mib *= 2) && !differs(|disk| disk.name = None));
        assert!(differs(|disk| disk.origin = Some(disk.id)));
        assert!(differs(|disk| disk.name = crate::devices::DeviceName::parse("pgdata")));
        assert!(differs(|disk| (disk.name, disk.size_mib) = (None, 8)));
    }
}
