//! Adds, changes and removes the disks of an instance.
//!
//! A running guest has the volume of every configured disk open, so that all of them are mirrored, exported and migrated
//! alike, whether or not it has a device for them: see [`super::hotplug`].

use std::sync::Arc;

use super::draft::{self, Draft};
use crate::{
    amounts::DISK_MIB_MAX,
    calls::{Call, NodeCall},
    devices::{DISKS_MAX, DeviceChange, DeviceName, DiskSettings, Slot},
    model::{Cluster, CopyState, Disk, Instance},
    ops::{
        Change, Plan, Refusal,
        common::{
            lookup,
            mirroring::{self, Replica},
            plan_parts, volumes,
        },
    },
    params::Overrides,
    spec::DiskSpec,
    storage::VolumeRequest,
};

/// Refuses a disk size that is out of bounds.
pub(crate) fn check_size(label: &str, size_mib: u64) -> Result<(), Refusal> {
    if !(1..=DISK_MIB_MAX).contains(&size_mib) {
        return Err(Refusal::invalid(format!(
            "the size of disk {label} must be from 1M to 1024T, not {size_mib}M"
        )));
    }
    Ok(())
}

impl Draft<'_> {
    /// Inserts a disk at an index or at the end, with a replica in `state` if the instance has a secondary node.
    pub(crate) fn add_disk(
        &mut self,
        index: Option<usize>,
        settings: &DiskSettings,
        state: CopyState,
    ) -> Result<(), Refusal> {
        let template = self.instance.template;
        if !template.has_disks() {
            let template = template.as_str();
            return Err(Refusal::invalid(format!(
                "the disk template {template} has no disks: omit the disk sizes"
            )));
        }
        let (index, slot) = draft::place(self.instance.data_disks(), &self.instance.nics, index, DISKS_MAX)?;
        let label =
            Change::apply(&settings.name, &None).map_or_else(|| index.to_string(), |name| name.to_string());
        let adopted_mib = || self.context.adopted_mib.get(settings.volume.adopt.as_ref()?).copied();
        let size_mib = settings
            .size_mib
            .or_else(adopted_mib)
            .ok_or_else(|| Refusal::invalid(format!("disk {label} needs a size, such as size=10G")))?;
        check_size(&label, size_mib)?;
        self.insert_volume(index, slot, size_mib, &settings.volume.or(&self.storage), state)?;
        let disk = &mut self.instance.disks[index];
        if let Some(info) = disk.volume.info.as_mut().map(Arc::make_mut) {
            info.serial = disk.id;
            let name = Change::apply(&settings.name, &None);
            volumes::set_label(info, name.as_ref().map(DeviceName::as_str));
        }
        if template.has_copies() && disk.is_local() && self.secondary.is_none() {
            let name = &self.instance.name;
            self.warn(format!("disk {label} gets no replica, because {name} has no secondary node"));
        }
        self.set_disk(index, settings)
    }

    pub(crate) fn insert_volume(
        &mut self,
        index: usize,
        slot: Slot,
        size_mib: u64,
        request: &VolumeRequest,
        state: CopyState,
    ) -> Result<(), Refusal> {
        let (id, volume) = (self.fresh_uuid(), self.fresh_uuid());
        let disk = Disk {
            id,
            name: None,
            slot,
            volume: volume.into(),
            size_mib,
            params: Overrides::default(),
            mirrors: Vec::new(),
            origin: self.cluster.instances.contains_key(&self.instance.name).then_some(id),
            was_recreated: false,
        };
        self.instance.disks.insert(index, disk);
        self.instance.disks[index].volume =
            volumes::allocate(self.cluster, &self.instance, index, request, volume)?;
        self.add_replica(index, state);
        Ok(())
    }

    /// Gives a local disk a replica on the secondary node, if there is one.
    pub(crate) fn add_replica(&mut self, index: usize, state: CopyState) {
        let Some(node) = self.secondary.clone().filter(|_| self.instance.disks[index].is_local()) else {
            return;
        };
        let name = self.fresh_uuid();
        let volume = self.instance.disks[index].volume.sibling(self.cluster.uuid, name, index);
        let replica = plan_parts::new_mirror(&mut self.instance, &node, volume, state);
        self.instance.disks[index].mirrors.push(replica);
    }

    fn set_disk(&mut self, index: usize, settings: &DiskSettings) -> Result<(), Refusal> {
        let disks = &mut self.instance.disks;
        let name = Change::apply(&settings.name, &disks[index].name);
        draft::name_free(disks, index, name.as_ref())?;
        disks[index].name = name;
        disks[index].params = disks[index].params.changed(&settings.params)?;
        Ok(())
    }

    /// Applies one `--disk` of a modification. `state` is that of a new disk's replica.
    pub(crate) fn change_disk(
        &mut self,
        change: &DeviceChange<DiskSettings>,
        state: CopyState,
    ) -> Result<(), Refusal> {
        let name = &self.instance.name;
        match change {
            DeviceChange::Add { index, settings } => self.add_disk(*index, settings, state),
            DeviceChange::Modify { device, settings } => {
                let index = lookup::device(name, self.instance.data_disks(), device)?;
                if settings.volume.adopt.is_some() {
                    return Err(Refusal::invalid(
                        "only a new disk can adopt a volume: use --disk add:adopt=NAME".to_owned(),
                    ));
                }
                if let Some(size_mib) = settings.size_mib {
                    return Err(Refusal::invalid(format!(
                        "only a new disk takes a size: use gnt-instance grow-disk --absolute {name} {index} {size_mib}M"
                    )));
                }
                self.set_disk(index, settings)
            }
            DeviceChange::Remove { device } => {
                let index = lookup::device(name, self.instance.data_disks(), device)?;
                self.instance.disks.remove(index);
                Ok(())
            }
        }
    }
}

/// Returns the disks of `instance` that `other` lacks.
fn only_in<'a>(instance: &'a Instance, other: &Instance) -> Vec<&'a Disk> {
    instance.disks.iter().filter(|disk| other.disks.iter().all(|it| it.id != disk.id)).collect()
}

fn replicas_of(instance: &Instance, disks: &[&Disk]) -> Vec<Replica> {
    mirroring::copies(instance, |replica| disks.iter().any(|disk| disk.mirrors.contains(replica)))
}

/// Checks that a disk remains, and that the nodes which the changes need are available.
pub(crate) fn check_changes(cluster: &Cluster, before: &Instance, after: &Instance) -> Result<(), Refusal> {
    let (added, removed) = (only_in(after, before), only_in(before, after));
    if !removed.is_empty() && after.data_disks().is_empty() {
        let template = after.template.as_str();
        return Err(Refusal::invalid(format!(
            "its last disk cannot be removed: the disk template {template} needs one"
        )));
    }
    if !added.is_empty() || (before.up && !removed.is_empty()) {
        plan_parts::instance_reachable(cluster, &before.name)?;
    }
    for replica in added.iter().flat_map(|disk| &disk.mirrors) {
        lookup::node_with_disks(cluster, &replica.node)?;
    }
    Ok(())
}

fn open(cluster: &Cluster, instance: &Instance, disk: &Disk) -> Call {
    let disk = DiskSpec { slot: None, ..DiskSpec::of(cluster, disk) };
    let call = NodeCall::DiskOpen { instance: instance.uuid, name: instance.name.clone(), disk };
    Call::Node(instance.primary.clone(), call)
}

fn close(instance: &Instance, disk: &Disk) -> Call {
    let call =
        NodeCall::DiskClose { instance: instance.uuid, name: instance.name.clone(), disk: disk.volume.name };
    Call::Node(instance.primary.clone(), call)
}

/// Plans the difference between two lists of disks, so a disk that one job adds and removes is never created.
pub(crate) fn plan_changes(mut plan: Plan, cluster: &Cluster, before: &Instance, after: &Instance) -> Plan {
    let (added, removed) = (only_in(after, before), only_in(before, after));
    // These steps come first, because the node refuses them if the guest has a device for the disk.
    for disk in &removed {
        if before.up {
            plan = plan.step(close(before, disk), open(cluster, before, disk));
        } else if lookup::node_online(cluster, &before.primary).is_ok() {
            // A guest may run although the instance is marked down.
            plan = plan.harmless(close(before, disk));
        }
    }
    for disk in &added {
        plan = volumes::plan_disk(plan, after, disk);
        if after.up {
            plan = plan.step(open(cluster, after, disk), close(after, disk));
        }
    }
    let mut new = replicas_of(after, &added);
    new.retain(|replica| replica.mirror.state == CopyState::Consistent);
    let (adopted, empty): (Vec<_>, Vec<_>) = new.into_iter().partition(|replica| replica.disk.is_adopted());
    plan =
        mirroring::plan_empty(mirroring::plan_fill(plan, cluster, after, &adopted), cluster, after, &empty);
    // `DiskClose` has stopped their mirrors, and removing a replica's volume stops serving it.
    let volumes = removed.iter().flat_map(|disk| disk.volumes(&before.primary));
    volumes.fold(plan, |plan, (node, volume)| plan.cleanup(volumes::remove(node, volume)))
}
