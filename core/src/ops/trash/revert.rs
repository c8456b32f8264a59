//! OP_TRASH_REVERT: gives an instance back the disks, the snapshot or the backups in an entry of the trash.
//!
//! Disks whose place they take go to the trash in turn, so a revert can be undone too.

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::common::{self, TrashNeeds};
use crate::{
    cloud_init::CloudInit,
    devices::{Device, Slot},
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, CopyState, Disk, Instance, Part, SavedInstance, TrashEntry},
    names::InstanceName,
    ops::{
        CheckInput, KnownName, ObjectKind, Operation, PlacementOptions, Plan, Properties, Refusal,
        RequiredRole, Row, SubmitContext,
        common::{admin_settings, hooks, lookup, mirroring, plan_parts, volumes},
        examples,
        instance::parts::{
            disk_limits,
            draft::{self, Draft},
        },
        snapshot::rollback_settings,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct TrashRevert {
    pub entry: Uuid,
    /// The present name of the entry's instance. That of backups may be gone.
    pub instance: InstanceName,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
    #[serde(default, skip_serializing_if = "TrashNeeds::is_empty")]
    pub needs: TrashNeeds,
}

#[derive(Debug)]
pub struct Checked {
    entry: TrashEntry,
    /// `None` for backups.
    after: Option<Instance>,
    warnings: Vec<String>,
}

impl Draft<'_> {
    /// Puts a saved disk in the place of its successor, or else back at its index.
    fn put_back(&mut self, position: usize, saved: &Disk) -> Result<usize, Refusal> {
        let disks = &self.instance.disks;
        let is_successor =
            |disk: &Disk| disk.id == saved.id || (saved.slot.is_store() && disk.slot == saved.slot);
        let mut disk = saved.clone();
        let index = if let Some(index) = disks.iter().position(is_successor) {
            disk.slot = self.instance.disks.remove(index).slot;
            index
        } else if saved.slot.is_store() {
            disks.len()
        } else {
            let index = position.min(self.instance.data_disks().len());
            let (_, free) = draft::place(
                self.instance.data_disks(),
                &self.instance.nics,
                Some(index),
                crate::devices::DISKS_MAX,
            )?;
            let mut taken = disks.iter().map(Device::slot).chain(self.instance.nics.iter().map(Device::slot));
            if taken.any(|slot: Slot| slot == saved.slot) {
                self.warn(format!(
                    "disk {} gets another PCI slot, because its own is taken",
                    saved.label(position)
                ));
                disk.slot = free;
            }
            index
        };
        if let Some(name) = disk
            .name
            .take_if(|name| self.instance.disks.iter().any(|other| other.name.as_ref() == Some(name)))
        {
            self.warn(format!("disk {index} does not get its name {name}, which another disk has"));
        }
        self.instance.disks.insert(index, disk);
        Ok(index)
    }

    fn restore_saved_disks(&mut self, saved: &SavedInstance) -> Result<(), Refusal> {
        if !self.instance.template.has_disks() {
            return Err(Refusal::wrong_state(
                "it has no disks now: restore them as a new instance with --name".to_owned(),
            ));
        }
        self.instance.disks.retain(|disk| !saved.added_disks.contains(&disk.id));
        for (disk, position) in saved.instance.disks.iter().zip(&saved.positions) {
            let index = self.put_back(*position, disk)?;
            if disk.is_local() && saved.instance.primary != self.instance.primary {
                self.renew_disk(index);
            } else {
                self.add_replica(index, CopyState::Consistent);
            }
        }
        Ok(())
    }
}

impl TrashRevert {
    pub fn new(entry: Uuid, instance: InstanceName) -> Self {
        TrashRevert { entry, instance, placement: PlacementOptions::default(), needs: TrashNeeds::default() }
    }

    fn owner<'a>(&self, given: CheckInput<'a>, entry: &TrashEntry) -> Result<&'a Instance, Refusal> {
        let is_owner = |instance: &&Instance| {
            Some(instance.uuid) == entry.owner()
                && (!given.context.is_confined || instance.project == entry.project)
        };
        given.cluster.instances.get(&self.instance).filter(is_owner).ok_or_else(|| {
            let other =
                if entry.part() == Some(Part::Snapshot) { "" } else { ", or make a new one with --name" };
            Refusal::not_found(format!(
                "the instance to which {} belongs is gone: restore it first{other}",
                entry.describe()
            ))
        })
    }

    fn with_disks(
        &self,
        given: CheckInput<'_>,
        before: &Instance,
        saved: &SavedInstance,
    ) -> Result<(Instance, Vec<String>), Refusal> {
        let cluster = given.cluster;
        plan_parts::instance_reachable(cluster, &self.instance)?;
        plan_parts::refuse_up(before)?;
        let secondary = plan_parts::secondary(before);
        if let Some(Err(why)) = secondary.as_ref().map(|node| lookup::node_with_disks(cluster, node)) {
            return Err(why.reworded(format!(
                "{why}: first move the replicas with gnt-instance replace-disks -n NODE"
            )));
        }
        let mut draft = Draft::new(given, before.clone(), secondary);
        draft.restore_saved_disks(saved)?;
        let (mut after, mut warnings) = draft.finish()?;
        if saved.part == Part::Content {
            let Instance { params, os, os_is_image, cloud_init, .. } = saved.instance.clone();
            let cloud_init = CloudInit::restored(cloud_init, before.cloud_init.as_deref());
            after = Instance { params, os, os_is_image, cloud_init, ..after };
            warnings.extend(common::restore_nics(given, saved, &self.needs, &mut after)?);
        }
        disk_limits::keep(cluster, before, &mut after);
        if given.context.is_confined {
            admin_settings::keep(before, &mut after);
        }
        warnings.extend(saved.warnings());
        warnings.extend(rollback_settings::warnings(cluster, before, &after, "the trash"));
        warnings.extend(common::check_guest(cluster, Some(before), &mut after)?);
        Ok((after, warnings))
    }
}

fn with_snapshots(before: &Instance, saved: &SavedInstance) -> Result<Instance, Refusal> {
    let mut after = before.clone();
    for snapshot in &saved.instance.snapshots {
        if after.snapshots.iter().any(|other| other.name == snapshot.name) {
            return Err(Refusal::already_exists(format!(
                "{} has another snapshot {}: remove it first",
                after.name, snapshot.name
            )));
        }
        let index = after.snapshots.partition_point(|other| other.created_ms <= snapshot.created_ms);
        after.snapshots.insert(index, snapshot.clone());
    }
    Ok(after)
}

/// Copies the disks that are on another node, fills their replicas, and deletes the volumes that the instance no longer has.
fn plan_disks(
    mut plan: Plan,
    cluster: &Cluster,
    entry: &TrashEntry,
    before: &Instance,
    after: &Instance,
) -> Plan {
    let primary = &after.primary;
    plan = plan_parts::plan_stop(plan, cluster, before, plan_parts::SHUTDOWN_TIMEOUT_MS);
    plan = common::plan_reclaim(plan, cluster, entry);
    for old in entry.disks() {
        let new = after.disks.iter().find(|new| new.id == old.id).expect("each saved disk is put back");
        if new.volume != old.volume {
            let copy = plan_parts::copy(
                (&entry.node, volumes::image(&old.volume)),
                (primary, volumes::image(&new.volume)),
            );
            plan = volumes::plan_create(plan, primary, &new.volume, new.size_mib).harmless(copy);
            plan = plan.cleanup(volumes::remove(&entry.node, &old.volume));
        }
    }
    plan = common::plan_labels(plan, after, |id| entry.disks().any(|disk| disk.id == id));
    let has = |instance: &Instance, volume: Uuid| instance.disks.iter().any(|disk| disk.has_volume(volume));
    plan = mirroring::plan_added(
        plan,
        cluster,
        after,
        &mirroring::copies(after, |replica| !has(before, replica.volume.name)),
    );
    plan = mirroring::plan_removed(
        plan,
        cluster,
        before,
        &mirroring::copies(before, |replica| !has(after, replica.volume.name)),
    );
    let replaced = before.disks.iter().filter(|disk| !has(after, disk.volume.name));
    replaced.fold(plan, |plan, disk| plan.cleanup(volumes::remove(primary, &disk.volume)))
}

impl Operation for TrashRevert {
    const ROW: Row = Row {
        op_id: "OP_TRASH_REVERT",
        title: "restore from the trash to",
        action: "return the data in the trash to",
        object: ObjectKind::Instance,
        required_role: RequiredRole::Team(&["entry", "instance"]),
        command: "gnt-trash restore",
        hooks1: None,
        hooks2: None,
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.instance.to_string()
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        vec![KnownName::Trashed(self.entry, &mut self.needs)]
    }

    fn placement(&self) -> Option<&PlacementOptions> {
        Some(&self.placement)
    }

    fn redact(&mut self) {
        self.needs = TrashNeeds::default();
    }

    fn properties(&self) -> Properties {
        Properties { is_copy: true, waives_policy: true, ..Properties::default() }
    }

    fn locks(&self) -> Locks {
        let mut locks = self.needs.lock(common::lock(self.entry));
        if !self.needs.is_backups {
            locks = locks.exclusive(LockName::Instance(&self.instance));
        }
        for node in self.needs.nodes() {
            locks = locks
                .shared(LockName::Exports(node))
                .exclusive(LockName::Export(self.instance.as_str(), node));
        }
        locks
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let entry = common::restorable(given.cluster, self.entry)?;
        let Some(saved) = entry.saved() else {
            return Ok(Checked { entry: entry.clone(), after: None, warnings: Vec::new() });
        };
        let before = self.owner(given, entry)?;
        let (after, warnings) = match saved.part {
            Part::Snapshot => (with_snapshots(before, saved)?, Vec::new()),
            Part::Disks | Part::Content | Part::Writes => self.with_disks(given, before, saved)?,
            Part::Instance => {
                return Err(Refusal::already_exists(format!(
                    "{} exists again: use --name",
                    entry.describe()
                )));
            }
        };
        Ok(Checked { entry: entry.clone(), after: Some(after), warnings })
    }

    fn plan(&self, given: CheckInput<'_>, Checked { entry, after, warnings }: &Checked) -> Plan {
        let (cluster, mut plan) = (given.cluster, Plan { warnings: warnings.clone(), ..Plan::new() });
        plan = match after {
            Some(after) if entry.part() != Some(Part::Snapshot) => {
                plan_disks(plan, cluster, entry, hooks::instance_before(given, &self.instance), after)
            }
            Some(_) | None => common::plan_reclaim(plan, cluster, entry),
        };
        plan.edits.extend(after.iter().map(|after| Edit::InstancePut { instance: Box::new(after.clone()) }));
        plan.edits.extend(
            entry.backups().iter().map(|export| Edit::ExportPut { export: Box::new(export.clone()) }),
        );
        plan
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let revert = |(cluster, entry): (Cluster, Uuid)| {
            let instance = cluster.trash[&entry].name.clone();
            let op =
                TrashRevert { needs: TrashNeeds::of(&cluster, entry), ..TrashRevert::new(entry, instance) };
            (cluster, examples::context(), op)
        };
        [
            examples::trashed_content(),
            examples::trashed_writes(),
            examples::trashed_snapshot(),
            examples::trashed_backups(),
        ]
        .map(revert)
        .into()
    }
}
