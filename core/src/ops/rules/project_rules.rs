//! The project of an operation, and the rules that it imposes on the resulting instance.
//!
//! Only a new use of something is checked, so a project's lists can shrink without stopping its guests or their recovery.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::{
    access::{DEFAULT_PROJECT, Project, Resource, Usage},
    model::{Cluster, Disk, Instance},
    names::{InstanceName, NodeName},
    ops::{
        BackupChoice, CheckInput, DataKind, EffectKind, InstanceAdd, JobEffect, JobEffects, ObjectKind, Op,
        OsAdd, OsRemove, Refusal, TagsDel, TagsSet,
        common::{admin_settings, project_move},
    },
    tags::TagObject,
};

impl InstanceAdd {
    pub(crate) fn project_of_source<'a>(&self, cluster: &'a Cluster) -> Option<&'a Project> {
        cluster.project(match &self.clone_of {
            Some(source) => cluster.instances.get(&source.instance)?.project,
            None => cluster.project_of_export(
                self.source.as_ref()?.check(cluster, self.requested_project(cluster)).ok()?,
            )?,
        })
    }

    pub(crate) fn project_in<'a>(&self, cluster: &'a Cluster) -> Result<&'a Project, Refusal> {
        match &self.project {
            Some(name) => cluster.project_named(name),
            None => Ok(self
                .project_of_source(cluster)
                .or(cluster.project(DEFAULT_PROJECT))
                .expect("it always exists")),
        }
    }
}

impl Op {
    /// Returns the instances that it creates.
    pub(crate) fn creations(&self) -> &[InstanceAdd] {
        if let Op::InstanceMultiAlloc(batch) = self {
            return &batch.instances;
        }
        if let Op::InstanceAdd(add) = self { std::slice::from_ref(add) } else { &[] }
    }

    /// Returns the node and the name by which it selects backups, whose instance may be gone.
    pub(crate) fn selected_backups(&self) -> Option<(&NodeName, &InstanceName)> {
        if let Op::BackupRemove(op) = self {
            return Some((&op.node, &op.instance));
        }
        if let Op::BackupVerify(op) = self { Some((&op.node, &op.instance)) } else { None }
    }

    pub(crate) fn reads_backups(&self) -> bool {
        self.selected_backups().is_some()
            || self.backup_choice().is_some()
            || matches!(self, Op::BackupUpload(_))
            || self.creations().iter().any(|add| add.source.is_some())
    }

    /// Lists the existing instances that it changes or copies.
    pub(crate) fn used_instances(&self) -> Vec<InstanceName> {
        if self.described_name().is_some() || self.trash_entry().is_some() {
            return Vec::new();
        }
        if let Op::TagsSet(TagsSet { object, .. }) | Op::TagsDel(TagsDel { object, .. }) = self {
            return if let TagObject::Instance(name) = object { vec![name.clone()] } else { Vec::new() };
        }
        if self.row().object == ObjectKind::Instance
            && self.creations().is_empty()
            && self.selected_backups().is_none()
        {
            return Vec::from_iter(InstanceName::parse(&self.target()));
        }
        self.creations().iter().filter_map(|add| Some(add.clone_of.as_ref()?.instance.clone())).collect()
    }

    /// Returns the choice of an operation that reads one backup of an existing instance.
    pub(crate) fn backup_choice(&self) -> Option<&BackupChoice> {
        if let Op::InstanceRestore(op) = self {
            return Some(&op.backup);
        }
        if let Op::BackupDrill(op) = self { Some(&op.backup) } else { None }
    }

    /// Lists the projects of the instances and backups that it copies.
    pub fn source_projects(&self, cluster: &Cluster) -> Vec<Uuid> {
        if let Op::InstanceWhileStopped(op) = self {
            return op.job.source_projects(cluster);
        }
        let chosen = self.backup_choice().and_then(|it| it.source.as_ref()?.find(cluster, None).ok());
        let copied = self.creations().iter().filter_map(|add| Some(add.project_of_source(cluster)?.uuid));
        copied.chain(chosen.and_then(|export| cluster.project_of_export(export))).collect()
    }

    /// Returns the project that it concerns, if there is exactly one.
    pub fn project<'a>(&self, cluster: &'a Cluster) -> Option<&'a Project> {
        if let Some(entry) = self.trash_entry() {
            return cluster.project(cluster.trash.get(&entry)?.project);
        }
        if let Op::InstanceApply(op) = self {
            return match (cluster.instances.get(op.present_name()), &op.description.project) {
                (None, Some(name)) => cluster.project_named(name).ok(),
                (instance, _) => cluster.project(instance.map_or(DEFAULT_PROJECT, |it| it.project)),
            };
        }
        if let Some(group) = self.security_group() {
            return cluster.project_named(&group.project()?).ok();
        }
        if let Op::OsAdd(OsAdd { project, .. }) | Op::OsRemove(OsRemove { project, .. }) = self {
            return cluster.project_named(project.as_ref()?).ok();
        }
        let mut all: Vec<_> = match (self.selected_backups(), self.creations()) {
            (Some((node, name)), _) => {
                let exports = cluster.exports_named(name.as_str(), node);
                exports.iter().map(|export| cluster.project_of_export(export)).collect()
            }
            (None, []) => {
                self.used_instances().iter().map(|it| Some(cluster.instances.get(it)?.project)).collect()
            }
            (None, adds) => adds.iter().map(|add| Some(add.project_in(cluster).ok()?.uuid)).collect(),
        };
        all.dedup();
        if let [Some(only)] = all[..] { cluster.project(only) } else { None }
    }
}

pub(crate) fn check(given: CheckInput<'_>, effects: &JobEffects) -> Result<(), Refusal> {
    let cluster = given.cluster;
    for change in effects.edited() {
        let Some(after) = &change.after else { continue };
        let Some(project) = cluster.project(after.project) else { continue };
        let before = change.before.as_ref().filter(|before| before.project == after.project);
        let is_copy = effects.on(change, EffectKind::CopyData).any(|effect| fills_from_saved(effect, after));
        if let Some(what) = new_use(cluster, project, before, after, is_copy) {
            return Err(Refusal::policy_violation(format!("project {} may not use {what}", project.name))
                .about("project", &project.name));
        }
        if given.context.is_confined {
            // What an admin had given a removed instance comes back with it.
            let before = before.or_else(|| cluster.trashed_instance(after.uuid));
            project_move::check_nics(cluster, before, after)?;
            crate::ops::network::spoof_filter::check_confined(cluster, before, after)?;
            crate::ops::firewall::attachments::check_confined(cluster, before, after, is_copy)?;
            check_devices(cluster, before, after)?;
            if let Some(before) = before {
                admin_settings::check(before, after)?;
                check_schedules(cluster, before, after)?;
                if before.up && after.up {
                    check_shrinking(cluster, project, before, after)?;
                }
            }
        }
    }
    Ok(())
}

/// Whether a copy gives an instance the disks of a backup, a snapshot or another instance of the cluster.
fn fills_from_saved(effect: &JobEffect, instance: &Instance) -> bool {
    let (Some(source), Some(destination)) = (&effect.source, &effect.destination) else { return false };
    let is_saved = match source.kind {
        DataKind::Backup | DataKind::Snapshot | DataKind::Directory | DataKind::Trash => true,
        DataKind::Disk => source.instance_uuid != Some(instance.uuid),
        DataKind::Writes
        | DataKind::Upload
        | DataKind::Image
        | DataKind::Volume
        | DataKind::Drill
        | DataKind::Configuration
        | DataKind::Remote
        | DataKind::Notification
        | DataKind::Client => false,
    };
    is_saved && destination.kind == DataKind::Disk && destination.instance_uuid == Some(instance.uuid)
}

/// Names the first thing outside of its project's lists that an instance begins to use. A copy installs no OS, and brings its
/// disks back to any pool that the instance still uses.
fn new_use(
    cluster: &Cluster,
    project: &Project,
    before: Option<&Instance>,
    after: &Instance,
    is_copy: bool,
) -> Option<String> {
    let old_nics = before.map_or(&[][..], |it| &it.nics);
    for nic in &after.nics {
        let is_kept = old_nics.iter().any(|old| (old.id, old.network) == (nic.id, nic.network));
        if let Some(network) = cluster.network_of(nic)
            && !is_kept
            && !project.networks.contains(&network.uuid)
        {
            return Some(format!("network {}", network.name));
        }
    }
    let old_disks = before.map_or(&[][..], |it| &it.disks);
    for disk in after.disks.iter().filter(|disk| !project.pools.contains(&disk.volume.pool)) {
        let is_same = |old: &Disk| old.id == disk.id || is_copy || disk.slot.is_store();
        if !old_disks.iter().any(|old| old.volume.pool == disk.volume.pool && is_same(old)) {
            return Some(format!("pool {}", disk.volume.pool));
        }
    }
    let groups = |instance: &Instance| {
        let nodes = instance.replicas().map(|replica| &replica.node).chain([&instance.primary]);
        Vec::from_iter(nodes.filter_map(|node| cluster.group_of(node)))
    };
    let old_groups = before.map(groups).unwrap_or_default();
    for group in groups(after) {
        if !project.node_groups.contains(&group.uuid) && old_groups.iter().all(|old| old.uuid != group.uuid) {
            return Some(format!("node group {}", group.name));
        }
    }
    let is_new_os = !is_copy && before.is_none_or(|it| it.os != after.os);
    (is_new_os && !cluster.may_use_os(project, &after.os)).then(|| format!("OS {}", after.os))
}

/// Warns of the projects that a new default takes beyond their quotas.
pub(crate) fn quota_warnings(old: &Cluster, effects: &JobEffects) -> Vec<String> {
    let Some(new) = &effects.after else { return Vec::new() };
    let projects = BTreeSet::from_iter(effects.inheriting().map(|change| change.latest().project));
    let mut warnings = Vec::new();
    for project in projects.into_iter().filter_map(|uuid| new.project(uuid)).filter(|it| !it.quota.is_empty())
    {
        let (before, after) = (old.usage(project.uuid), new.usage(project.uuid));
        for (&resource, &limit) in &project.quota {
            if after.get(resource) > limit.max(before.get(resource)) {
                let [used, limit] = [after.get(resource), limit].map(|amount| resource.show(amount));
                warnings.push(format!("project {} now uses {used}, and its quota is {limit}", project.name));
            }
        }
    }
    warnings
}

/// A member must not end an instance's locked backups by changing its tags.
fn check_schedules(cluster: &Cluster, before: &Instance, after: &Instance) -> Result<(), Refusal> {
    let mut schedules = cluster.backup_schedules.iter();
    match schedules.find(|(_, it)| it.is_locked() && it.selects(before) && !it.selects(after)) {
        Some((name, _)) => {
            Err(Refusal::protected(format!("it would leave the locked backup schedule {name}")))
        }
        None => Ok(()),
    }
}

/// No quota counts PCI devices, so a clone, an import or a rollback must not bring any.
fn check_devices(cluster: &Cluster, before: Option<&Instance>, after: &Instance) -> Result<(), Refusal> {
    let wanted = after.params.hv.get("pci_devices").unwrap_or_default();
    if wanted.is_empty()
        || before.is_some_and(|it| cluster.hv_of(it).pci_devices == cluster.hv_of(after).pci_devices)
    {
        return Ok(());
    }
    Err(Refusal::policy_violation(format!(
        "it would get pci_devices={wanted}, which requires the role operator on the whole cluster"
    )))
}

/// A guest keeps its memory and vCPUs until it stops, so the quota must not get them back before.
fn check_shrinking(
    cluster: &Cluster,
    project: &Project,
    before: &Instance,
    after: &Instance,
) -> Result<(), Refusal> {
    let freed = Usage::growth(cluster, Some(after), before);
    let mut limited =
        [Resource::MemoryMib, Resource::Vcpus].into_iter().filter(|it| project.quota.contains_key(it));
    limited.find(|it| freed.get(*it) > 0).map_or(Ok(()), |resource| {
        let amount = resource.show(freed.get(resource));
        Err(Refusal::wrong_state(format!(
            "its guest would keep {amount} that the quota no longer counts: shut it down first"
        )))
    })
}
