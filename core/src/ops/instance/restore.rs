//! OP_INSTANCE_RESTORE: replaces the disks of a stopped instance with those of a backup.
//!
//! It fills new volumes, and the commit exchanges them for the old ones. Until then the instance is unchanged.

mod disks;

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use self::disks::is_restored;
use super::{add::import, parts::draft::Draft};
use crate::{
    calls::{Call, NodeCall},
    catalogue::Purpose,
    cloud_init::CloudInit,
    devices::{Device, DeviceRef},
    edit::Edit,
    locks::{LockName, Locks},
    model::{Cluster, Disk, Export, Instance, Unconfirmed},
    names::{InstanceName, NodeName},
    offsite::OffsiteChange,
    ops::{
        BackupChoice, CheckInput, HookRow, Hooks, ImportSource, Inquiry, KnownName, ObjectKind, OpenRoles,
        Operation, PlacementOptions, Plan, Properties, Refusal, RequiredRole, Row, SubmitContext,
        backup::hardware,
        common::{guest, hooks, lookup, mirroring, plan_parts, volumes},
        disk::recreate::check_nodes,
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InstanceRestore {
    pub instance: InstanceName,
    pub backup: BackupChoice,
    /// Its primary node afterwards, and its secondary; empty if its nodes stay.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub nodes: Vec<NodeName>,
    /// The disks that another disk of the backup may overwrite.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub overwrite_disks: Vec<DeviceRef>,
    /// Set by the restore of a site, which has found neither a guest nor a volume of the instance. The job confirms that its
    /// volumes are absent, deletes none, and does without whatever else was lost.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_lost: bool,
    #[serde(default, skip_serializing_if = "PlacementOptions::is_default")]
    pub placement: PlacementOptions,
}

#[derive(Debug)]
pub struct Checked {
    source: ImportSource,
    export: Export,
    after: Instance,
    /// The fates of the disks that are no cause for a warning.
    notes: Vec<String>,
    warnings: Vec<String>,
}

fn is_online(cluster: &Cluster, node: &NodeName) -> bool {
    lookup::node_with_disks(cluster, node).is_ok()
}

/// Whether a lost instance must do without its mirror, because only one node is left.
fn lacks_secondary(cluster: &Cluster) -> bool {
    cluster.nodes.keys().filter(|node| is_online(cluster, node)).count() < 2
}

impl InstanceRestore {
    pub fn new(instance: InstanceName, backup: BackupChoice) -> Self {
        let placement = PlacementOptions::default();
        InstanceRestore {
            instance,
            backup,
            nodes: Vec::new(),
            overwrite_disks: Vec::new(),
            is_lost: false,
            placement,
        }
    }

    fn purpose(&self) -> Purpose {
        if self.is_lost { Purpose::RestoreLost } else { Purpose::Restore }
    }

    /// Returns the instance on its new nodes, with its old disks.
    fn place<'a>(&self, given: CheckInput<'a>, before: &Instance) -> Result<Draft<'a>, Refusal> {
        let cluster = given.cluster;
        let mut after = before.clone();
        let mut warnings = Vec::new();
        if self.is_lost && before.template.has_copies() && lacks_secondary(cluster) {
            after.template = before.disks[0].volume.kind().template;
            after.disks.iter_mut().for_each(|disk| disk.mirrors.clear());
            warnings.push("its disks are no longer mirrored, because there is only one node".to_owned());
        }
        if self.nodes.is_empty() {
            plan_parts::instance_reachable(cluster, &self.instance)
                .map_err(|why| why.reworded(format!("{why}; -n restores it on other nodes")))?;
        }
        let (primary, secondary) = check_nodes(&self.nodes, cluster, &after)?;
        if primary != before.primary {
            warnings.extend(plan_parts::may_take_over(cluster, before, &primary)?);
            after.primary = primary;
            after.generation += 1;
        }
        let mut draft = Draft::new(given, after, secondary);
        draft.warnings = warnings;
        Ok(draft)
    }

    /// Decides about the disks that are not in the backup.
    fn settle_other_disks(
        &self,
        draft: &mut Draft<'_>,
        before: &Instance,
        export: &Export,
    ) -> Result<(), Refusal> {
        let changes_nodes =
            draft.instance.primary != before.primary || draft.secondary != plan_parts::secondary(before);
        for (index, disk) in before.disks.iter().enumerate().filter(|(_, disk)| !is_restored(export, disk)) {
            let label = disk.label(index);
            let needs_new_volumes = self.is_lost || (changes_nodes && disk.is_local());
            if !needs_new_volumes {
                draft.warn(format!(
                    "disk {label} is not in the backup, and stays as it is; if it is lost, run gnt-instance recreate-disks \
                     --disk {label} {}",
                    before.name
                ));
                continue;
            }
            let holder = disk.volumes(&before.primary).find(|(node, _)| is_online(draft.cluster, node));
            if let Some((node, _)) = holder.filter(|_| !self.is_lost) {
                return Err(Refusal::conflict(format!(
                    "disk {label} is not in the backup, and would be left behind on {node}: move the instance or fail it \
                     over first, and omit -n"
                )));
            }
            let index =
                draft.instance.disks.iter().position(|it| it.id == disk.id).expect("no disk is removed");
            draft.renew_disk(index);
            draft.instance.disks[index].was_recreated = true;
            draft.warn(format!("disk {label} is lost and not in the backup, so it comes back empty"));
        }
        Ok(())
    }

    /// Returns the edits beside the instance.
    fn records(&self, cluster: &Cluster, before: &Instance, checked: &Checked) -> Vec<Edit> {
        let mut edits = Vec::new();
        let remote = checked.source.remote.as_ref().map(|name| &cluster.offsite.remotes[name]);
        let newest = checked.source.listed.as_ref().and_then(|it| it.newest.as_ref());
        // A restored configuration does not know the last uploads, and the next backup must follow them.
        if let Some((remote, newest)) = remote.zip(newest).filter(|(_, it)| it.owner == before.uuid) {
            edits.push(Edit::Offsite {
                change: OffsiteChange::uploaded(remote.uuid, newest, remote.is_read_only),
            });
        }
        if self.is_lost && before.up {
            edits.push(Edit::Offsite { change: OffsiteChange::AwaitsStart(before.uuid, true) });
        }
        if self.is_lost && cluster.is_unconfirmed(before) {
            edits.push(Edit::Confirm { parts: Unconfirmed::instance(before.uuid) });
        }
        edits
    }
}

/// Takes from a lost instance what was lost with its disks, and returns the warnings.
fn drop_losses(cluster: &Cluster, instance: &mut Instance) -> Result<Vec<String>, Refusal> {
    instance.up = false;
    let mut warnings = import::eject_unknown_isos(cluster, instance)?;
    let snapshots = std::mem::take(&mut instance.snapshots);
    if !snapshots.is_empty() {
        let names = Vec::from_iter(snapshots.iter().map(|it| it.name.as_str()));
        warnings.push(format!("its snapshots are lost: {}", names.join(", ")));
    }
    Ok(warnings)
}

/// Adds the steps that fail if a volume of the instance still exists on a node that is online.
fn plan_absence(mut plan: Plan, cluster: &Cluster, before: &Instance, primary: &NodeName) -> Plan {
    for disk in &before.disks {
        for (node, volume) in disk.volumes(&before.primary) {
            let node = if disk.is_local() { node } else { primary };
            if is_online(cluster, node) {
                plan = plan.harmless(Call::Node(node.clone(), NodeCall::DiskAbsent { disk: volume.clone() }));
            }
        }
    }
    plan
}

/// Returns an instance with only some of its disks.
fn with_disks(instance: &Instance, is_wanted: impl Fn(&Disk) -> bool) -> Instance {
    Instance {
        disks: instance.disks.iter().filter(|disk| is_wanted(disk)).cloned().collect(),
        ..instance.clone()
    }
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
        required_role: RequiredRole::Team(&["instance", "backup", "overwrite_disks"]),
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
        Properties {
            is_copy: true,
            waives_policy: true,
            allocates: self.is_lost || !self.nodes.is_empty(),
            ..Properties::default()
        }
    }

    fn inquiry(&mut self, cluster: &Cluster) -> Option<Inquiry<'_>> {
        let purpose = self.purpose();
        self.backup.inquiry(cluster, &self.instance, purpose)
    }

    fn known_names(&mut self) -> Vec<KnownName<'_>> {
        let purpose = self.purpose();
        let backup = KnownName::Backup(&mut self.instance, &mut self.backup, purpose);
        self.nodes.iter_mut().map(KnownName::Node).chain([backup]).collect()
    }

    fn open_roles(&self, cluster: &Cluster) -> Option<OpenRoles> {
        let instance =
            cluster.instances.get(&self.instance).filter(|_| self.is_lost && self.nodes.is_empty())?;
        let is_mirrored = instance.template.has_copies() && !lacks_secondary(cluster);
        let has_secondary = plan_parts::secondary(instance).is_some_and(|node| is_online(cluster, &node));
        let must_move = !is_online(cluster, &instance.primary) || (is_mirrored && !has_secondary);
        OpenRoles::of(must_move, must_move && is_mirrored)
    }

    fn set_nodes(&mut self, primary: Option<NodeName>, secondary: Option<NodeName>) {
        self.nodes = primary.into_iter().chain(secondary).collect();
    }

    fn locks(&self) -> Locks {
        let mut locks = Locks::within_cluster().exclusive(LockName::Instance(&self.instance));
        for node in &self.nodes {
            locks = locks.shared(LockName::Node(node)).shared(LockName::InstanceNetworks);
        }
        self.backup.lock(locks)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let cluster = given.cluster;
        let before = lookup::instance(cluster, &self.instance)?;
        // In a configuration that was not restored, a guest may still run on a node that is marked offline.
        let is_gone = self.is_lost && (cluster.is_unconfirmed(before) || is_online(cluster, &before.primary));
        if !is_gone {
            plan_parts::refuse_up(before)?;
        }
        let mut draft = self.place(given, before)?;
        let (source, export) = self.backup.check(cluster, &self.instance, self.purpose())?;
        if !export.belongs_to(before) {
            draft.warn(format!("{} is a backup of another instance", export.describe()));
        }
        let overwritten = self.overwrite_disks.iter().map(|disk| lookup::volume(before, disk));
        let notes =
            draft.restore_disks(before, &export, &overwritten.collect::<Result<BTreeSet<_>, _>>()?)?;
        self.settle_other_disks(&mut draft, before, &export)?;
        let (mut after, mut warnings) = draft.finish()?;
        // With another ID in its seed, the restored system would run cloud-init's first boot again.
        (after.os, after.os_is_image, after.cloud_init) = (
            export.os.clone(),
            export.os_is_image,
            CloudInit::restored(export.cloud_init.clone(), before.cloud_init.as_deref()),
        );
        warnings.extend(restore_hardware(cluster, &mut after, &export));
        if self.is_lost {
            warnings.extend(drop_losses(cluster, &mut after)?);
        }
        warnings.extend(
            guest::check(cluster, &after).err().map(|why| format!("it cannot start like this: {why}")),
        );
        Ok(Checked { source, export, after, notes, warnings })
    }

    fn hooks(&self, given: CheckInput<'_>, _checked: &Checked) -> Hooks {
        Hooks::instance(given, hooks::instance_before(given, &self.instance))
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let Checked { source, export, after, notes, warnings } = checked;
        let (cluster, before) = (given.cluster, hooks::instance_before(given, &self.instance));
        let mut plan = Plan { notes: notes.clone(), warnings: warnings.clone(), ..Plan::new() };
        if self.is_lost {
            plan = plan_absence(plan, cluster, before, &after.primary);
        }
        // A guest may run although the instance is marked down.
        if !self.is_lost && is_online(cluster, &before.primary) {
            plan = plan_parts::plan_stop(plan, cluster, before, plan_parts::SHUTDOWN_TIMEOUT_MS);
        }
        let new = with_disks(after, |disk| before.disks.iter().all(|old| old.volume != disk.volume));
        plan = new.disks.iter().fold(plan, |plan, disk| volumes::plan_disk(plan, after, disk));
        plan = source.plan_images(plan, cluster, export, after);
        plan = mirroring::plan_trust(plan, cluster, after, &mirroring::copies(&new, |_| true));
        plan = plan.edit(Edit::InstancePut { instance: Box::new(after.clone()) });
        plan.edits.extend(self.records(cluster, before, checked));
        // The volumes of other lost disks stay on their offline nodes, in case that those come back.
        let old = with_disks(before, |disk| !self.is_lost && is_restored(export, disk));
        plan = mirroring::plan_removed(plan, cluster, before, &mirroring::copies(&old, |_| true));
        for disk in &old.disks {
            let node = if disk.is_local() { &before.primary } else { &after.primary };
            plan = plan.cleanup(volumes::remove(node, &disk.volume));
        }
        plan
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let cluster = examples::with_instance(examples::with_backups(), "web1", |it| it.up = false);
        let mut op = InstanceRestore::new(examples::instance_name("web1"), BackupChoice::default());
        op.backup.resolve(&cluster, &op.instance, Purpose::Restore);
        let moved = InstanceRestore {
            nodes: vec![examples::node_name("node3")],
            overwrite_disks: vec![examples::device("sdb")],
            ..op.clone()
        };
        [op, moved].map(|op| (cluster.clone(), examples::context(), op)).into()
    }
}
