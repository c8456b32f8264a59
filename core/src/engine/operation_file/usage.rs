//! The entries of `usage` in the operation file.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use uuid::Uuid;

use crate::{
    access::{Quota, Resource, Usage},
    model::{Cluster, Instance},
    ops::{JobEffects, Plan},
};

#[derive(Serialize)]
pub(super) struct ProjectUsage<'a> {
    before: BTreeMap<Resource, u64>,
    after: BTreeMap<Resource, u64>,
    quota: &'a Quota,
}

/// Returns the usage of the projects whose instances or images a job concerns, by their names.
pub(super) fn of<'a>(
    old: &'a Cluster,
    plan: &Plan,
    effects: &JobEffects,
    used: &mut dyn FnMut(Uuid) -> Usage,
) -> BTreeMap<&'a str, ProjectUsage<'a>> {
    let Some(new) = &effects.after else { return BTreeMap::new() };
    let changes = effects.list.iter().filter_map(|effect| effect.instance.as_deref());
    let instances = changes.flat_map(|change| change.before.iter().chain(&change.after));
    let mut projects = BTreeSet::from_iter(instances.map(|it| it.project));
    projects.extend(plan.new_images().filter_map(|image| image.project));
    let mut all = BTreeMap::new();
    for project in projects.into_iter().filter_map(|uuid| old.project(uuid)) {
        let before = used(project.uuid);
        let after = before.replaced(
            share(old, effects, project.uuid, |it| it.before.as_ref()),
            share(new, effects, project.uuid, |it| it.after.as_ref()),
        );
        let usage = ProjectUsage { before: amounts(before), after: amounts(after), quota: &project.quota };
        all.insert(project.name.as_str(), usage);
    }
    all
}

/// Returns the part of a project's usage that the job can change, in the configuration before or after it.
fn share(
    cluster: &Cluster,
    effects: &JobEffects,
    project: Uuid,
    state: fn(&crate::ops::InstanceChange) -> Option<&Instance>,
) -> Usage {
    if effects.inheriting().next().is_some() {
        return cluster.usage(project);
    }
    let instances = effects.edited().filter_map(state).filter(|it| it.project == project);
    instances.map(|it| Usage::of(cluster, it)).chain([cluster.image_usage(project)]).sum()
}

fn amounts(usage: Usage) -> BTreeMap<Resource, u64> {
    // Backups have no running total.
    let counted = Resource::ALL.into_iter().filter(|it| *it != Resource::BackupMib);
    counted.map(|resource| (resource, usage.get(resource))).collect()
}
