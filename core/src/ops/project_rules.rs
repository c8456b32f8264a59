//! The project of an operation, and the rules that it imposes on the resulting instance.
//!
//! Only a new use of something is checked, so a project's lists can shrink without stopping its guests or their recovery.

use super::{CheckInput, InstanceAdd, ObjectKind, Op, Plan, Refusal, TagsDel, TagsSet};
use crate::{
    access::{DEFAULT_PROJECT, Project, Resource, Usage},
    edit::Edit,
    model::{Cluster, Instance, Nic, backup::ExportChange},
    names::{InstanceName, NodeName},
    params::{NicMode, NicParams, resolve},
    tags::TagObject,
};

impl InstanceAdd {
    pub(super) fn project_of_source<'a>(&self, cluster: &'a Cluster) -> Option<&'a Project> {
        cluster.project(match &self.clone_of {
            Some(source) => cluster.instances.get(&source.instance)?.project,
            None => cluster.project_of_export(
                self.source.as_ref()?.check(cluster, self.requested_project(cluster)).ok()?,
            )?,
        })
    }

    pub(super) fn project_in<'a>(&self, cluster: &'a Cluster) -> Result<&'a Project, Refusal> {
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
    pub(super) fn creations(&self) -> &[InstanceAdd] {
        if let Op::InstanceMultiAlloc(batch) = self {
            return &batch.instances;
        }
        if let Op::InstanceAdd(add) = self { std::slice::from_ref(add) } else { &[] }
    }

    /// Returns the node and the name by which it selects backups, whose instance may be gone.
    pub(super) fn selected_backups(&self) -> Option<(&NodeName, &InstanceName)> {
        if let Op::BackupRemove(op) = self {
            return Some((&op.node, &op.instance));
        }
        if let Op::BackupVerify(op) = self { Some((&op.node, &op.instance)) } else { None }
    }

    pub(crate) fn reads_backups(&self) -> bool {
        self.selected_backups().is_some() || self.creations().iter().any(|add| add.source.is_some())
    }

    /// Lists the existing instances that it changes or copies.
    pub(crate) fn used_instances(&self) -> Vec<InstanceName> {
        if self.described_name().is_some() {
            return Vec::new();
        }
        if let Op::TagsSet(TagsSet { object, .. }) | Op::TagsDel(TagsDel { object, .. }) = self {
            return if let TagObject::Instance(name) = object { vec![name.clone()] } else { Vec::new() };
        }
        if self.row().object == ObjectKind::Instance && self.creations().is_empty() && !self.reads_backups() {
            return Vec::from_iter(InstanceName::parse(&self.target()));
        }
        self.creations().iter().filter_map(|add| Some(add.clone_of.as_ref()?.instance.clone())).collect()
    }

    /// Returns the project that it concerns, if there is exactly one.
    pub fn project<'a>(&self, cluster: &'a Cluster) -> Option<&'a Project> {
        if let Op::InstanceApply(op) = self {
            return match (cluster.instances.get(op.present_name()), &op.description.project) {
                (None, Some(name)) => cluster.project_named(name).ok(),
                (instance, _) => cluster.project(instance.map_or(DEFAULT_PROJECT, |it| it.project)),
            };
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

pub(super) fn check(
    given: CheckInput<'_>,
    before: Option<&Instance>,
    after: &Instance,
) -> Result<(), Refusal> {
    let cluster = given.cluster;
    let Some(project) = cluster.project(after.project) else { return Ok(()) };
    let before = before.filter(|before| before.project == after.project);
    let had = before.map(|before| forbidden(cluster, project, before)).unwrap_or_default();
    if let Some(what) = forbidden(cluster, project, after).iter().find(|what| !had.contains(what)) {
        return Err(Refusal::policy_violation(format!("project {} may not use {what}", project.name))
            .about("project", &project.name));
    }
    if given.context.is_confined {
        check_nics(cluster, before, after)?;
        super::network::spoof_filter::check_confined(cluster, before, after)?;
        check_devices(cluster, before, after)?;
        before
            .filter(|it| it.up && after.up)
            .map_or(Ok(()), |it| check_shrinking(cluster, project, it, after))?;
    }
    Ok(())
}

/// Names what an instance uses beyond its project's lists.
fn forbidden(cluster: &Cluster, project: &Project, instance: &Instance) -> Vec<String> {
    let networks = instance.nics.iter().filter_map(|nic| cluster.network_of(nic));
    let networks = networks.filter(|network| !project.networks.contains(&network.uuid));
    let disks = instance.disks.iter().filter(|disk| !project.pools.contains(&disk.volume.pool));
    let nodes = instance.replicas().map(|replica| &replica.node).chain([&instance.primary]);
    let groups =
        nodes.filter_map(|node| cluster.group_of(node)).filter(|it| !project.node_groups.contains(&it.uuid));
    networks
        .map(|network| format!("network {}", network.name))
        .chain(disks.map(|disk| format!("pool {}", disk.volume.pool)))
        .chain(groups.map(|group| format!("node group {}", group.name)))
        .chain((!project.allows_os(&instance.os)).then(|| format!("OS {}", instance.os)))
        .collect()
}

/// Returns the effective parameters of a NIC that reaches its host, or a link that no network describes.
fn unconfined(cluster: &Cluster, instance: &Instance, nic: &Nic) -> Option<NicParams> {
    let own = cluster.connected_layer(instance, nic).1;
    let params: NicParams = resolve(&[&cluster.defaults.nic, &own]);
    let is_confined = match params.mode {
        NicMode::None => true,
        NicMode::User => params.restrict,
        NicMode::Bridged | NicMode::Routed => nic.network.is_some() && own.get("mode").is_some(),
    };
    (!is_confined).then_some(params)
}

/// Leaves the NICs alone that somebody with more rights has set up.
fn check_nics(cluster: &Cluster, before: Option<&Instance>, after: &Instance) -> Result<(), Refusal> {
    for (index, nic) in after.nics.iter().enumerate() {
        let was = before.and_then(|it| unconfined(cluster, it, it.nics.iter().find(|old| old.id == nic.id)?));
        if unconfined(cluster, after, nic).is_some_and(|now| Some(now) != was) {
            return Err(Refusal::policy_violation(format!(
                "NIC {index} must be connected to a network of the project, or be in user mode with restrict=true"
            )));
        }
    }
    Ok(())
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

/// Takes an instance's backups along to its new project.
pub(super) fn plan_move(mut plan: Plan, cluster: &Cluster, after: &Instance) -> Plan {
    if let Err(why) = check_nics(cluster, None, after) {
        plan.warnings.push(format!("the guest is not confined yet: {why}"));
    }
    let (owned, change) =
        (cluster.exports.values().filter(|it| it.belongs_to(after)), ExportChange::Project(after.project));
    owned.map(|it| Edit::ExportChange { export: it.uuid, change }).fold(plan, Plan::edit)
}
