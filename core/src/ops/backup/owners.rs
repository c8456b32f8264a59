//! The effects of backup ownership on exports, restores and moves of an instance.

use std::collections::BTreeSet;

use uuid::Uuid;

use crate::{
    backup_state::State,
    edit::Edit,
    model::{
        Cluster, Export, Instance,
        backup::{ExportChange, sort_by_age},
    },
    ops::Plan,
};

/// Names the owner of an export in a message.
pub(super) fn describe(cluster: &Cluster, export: &Export) -> String {
    match (cluster.owner_of(export), export.owner) {
        (Some(instance), _) => format!("instance {}", instance.name),
        (None, Some(_)) => "a removed instance".to_owned(),
        (None, None) => "an unknown owner".to_owned(),
    }
}

/// Does the same in a message about an instance of a project.
fn describe_for(cluster: &Cluster, export: &Export, project: Uuid) -> String {
    cluster.owner_of(export).map_or_else(|| describe(cluster, export), |owner| owner.named_for(project))
}

/// Warns of the backups that a new one leaves alone although they are listed under the same name.
pub(super) fn namesakes(cluster: &Cluster, instance: &Instance, new: &Export) -> Option<String> {
    let mut others = cluster.exports_named(instance.name.as_str(), &new.node);
    others.retain(|it| !it.belongs_to(instance) && it.generation.is_some() == new.generation.is_some());
    others.dedup_by_key(|it| it.owner);
    let owners = Vec::from_iter(BTreeSet::from_iter(
        others.iter().map(|it| describe_for(cluster, it, instance.project)),
    ));
    (!owners.is_empty()).then(|| format!(
        "{} also has backups of {} under the name {}, which this job does not prune or replace: see gnt-backup list \
         -o +owner,uuid",
        new.node, owners.join(" and "), instance.name
    ))
}

/// Whether no other backup of its instance on a node has, or had, newer data.
fn is_newest(cluster: &Cluster, source: &Export) -> bool {
    let is_rival =
        |it: &&Export| it.owner == source.owner && it.uuid != source.uuid && it.state() != State::Blank;
    let mut lineage = Vec::from_iter(cluster.exports.values().filter(is_rival).chain([source]));
    sort_by_age(&mut lineage);
    lineage.last().is_some_and(|it| it.uuid == source.uuid)
}

/// Passes the backups of a removed instance on to the one that takes its place: an import of its newest backup under the same
/// name. The retention of any other copy would delete data that the copy does not have.
///
/// A plain export under an earlier name serves as a template, and is not passed on.
pub(crate) fn plan_restore(mut plan: Plan, cluster: &Cluster, source: &Export, restored: &Instance) -> Plan {
    // The manifest of an import from a path knows nothing of earlier restores.
    let source = cluster.exports.get(&source.uuid).unwrap_or(source);
    if source.owner.is_none() {
        return plan;
    }
    if cluster.instances.get(&source.instance).is_some_and(|namesake| !source.belongs_to(namesake)) {
        let (what, owner) = (source.describe(), describe_for(cluster, source, restored.project));
        plan.warnings.push(format!("{what} is a backup of {owner}, not of the present {}", source.instance));
    }
    if cluster.owner_of(source).is_some() || source.project.is_some_and(|it| it != restored.project) {
        return plan;
    }
    if source.instance != restored.name || !is_newest(cluster, source) {
        return plan;
    }
    let passes =
        |it: &&Export| it.owner == source.owner && (it.generation.is_some() || it.instance == restored.name);
    let inherited = cluster.exports.values().filter(passes);
    let change = ExportChange::Owner { from: source.owner, to: restored.uuid };
    inherited.map(|it| Edit::ExportChange { export: it.uuid, change }).fold(plan, Plan::edit)
}

/// Warns if a plan leaves an instance's disks only on the node that stores its scheduled backups.
pub(crate) fn colocated(cluster: &Cluster, plan: &Plan) -> Option<String> {
    let after = plan.claim()?;
    let warning = cluster.colocated_backups(after)?;
    cluster
        .instances
        .get(&after.name)
        .and_then(|before| cluster.colocated_backups(before))
        .is_none()
        .then_some(warning)
}
