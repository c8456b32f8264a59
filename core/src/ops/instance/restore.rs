//! OP_INSTANCE_RESTORE: replaces the disks of a stopped instance with those of a backup.
//!
//! It fills new volumes, and the commit exchanges them for the old ones. Until then the instance is unchanged.

use serde::{Deserialize, Serialize};

use super::draft::Draft;
use crate::{
    catalogue::Purpose,
    devices::{Device, DiskSettings},
    edit::Edit,
    hooks::timestamp,
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Disk, Export, ExportedDisk, Instance},
    names::InstanceName,
    ops::{
        BackupChoice, Change, CheckInput, HookRow, Hooks, ImportSource, Inquiry, KnownName, ObjectKind,
        Operation, PlacementOptions, Plan, Properties, Refusal, Row, SubmitContext, Submitter,
        backup::hardware, examples, guest, hooks, lookup, mirror::mirroring, plan_parts, volumes,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceRestore {
    pub instance: InstanceName,
    pub backup: BackupChoice,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
}

#[derive(Debug)]
pub struct Checked {
    source: ImportSource,
    export: Export,
    after: Instance,
    warnings: Vec<String>,
}

fn is_restored(export: &Export, disk: &Disk) -> bool {
    export.disks.iter().any(|saved| saved.slot == disk.slot)
}

/// Gives the disk in a saved one's slot new volumes. It keeps its serial number, pool and parameters.
fn restore_disk(draft: &mut Draft<'_>, position: usize, saved: &ExportedDisk) -> Result<(), Refusal> {
    let Some(index) = draft.instance.disks.iter().position(|disk| disk.slot == saved.slot) else {
        return add_disk(draft, position, saved);
    };
    let name = draft.fresh_uuid();
    let disk = &mut draft.instance.disks[index];
    // A backup does not identify its disks, so this one may have taken the slot of a removed one.
    if let Some((now, then)) = disk.name.as_ref().zip(saved.name.as_ref()).filter(|(now, then)| now != then) {
        return Err(Refusal::conflict(format!(
            "disk {then} of the backup would overwrite disk {now}: rename that if it is the same, or use gnt-backup import"
        )));
    }
    disk.volume = disk.volume.sibling(draft.cluster.uuid, name, index);
    disk.mirrors.clear();
    disk.set_size(saved.size_mib);
    draft.add_replica(index, CopyState::Consistent);
    Ok(())
}

/// Brings back a disk that was removed after the backup.
fn add_disk(draft: &mut Draft<'_>, position: usize, saved: &ExportedDisk) -> Result<(), Refusal> {
    if saved.slot.is_store() {
        return draft.add_store(saved.slot, CopyState::Consistent);
    }
    if let Some(nic) = draft.instance.nics.iter().position(|nic| nic.slot == saved.slot) {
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
    let index = position.min(draft.instance.data_disks().len());
    draft.add_disk(Some(index), &settings, CopyState::Consistent)?;
    draft.instance.disks[index].slot = saved.slot;
    Ok(())
}

/// Sets the firmware and the device models that the restored system needs, and returns a warning if they differ.
fn restore_hardware(cluster: &Cluster, instance: &mut Instance, export: &Export) -> Option<String> {
    let changed = hardware::changed(cluster, instance, export);
    instance.params.hv = instance.params.hv.under(&changed);
    let settings = Vec::from_iter(changed.iter().map(|(name, value)| format!("{name}={value}")));
    (!settings.is_empty()).then(|| format!("it gets the hardware of the backup: {}", settings.join(", ")))
}

impl Operation for InstanceRestore {
    const ROW: Row = Row {
        op_id: "OP_INSTANCE_RESTORE",
        title: "restore of",
        action: "restore",
        object: ObjectKind::Instance,
        submitter: Submitter::Operator,
        command: "gnt-backup restore",
        hooks1: Some(HookRow::both("instance-restore", "OP_INSTANCE_RESTORE", hooks::INSTANCE_NODES)),
        hooks2: Some(HookRow::both("instance-restore", "OP_INSTANCE_RESTORE", hooks::INSTANCE_NODES)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn redact(&mut self) {
        self.backup.source = None;
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn properties(&self) -> Properties {
        Properties { is_copy: true, extends_backups: true, ..Properties::default() }
    }

    fn inquiry(&mut self, cluster: &Cluster) -> Option<Inquiry<'_>> {
        self.backup.inquiry(cluster, &self.instance, Purpose::Restore)
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Backup(&mut self.instance, &mut self.backup, Purpose::Restore)]
    }

    fn locks(&self) -> Locks {
        self.backup.lock(Locks::within_cluster().exclusive(LockName::Instance(&self.instance)))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let cluster = given.cluster;
        let before = plan_parts::instance_reachable(cluster, &self.instance)?;
        plan_parts::refuse_up(before)?;
        let (source, export) = self.backup.check(cluster, &self.instance, Purpose::Restore)?;
        let secondary = plan_parts::secondary(before);
        secondary.iter().try_for_each(|node| lookup::node_with_disks(cluster, node).map(drop))?;
        let mut draft = Draft::new(given, before.clone(), secondary);
        draft.warn(format!(
            "its disks go back to {}, from {}",
            export.describe(),
            timestamp(export.created_ms)
        ));
        if !export.belongs_to(before) {
            draft.warn(format!("{} is a backup of another instance", export.describe()));
        }
        export
            .disks
            .iter()
            .enumerate()
            .try_for_each(|(index, saved)| restore_disk(&mut draft, index, saved))?;
        let (mut after, mut warnings) = draft.finish()?;
        let kept = before.disks.iter().enumerate().filter(|(_, disk)| !is_restored(&export, disk));
        warnings.extend(kept.map(|(index, disk)| {
            format!("disk {} is not in the backup, and stays as it is", disk.label(index))
        }));
        // With another ID in its seed, the restored system would run cloud-init's first boot again.
        (after.os, after.os_is_image, after.cloud_init) =
            (export.os.clone(), export.os_is_image, export.cloud_init.clone());
        warnings.extend(restore_hardware(cluster, &mut after, &export));
        warnings.extend(
            guest::check(cluster, &after).err().map(|why| format!("it cannot start like this: {why}")),
        );
        warnings.extend(guest::check_policy(cluster, Some(before), &after, true)?);
        Ok(Checked { source, export, after, warnings })
    }

    fn hooks(&self, given: CheckInput<'_>, _checked: &Checked) -> Hooks {
        Hooks::instance(given, hooks::instance_before(given, &self.instance))
    }

    fn plan(&self, given: CheckInput<'_>, Checked { source, export, after, warnings }: &Checked) -> Plan {
        let (cluster, before) = (given.cluster, hooks::instance_before(given, &self.instance));
        let [old, new] = [before, after].map(|whole| {
            let disks = whole.disks.iter().filter(|disk| is_restored(export, disk));
            Instance { disks: disks.cloned().collect(), ..whole.clone() }
        });
        let mut plan = Plan { warnings: warnings.clone(), ..Plan::new() };
        // A guest may run although the instance is marked down.
        plan = plan_parts::plan_stop(plan, cluster, before, plan_parts::SHUTDOWN_TIMEOUT_MS);
        plan = new.disks.iter().fold(plan, |plan, disk| volumes::plan_disk(plan, after, disk));
        plan = source.plan_images(plan, cluster, export, after);
        plan = mirroring::plan_trust(plan, cluster, after, &mirroring::copies(&new, |_| true));
        plan = mirroring::plan_removed(plan, cluster, before, &mirroring::copies(&old, |_| true));
        let removals = old.disks.iter().map(|disk| volumes::remove(&old.primary, &disk.volume));
        removals.fold(plan.edit(Edit::InstancePut { instance: Box::new(after.clone()) }), Plan::cleanup)
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let cluster = examples::with_instance(examples::with_backups(), "web1", |it| it.up = false);
        let (instance, mut backup) = (examples::instance_name("web1"), BackupChoice::default());
        backup.resolve(&cluster, &instance, Purpose::Restore);
        vec![(
            cluster,
            examples::context(),
            InstanceRestore { instance, backup, placement: PlacementOptions::default() },
        )]
    }
}
