//! The instances that a plan involves, and the effects that follow from comparing each one before and after.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use uuid::Uuid;

use super::{EffectKind, JobEffect, calls::Action, objects::list_difference, objects::named::ImageRef};
use crate::{
    devices::Device,
    edit::{ConfigPart, Edit},
    model::{Cluster, CopyState, Disk, Instance},
    names::InstanceName,
    ops::Plan,
    params::{Params, resolve},
    spec::StartParams,
    tags::Tags,
};

/// An instance before and after a job. At least one of the two states exists.
#[derive(Debug, Clone, PartialEq)]
pub struct InstanceChange {
    pub before: Option<Instance>,
    /// As it is configured.
    pub after: Option<Instance>,
    /// The parameters of the start that the job makes, which are not stored.
    once: StartParams,
    /// The image or OS definition that the job installs.
    pub(crate) installs: Option<ImageRef>,
    /// Further instances that inherit the same change.
    pub others: Vec<(InstanceName, Tags)>,
}

impl InstanceChange {
    pub(super) fn new(before: Option<&Instance>, after: Option<&Instance>) -> Self {
        let (before, after) = (before.cloned(), after.cloned());
        InstanceChange { before, after, once: StartParams::default(), installs: None, others: Vec::new() }
    }

    /// Returns the instance after the job, or before it if the job removes it.
    pub fn latest(&self) -> &Instance {
        self.after.as_ref().or(self.before.as_ref()).expect("a change has at least one state")
    }

    /// Returns the instance after the job, with the parameters that its guest really gets.
    pub fn effective(&self) -> Option<Cow<'_, Instance>> {
        let after = self.after.as_ref()?;
        if self.once == StartParams::default() {
            return Some(Cow::Borrowed(after));
        }
        let mut effective = after.clone();
        effective.params.hv = after.params.hv.under(&self.once.hv);
        effective.params.be = after.params.be.under(&self.once.be);
        Some(Cow::Owned(effective))
    }
}

/// The instances that a plan's edits and calls name.
pub(super) struct Involved<'a> {
    pub(super) all: BTreeMap<Uuid, Arc<InstanceChange>>,
    edited: BTreeSet<Uuid>,
    /// An instance that one commit adds and removes, as that of a drill does.
    pub(super) temporary: Option<&'a Instance>,
}

impl<'a> Involved<'a> {
    pub(super) fn find(before: &Cluster, after: &Cluster, plan: &'a Plan, actions: &[Action<'_>]) -> Self {
        let mut states: BTreeMap<Uuid, [Option<&Instance>; 2]> = BTreeMap::new();
        let edited_names = plan.edits.iter().filter_map(|edit| {
            if let ConfigPart::Instance(name) = edit.touched() { Some(name) } else { None }
        });
        let edited_names = BTreeSet::from_iter(edited_names);
        let mut edited = BTreeSet::new();
        for name in edited_names.iter().chain(used_names(before, plan, actions)) {
            for (side, cluster) in [before, after].into_iter().enumerate() {
                let Some(instance) = cluster.instances.get(name) else { continue };
                states.entry(instance.uuid).or_default()[side] = Some(instance);
                edited.extend(edited_names.contains(name).then_some(instance.uuid));
            }
        }
        let mut all = BTreeMap::new();
        for (uuid, [old, new]) in states {
            let mut change = InstanceChange::new(old, new);
            for action in actions {
                if let Action::StartGuest(_, guest) = action
                    && guest.uuid == uuid
                {
                    change.once = guest.once.clone();
                } else if let Action::Install(instance, image) = action
                    && *instance == uuid
                {
                    change.installs = Some(ImageRef::of(change.latest().os.as_str(), *image));
                }
            }
            all.insert(uuid, Arc::new(change));
        }
        Involved { all, edited, temporary: plan.claim().filter(|_| plan.has_temporary_instance()) }
    }

    pub(super) fn edited(&self) -> impl Iterator<Item = &Arc<InstanceChange>> {
        self.edited.iter().map(|uuid| &self.all[uuid])
    }

    pub(super) fn is_edited(&self, uuid: Uuid) -> bool {
        self.edited.contains(&uuid)
    }
}

/// Lists the names of the instances whose guests or data the plan uses.
fn used_names<'a>(cluster: &'a Cluster, plan: &'a Plan, actions: &[Action<'a>]) -> Vec<&'a InstanceName> {
    let mut names = Vec::from_iter(plan.origin.as_ref().and_then(|origin| origin.instance.as_ref()));
    for edit in &plan.edits {
        if let Edit::ExportPut { export } = edit {
            names.push(&export.instance);
        }
    }
    for action in actions {
        if let Action::StartGuest(_, guest) = action {
            names.push(&guest.name);
        } else if let Action::StopGuest(_, _, name)
        | Action::RebootGuest(_, name)
        | Action::AdjustGuest(_, name)
        | Action::Mirror(name) = action
        {
            names.push(name);
        } else if let Action::PowerOff(node) = action {
            names.extend(cluster.primaries_on(node).map(|instance| &instance.name));
        }
    }
    names
}

/// Returns the effects on an instance's record. `old` and `new` are the configurations before and after.
pub(super) fn effects(old: &Cluster, new: &Cluster, change: &Arc<InstanceChange>) -> Vec<JobEffect> {
    let name = &change.latest().name;
    let effect = |kind, text| JobEffect::on(change, kind, text);
    let (before, after) = match (&change.before, change.effective()) {
        (Some(before), Some(after)) => (before, after),
        (None, Some(after)) => {
            return vec![effect(EffectKind::Create, format!("create {name} on {}", nodes(&after)))];
        }
        (_, None) => return vec![effect(EffectKind::Remove, format!("remove {name}"))],
    };
    let mut effects = Vec::new();
    if before.name != after.name {
        effects.push(effect(EffectKind::Rename, format!("rename {} to {name}", before.name)));
    }
    let differences = differences((old, before), (new, &after));
    if !differences.is_empty() {
        let more = match change.others.len() {
            0 => String::new(),
            count => format!(" and {count} more"),
        };
        effects.push(effect(
            EffectKind::Reconfigure,
            format!("reconfigure {name}{more}: {}", differences.join(", ")),
        ));
    }
    let changes_pool =
        |disk: &Disk| after.disks.iter().any(|it| it.id == disk.id && it.volume.pool != disk.volume.pool);
    if before.primary != after.primary || before.secondaries() != after.secondaries() {
        effects.push(effect(
            EffectKind::Move,
            format!("move {name} from {} to {}", nodes(before), nodes(&after)),
        ));
    } else if before.disks.iter().any(changes_pool) {
        effects.push(effect(EffectKind::Move, format!("move disks of {name} to another storage pool")));
    }
    if before.project != after.project {
        let project = new.project_name(after.project);
        let text = format!("give {name} to project {project}");
        effects.push(JobEffect { widens_access: true, ..effect(EffectKind::ChangeAccess, text) });
    }
    effects
}

/// Returns an effect if a disk that stays has fewer replicas afterwards, or fewer that are in sync.
pub(super) fn redundancy(cluster: &Cluster, change: &Arc<InstanceChange>) -> Option<JobEffect> {
    let (before, after) = change.before.as_ref().zip(change.after.as_ref())?;
    let in_sync = |disk: &Disk| disk.mirrors.iter().filter(|it| it.state == CopyState::Consistent).count();
    let mut labels = Vec::new();
    for (index, disk) in after.disks.iter().enumerate() {
        let Some(was) = before.disks.iter().find(|it| it.id == disk.id) else { continue };
        if disk.mirrors.len() < was.mirrors.len() || in_sync(disk) < in_sync(was) {
            labels.push(disk.label(index));
        }
    }
    if labels.is_empty() {
        return None;
    }
    // The previous release cannot read a job that has the new kind.
    let kind = if cluster.is_upgrading { EffectKind::ChangeCluster } else { EffectKind::LoseRedundancy };
    let disks = if labels.len() == 1 { "disk" } else { "disks" };
    let text = format!("reduce the redundancy of {disks} {} of {}", labels.join(", "), after.name);
    Some(JobEffect::on(change, kind, text))
}

/// Names an instance's nodes as `-n` does.
fn nodes(instance: &Instance) -> String {
    let secondaries = instance.secondaries();
    let all = std::iter::once(&instance.primary).chain(&secondaries);
    Vec::from_iter(all.map(|node| node.as_str())).join(":")
}

/// Returns `NAME=VALUE` for each parameter that differs.
fn changed<T: Params + PartialEq>(before: &T, after: &T) -> Vec<String> {
    if before == after {
        return Vec::new();
    }
    let differing = before.entries().zip(after.entries()).filter(|((_, old), (_, new))| old != new);
    differing.map(|(_, (def, new))| format!("{}={new}", def.name)).collect()
}

/// Names the settings that differ between two states of an instance, each in its configuration. Values that may be secret
/// are left out.
pub(super) fn differences(
    (old, before): (&Cluster, &Instance),
    (new, after): (&Cluster, &Instance),
) -> Vec<String> {
    // Without `..`, a new field must be judged here. Those that are ignored have effects of their own, or are bookkeeping.
    let Instance {
        uuid: _,
        name: _,
        primary: _,
        up: _,
        had_unclean_stop: _,
        snapshots: _,
        created_ms: _,
        modified_ms: _,
        serial: _,
        next_mirror_id: _,
        generation: _,
        recovered_ms: _,
        template,
        disks,
        nics,
        params,
        tags,
        os,
        os_is_image,
        cloud_init,
        offline,
        disks_active,
        project,
        notes,
        standby,
    } = after;
    let (was, is) = (&old.defaults, &new.defaults);
    let mut found = Vec::new();
    if params.be != before.params.be || was.be != is.be {
        found.extend(changed(&old.be_of(before), &new.be_of(after)));
    }
    if params.hv != before.params.hv || *os != before.os || was.hv != is.hv || was.os != is.os {
        found.extend(changed(&old.hv_of(before), &new.hv_of(after)));
    }
    let is_only_pinned = found.is_empty() && (params.be != before.params.be || params.hv != before.params.hv);
    let settings = [
        (is_only_pinned, "the parameters that it sets itself"),
        (*template != before.template, "disk template"),
        (*os != before.os || *os_is_image != before.os_is_image, "OS"),
        (was.os_params(&before.os, &before.params) != is.os_params(os, params), "OS parameters"),
        (
            *cloud_init != before.cloud_init || (cloud_init.is_some() && was.ssh_keys != is.ssh_keys),
            "cloud-init",
        ),
        (*offline != before.offline, "offline"),
        (*disks_active != before.disks_active, "active disks"),
        (*project != before.project, "project"),
        (*notes != before.notes, "notes"),
        (standby.is_some() != before.standby.is_some(), "promotion"),
        (disks.iter().map(Device::id).ne(before.disks.iter().map(Device::id)), "disks"),
        (nics.iter().map(Device::id).ne(before.nics.iter().map(Device::id)), "NICs"),
    ];
    found.extend(settings.into_iter().filter(|(differs, _)| *differs).map(|(_, name)| name.to_owned()));
    found.extend(
        (*tags != before.tags).then(|| list_difference("tags", before.tags.to_texts(), tags.to_texts())),
    );
    found.extend(device_differences((old, before), (new, after)));
    if old.schedules_of(before).ne(new.schedules_of(after)) {
        let names = Vec::from_iter(new.schedules_of(after).map(|name| name.as_str()));
        found.push(format!(
            "schedules={}",
            if names.is_empty() { "none".to_owned() } else { names.join(" ") }
        ));
    }
    found
}

/// Names the disks and NICs that an instance keeps, and whose settings differ.
fn device_differences(
    (old, before): (&Cluster, &Instance),
    (new, after): (&Cluster, &Instance),
) -> Vec<String> {
    let mut found = Vec::new();
    for (index, disk) in after.disks.iter().enumerate() {
        let Some(was) = before.disks.iter().find(|it| it.id == disk.id) else { continue };
        let is_same = (&was.name, was.slot, was.size_mib, &was.params)
            == (&disk.name, disk.slot, disk.size_mib, &disk.params);
        let inherits = old.defaults.disk != new.defaults.disk
            && resolve(&[&old.defaults.disk, &was.params]) != resolve(&[&new.defaults.disk, &disk.params]);
        found.extend((!is_same || inherits).then(|| format!("disk {}", disk.label(index))));
    }
    for (index, nic) in after.nics.iter().enumerate() {
        let Some(was) = before.nics.iter().find(|it| it.id == nic.id) else { continue };
        let may_inherit = old.defaults.nic != new.defaults.nic
            || old.nic_layer(before, was).1 != new.nic_layer(after, nic).1;
        let inherits = may_inherit && old.nic_params_of(before, was) != new.nic_params_of(after, nic);
        found.extend((was != nic || inherits).then(|| format!("NIC {}", nic.label(index))));
    }
    found
}
