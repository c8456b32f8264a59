//! Finds the instances whose effective parameters or schedules change although their records do not.

use std::{collections::BTreeMap, sync::Arc};

use super::instances::{InstanceChange, Involved, differences};
use crate::{edit::Edit, model::Cluster, ops::Plan};

/// The most instances that are listed one by one. An operation file with all states of 20,000 instances would have 30 MB.
pub(super) const LISTED_MAX: usize = 500;

/// Whether an edit changes something from which instances inherit.
fn is_inherited(edit: &Edit) -> bool {
    matches!(
        edit,
        Edit::DefaultsSet { .. }
            | Edit::NetworkPut { .. }
            | Edit::NodeGroupSet { .. }
            | Edit::BackupSchedulesSet { .. }
    )
}

/// Returns their changes. If there are more than [`LISTED_MAX`], those of one project that change alike share one.
pub(super) fn changes(
    old: &Cluster,
    new: &Cluster,
    plan: &Plan,
    involved: &Involved<'_>,
) -> Vec<Arc<InstanceChange>> {
    if !plan.edits.iter().any(is_inherited) {
        return Vec::new();
    }
    let mut affected = Vec::new();
    for instance in old.instances.values().filter(|it| !involved.is_edited(it.uuid)) {
        let differences = differences((old, instance), (new, instance));
        if !differences.is_empty() {
            affected.push((instance, differences));
        }
    }
    if affected.len() <= LISTED_MAX {
        return affected
            .into_iter()
            .map(|(it, _)| Arc::new(InstanceChange::new(Some(it), Some(it))))
            .collect();
    }
    let mut groups: BTreeMap<_, InstanceChange> = BTreeMap::new();
    for (instance, differences) in affected {
        groups
            .entry((instance.project, differences))
            .and_modify(|group| group.others.push((instance.name.clone(), instance.tags.clone())))
            .or_insert_with(|| InstanceChange::new(Some(instance), Some(instance)));
    }
    groups.into_values().map(Arc::new).collect()
}
