//! The model of snapshots and backup generations.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    calls::{BackupCall, BackupImage, Call, CopyEndpoint, NodeCall, Output, RemoteTask, StandbyCopy},
    model::{Cluster, Export, TrashEntry},
    names::{GenerationName, NodeName},
    offsite::Segments,
};
use uuid::Uuid;

use super::{Directory, File, World};

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Backups {
    pub(super) generations: BTreeMap<GenerationName, Directory>,
    captured: BTreeSet<Uuid>,
}

fn downloaded(segments: &Segments) -> String {
    format!("segments {}", segments.sha256)
}

/// Iterates over the backups, with those in the trash.
pub(super) fn all(cluster: &Cluster) -> impl Iterator<Item = &Export> {
    cluster.exports.values().chain(cluster.trash.values().flat_map(TrashEntry::backups))
}

impl World {
    pub(super) fn add_trash(&mut self, cluster: &Cluster) {
        for entry in cluster.trash.values() {
            for disk in entry.disks() {
                self.shared.extend(disk.volume.is_shared().then_some(disk.volume.name));
                let file = File { size_mib: disk.size_mib, content: format!("trashed {:?}", disk.id) };
                self.disks.insert(self.at(&entry.node, disk.volume.name), file);
            }
        }
    }

    pub(super) fn add_backups(&mut self, cluster: &Cluster) {
        for (snapshot, disk) in cluster.instances.values().flat_map(|it| it.snapshot_disks()) {
            self.shared.extend(disk.volume.is_shared().then_some(disk.volume.name));
            self.disks.insert(
                self.at(&snapshot.node, disk.volume.name),
                File { size_mib: disk.size_mib, content: "saved".to_owned() },
            );
        }
        for instance in cluster.instances.values() {
            for disk in &instance.disks {
                let Some(segments) = instance.standby.as_ref().and_then(|it| it.segments.get(&disk.id))
                else {
                    continue;
                };
                let file = File { size_mib: disk.size_mib, content: downloaded(segments) };
                self.disks.insert(self.at(&instance.primary, disk.volume.name), file);
            }
        }
        for export in all(cluster) {
            let images =
                (0..export.disks.len()).map(|index| (index.to_string(), "saved".to_owned())).collect();
            self.backups
                .generations
                .extend(export.generation_name().map(|name| (name, Directory { published: true, images })));
        }
    }

    pub(super) fn apply_backup(&mut self, node: &NodeName, call: &BackupCall) -> Result<Output, String> {
        let (Backups { generations, captured }, mut output) = (&mut self.backups, Output::default());
        match call {
            BackupCall::Snapshot { copies, .. } | BackupCall::Restore { copies, .. } => {
                for copy in copies {
                    let file = self.disks.get(&self.at(node, copy.from.name)).ok_or("no such disk")?.clone();
                    self.shared.extend(copy.to.is_shared().then_some(copy.to.name));
                    self.disks.insert(self.at(node, copy.to.name), file);
                }
            }
            BackupCall::Discard { copies, .. } => {
                for copy in copies {
                    self.apply_node(node, &NodeCall::DiskRemove { disk: copy.to.clone() })?;
                }
            }
            BackupCall::Capture { instance, .. } => drop(captured.insert(*instance)),
            BackupCall::Release { instance } => drop(captured.remove(instance)),
            BackupCall::Stage { name, parent, .. } => {
                generations.entry(name.clone()).or_default();
                output.continues_chain = parent.as_ref().is_some_and(|it| generations[it].published);
            }
            BackupCall::Publish { directory, name, .. } => {
                generations.get_mut(name).ok_or("not staged")?.published = true;
                output.path = Some(format!("/srv/{directory}"));
            }
            BackupCall::Prune { names, .. } => generations.retain(|name, _| !names.contains(name)),
            BackupCall::Remote { task: RemoteTask::Upload { name, .. }, .. } => {
                assert!(generations[name].published)
            }
            BackupCall::StageUpdate { copy, .. } => {
                for disk in &copy.disks {
                    self.disks.get(&self.at(node, disk.volume.name)).ok_or("no such disk")?;
                }
            }
            BackupCall::SettleStandby { copy } => output.same = self.settle(node, copy)?,
            BackupCall::ForgetStandby { .. }
            | BackupCall::Remote { .. }
            | BackupCall::AwaitAgent { .. }
            | BackupCall::DropLogs { .. } => {}
            BackupCall::Verify { names, .. } => assert!(names.iter().all(|name| generations[name].published)),
        }
        Ok(output)
    }

    fn settle(&mut self, node: &NodeName, copy: &StandbyCopy) -> Result<BTreeSet<Uuid>, String> {
        for disk in &copy.disks {
            let file = self.disks.get_mut(&self.at(node, disk.volume.name)).ok_or("no such disk")?;
            assert_eq!(file.size_mib, disk.size_mib);
            file.content = downloaded(&disk.segments);
        }
        Ok(copy.disks.iter().map(|disk| disk.volume.name).collect())
    }

    pub(super) fn read_backup(&self, node: &NodeName, image: &BackupImage) -> Result<String, String> {
        match image {
            BackupImage::Changes { instance, disk, .. } if self.backups.captured.contains(instance) => {
                self.read(node, &CopyEndpoint::Disk { disk: disk.clone() })
            }
            BackupImage::Checksums { .. } => Ok("checksums".to_owned()),
            BackupImage::Remote { segments, .. } => Ok(downloaded(segments)),
            BackupImage::Layer { name, index, .. } => {
                let published = self
                    .backups
                    .generations
                    .get(name)
                    .filter(|it| it.published)
                    .ok_or("no such generation")?;
                Ok(published.images[&index.to_string()].clone())
            }
            BackupImage::Changes { .. }
            | BackupImage::Baseline { .. }
            | BackupImage::External { .. }
            | BackupImage::Dump { .. } => Err(format!("cannot read {image:?}")),
        }
    }

    pub(super) fn write_backup(&mut self, image: &BackupImage, content: String) -> Result<(), String> {
        if let BackupImage::Layer { name, index, .. } = image {
            self.backups
                .generations
                .get_mut(name)
                .ok_or("not staged")?
                .images
                .insert(index.to_string(), content);
        }
        Ok(())
    }

    pub(super) fn check_backups(&self, cluster: &Cluster) {
        let mut left = self.backups.clone();
        for (export, name) in cluster.exports.values().filter_map(|it| Some((it, it.generation_name()?))) {
            let found = left.generations.remove(&name);
            assert!(found.is_some_and(|it| it.published && it.images.len() == export.disks.len()), "{name}");
        }
        for cleanup in cluster.cleanups.values() {
            if let Call::Node(_, NodeCall::Backup(BackupCall::Prune { names, .. })) = &cleanup.call {
                left.generations.retain(|name, _| !names.contains(name));
            }
        }
        assert_eq!(left, Backups::default());
    }
}
