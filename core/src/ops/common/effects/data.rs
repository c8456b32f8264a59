//! Follows the contents of volumes through a plan, to find the data that it copies and the data that it destroys.
//!
//! A disk survives if the volume that it has after the commit holds what the disk held before. That is so after a move or a
//! failover, which give it another volume, and not after a rollback or a reinstallation.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use uuid::Uuid;

use super::{
    DataKind, DataLocation, EffectKind, JobEffect,
    calls::{Action, End},
    instances::{InstanceChange, Involved},
    objects::ObjectKey,
};
use crate::{
    calls::RemoteTask,
    devices::Device,
    edit::Edit,
    model::{Cluster, CopyState, Disk, Export, Instance},
    names::NodeName,
    offsite::RemoteAccess,
    ops::Plan,
    storage::VolumeRef,
};

/// The data in a volume.
#[derive(Debug, Clone)]
struct Content {
    /// The place where it was before the job.
    source: DataLocation,
    /// The disk whose present data it is; `None` for the data of a snapshot or a backup.
    disk: Option<Uuid>,
    /// Whether it has all writes to that disk.
    is_current: bool,
}

impl Content {
    fn saved(source: DataLocation) -> Self {
        Content { source, disk: None, is_current: false }
    }
}

struct Tracer<'a> {
    cluster: &'a Cluster,
    plan: &'a Plan,
    involved: &'a Involved<'a>,
    /// The volumes that the plan has written so far. `None` is an empty or newly installed one.
    written: BTreeMap<Uuid, Option<Content>>,
    deleted: BTreeSet<Uuid>,
    effects: Vec<JobEffect>,
}

pub(super) fn effects(
    cluster: &Cluster,
    plan: &Plan,
    involved: &Involved<'_>,
    actions: &[Action<'_>],
    earlier: &[JobEffect],
) -> Vec<JobEffect> {
    let (written, deleted, effects) = Default::default();
    let mut tracer = Tracer { cluster, plan, involved, written, deleted, effects };
    for action in actions {
        tracer.follow(action);
    }
    tracer.add_origin();
    for change in involved.all.values() {
        tracer.add_losses(change);
    }
    // A move says already that the instance's disks go to other volumes.
    let is_part_of_move = |effect: &JobEffect| {
        let (Some(source), Some(destination)) = (&effect.source, &effect.destination) else { return false };
        (source.kind, destination.kind) == (DataKind::Disk, DataKind::Disk)
            && source.instance_uuid == destination.instance_uuid
            && earlier.iter().any(|it| it.kind == EffectKind::Move && it.instance == effect.instance)
    };
    tracer.effects.retain(|effect| !is_part_of_move(effect));
    tracer.effects
}

/// Finds a volume among those of an instance.
fn find(cluster: &Cluster, instance: &Instance, volume: Uuid) -> Option<Content> {
    for disk in &instance.disks {
        let replica = disk.mirrors.iter().find(|it| it.volume.name == volume);
        if disk.volume.name == volume || replica.is_some() {
            let node = replica.map_or(&instance.primary, |it| &it.node);
            return Some(Content {
                source: DataLocation::of_instance(DataKind::Disk, cluster, instance, node),
                disk: Some(disk.id),
                is_current: replica.is_none_or(|it| it.state == CopyState::Consistent),
            });
        }
    }
    let (snapshot, _) = instance.snapshot_disks().find(|(_, disk)| disk.volume.name == volume)?;
    let source = DataLocation::of_instance(DataKind::Snapshot, cluster, instance, &snapshot.node);
    Some(Content::saved(DataLocation {
        name: Some(snapshot.name.to_string()),
        os: Some(snapshot.os.clone()),
        ..source
    }))
}

fn foreign_volume(node: &NodeName, volume: &VolumeRef) -> DataLocation {
    let name = Some(format!("{}/{}", volume.pool, volume.id()));
    DataLocation { name, node: Some(node.clone()), ..DataLocation::new(DataKind::Volume) }
}

impl Tracer<'_> {
    fn follow(&mut self, action: &Action<'_>) {
        match action {
            Action::Erase(volume) => drop(self.written.insert(*volume, None)),
            Action::Delete(volume) => drop(self.deleted.insert(*volume)),
            Action::Copy(from, to) => self.copy(self.read(*from), *to),
            Action::Pair(disk, replica) => {
                // Nothing is written, so a replica that was current stays so.
                if !self.read(End::Volume(*replica)).is_some_and(|it| it.is_current) {
                    self.written.insert(*replica, self.read(End::Volume(*disk)));
                }
            }
            Action::Adopt(node, volume) => {
                self.copy(Some(Content::saved(foreign_volume(node, volume))), End::Volume(volume.name));
            }
            Action::Discard(node, volume) => self.destroy(foreign_volume(node, volume)),
            Action::DeleteBackup(backup) => {
                if let Some(export) = self.backup(*backup) {
                    self.destroy(DataLocation::of_backup(self.cluster, export));
                }
            }
            Action::Remote(remote, task) => self.use_remote(remote, task),
            Action::StartGuest(..)
            | Action::StopGuest(..)
            | Action::RebootGuest(..)
            | Action::AdjustGuest(..)
            | Action::Mirror(..)
            | Action::PowerOff(_)
            | Action::Other(..)
            | Action::Install(..)
            | Action::Support => {}
        }
    }

    /// Finds a backup in the configuration, or among those that the plan adds.
    fn backup(&self, end: End<'_>) -> Option<&Export> {
        let added =
            self.plan.edits.iter().filter_map(|edit| {
                if let Edit::ExportPut { export } = edit { Some(&**export) } else { None }
            });
        match end {
            End::Export(uuid) => added.chain(self.cluster.exports.get(&uuid)).find(|it| it.uuid == uuid),
            End::Generation(directory, name) => added
                .chain(self.cluster.exports.values())
                .find(|it| it.directory() == directory && it.generation_name().as_ref() == Some(name)),
            End::Volume(_) | End::Image(_) | End::Outside => None,
        }
    }

    /// Returns what one end of a copy holds at this point of the plan.
    fn read(&self, end: End<'_>) -> Option<Content> {
        match end {
            End::Volume(volume) => {
                if let Some(content) = self.written.get(&volume) {
                    return content.clone();
                }
                let involved = self.involved.all.values().filter_map(|change| change.before.as_ref());
                involved.chain(self.cluster.instances.values()).find_map(|it| find(self.cluster, it, volume))
            }
            // An uploaded image holds nobody's data.
            End::Image(image) => {
                let image = self.cluster.images.get(&image.name).filter(|it| it.captured_from.is_some())?;
                Some(Content::saved(DataLocation::of_image(self.cluster, image)))
            }
            End::Export(_) | End::Generation(..) => {
                Some(Content::saved(DataLocation::of_backup(self.cluster, self.backup(end)?)))
            }
            End::Outside => {
                let origin = self.plan.origin.as_deref().cloned();
                Some(Content::saved(origin.unwrap_or_else(|| DataLocation::new(DataKind::Directory))))
            }
        }
    }

    /// Returns the place that one end of a copy is after the commit; `None` for a scratch volume.
    fn destination(&self, end: End<'_>) -> Option<DataLocation> {
        if let End::Image(image) = end {
            // The call lacks the owner.
            let stored = self.plan.new_images().find(|it| it.uuid == image.uuid).unwrap_or(image);
            return Some(DataLocation::of_image(self.cluster, stored));
        }
        let End::Volume(volume) = end else {
            return Some(DataLocation::of_backup(self.cluster, self.backup(end)?));
        };
        if let Some(guest) = self.involved.temporary.filter(|it| find(self.cluster, it, volume).is_some()) {
            return Some(DataLocation {
                node: Some(guest.primary.clone()),
                ..DataLocation::new(DataKind::Drill)
            });
        }
        let mut instances = self.involved.all.values().filter_map(|change| change.after.as_ref());
        instances.find_map(|it| find(self.cluster, it, volume)).map(|content| content.source)
    }

    fn copy(&mut self, content: Option<Content>, to: End<'_>) {
        if let Some((content, destination)) = content.clone().zip(self.destination(to)) {
            self.add_copy(EffectKind::CopyData, content.source, destination);
        }
        if let End::Volume(volume) = to {
            self.written.insert(volume, content);
        }
    }

    /// Returns the instance that owns data, unless it is gone.
    fn owner(&self, location: &DataLocation) -> Option<Arc<InstanceChange>> {
        let uuid = location.instance_uuid?;
        if let Some(change) = self.involved.all.get(&uuid) {
            return Some(Arc::clone(change));
        }
        let instance =
            self.cluster.instances.get(location.instance.as_ref()?).filter(|it| it.uuid == uuid)?;
        Some(Arc::new(InstanceChange::new(Some(instance), Some(instance))))
    }

    fn add(&mut self, effect: JobEffect) {
        let is_same = |it: &JobEffect| {
            (it.kind, &it.source, &it.destination) == (effect.kind, &effect.source, &effect.destination)
        };
        if !self.effects.iter().any(is_same) {
            self.effects.push(effect);
        }
    }

    fn add_copy(&mut self, kind: EffectKind, source: DataLocation, destination: DataLocation) {
        let verb = if kind == EffectKind::SendOffsite { "send" } else { "copy" };
        let text = format!("{verb} {} to {}", source.text(), destination.text());
        let instance = self.owner(&destination).or_else(|| self.owner(&source));
        self.add(JobEffect {
            instance,
            source: Some(source),
            destination: Some(destination),
            ..JobEffect::new(kind, text)
        });
    }

    fn destroy(&mut self, data: DataLocation) {
        let effect = JobEffect::new(EffectKind::DestroyData, format!("destroy {}", data.text()));
        self.add(JobEffect { instance: self.owner(&data), source: Some(data), ..effect });
    }

    fn use_remote(&mut self, remote: &RemoteAccess, task: &RemoteTask) {
        match task {
            // The edit that adds or changes the remote has the effect.
            RemoteTask::Open { .. } | RemoteTask::TakeOver { .. } => {}
            RemoteTask::Check { accepts_loss, .. } => {
                let text = format!("forget the backups that remote {} has lost", remote.name);
                let object = Some(
                    ObjectKey::Remote(remote.name.clone()).change(Some(self.cluster), Some(self.cluster)),
                );
                self.effects.extend(
                    accepts_loss
                        .then(|| JobEffect { object, ..JobEffect::new(EffectKind::ChangeCluster, text) }),
                );
            }
            RemoteTask::Upload { directory, name, .. } => {
                let source = self.read(End::Generation(*directory, name)).map(|content| content.source);
                let source = source.unwrap_or_else(|| DataLocation::new(DataKind::Backup));
                for kind in [EffectKind::CopyData, EffectKind::SendOffsite] {
                    self.add_copy(kind, source.clone(), source.clone().on_remote(remote));
                }
            }
            RemoteTask::SaveConfiguration { .. } => {
                let destination = DataLocation::new(DataKind::Remote).on_remote(remote);
                self.add_copy(
                    EffectKind::SendOffsite,
                    DataLocation::new(DataKind::Configuration),
                    destination,
                );
            }
            // The owners are left out: there can be a thousand.
            RemoteTask::Prune { only: Some(_), .. } => {
                for backup in &self.plan.pruned {
                    let effect =
                        JobEffect::new(EffectKind::DestroyData, format!("destroy {}", backup.text()));
                    self.effects.push(JobEffect { source: Some(backup.clone()), ..effect });
                }
            }
            // Without a listing, as during an upgrade, the backups are not known.
            RemoteTask::Prune { forget, .. } => {
                let expired = DataLocation::new(DataKind::Backup).on_remote(remote);
                for id in forget {
                    self.destroy(DataLocation { name: Some(id.to_string()), ..expired.clone() });
                }
                if forget.is_empty() {
                    self.destroy(expired);
                }
            }
        }
    }

    /// Announces a source that no copy has shown: an uploaded file, or the settings of an instance without disks.
    fn add_origin(&mut self) {
        let (Some(origin), Some(instance)) = (self.plan.origin.as_deref(), self.plan.claim()) else { return };
        if self.effects.iter().all(|it| it.source.as_ref().is_none_or(|source| source.kind != origin.kind)) {
            let destination = match self.involved.temporary {
                Some(_) => DataLocation {
                    node: Some(instance.primary.clone()),
                    ..DataLocation::new(DataKind::Drill)
                },
                None => DataLocation::of_instance(DataKind::Disk, self.cluster, instance, &instance.primary),
            };
            self.add_copy(EffectKind::CopyData, origin.clone(), destination);
        }
    }

    /// Returns what an instance loses of a disk: all of it, its latest writes, or nothing.
    fn loss(&self, disk: &Disk, after: Option<&Instance>) -> Option<DataKind> {
        let Some(kept) = after.and_then(|it| it.disks.iter().find(|it| it.id == disk.id)) else {
            // A disk that is only forgotten, such as one that returns to Ganeti, keeps its data.
            return self.deleted.contains(&disk.volume.name).then_some(DataKind::Disk);
        };
        let volume = kept.volume.name;
        // A reconciliation records the volume that a node has, of which the configuration may know nothing.
        if !self.written.contains_key(&volume) && !disk.has_volume(volume) {
            return None;
        }
        match self.read(End::Volume(volume)).filter(|content| content.disk == Some(disk.id)) {
            Some(content) => (!content.is_current).then_some(DataKind::Writes),
            None => Some(DataKind::Disk),
        }
    }

    fn add_losses(&mut self, change: &InstanceChange) {
        let Some(before) = &change.before else { return };
        // The restore of a lost instance gives it new volumes, and touches none of the old ones.
        let is_untouched = |(_, volume): (&NodeName, &VolumeRef)| {
            !self.deleted.contains(&volume.name) && !self.written.contains_key(&volume.name)
        };
        let replaces_loss = self.plan.origin.is_some() && before.volumes().all(is_untouched);
        for (index, disk) in before.disks.iter().enumerate().filter(|_| !replaces_loss) {
            if let Some(kind) = self.loss(disk, change.after.as_ref()) {
                let data = DataLocation::of_instance(kind, self.cluster, before, &before.primary);
                self.destroy(DataLocation { name: Some(disk.label(index)), ..data });
            }
        }
        for (_, disk) in before.snapshot_disks() {
            if self.deleted.contains(&disk.volume.name)
                && let Some(content) = find(self.cluster, before, disk.volume.name)
            {
                self.destroy(content.source);
            }
        }
    }
}
