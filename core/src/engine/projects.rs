//! The project of a job, and its quota.
//!
//! The plans of running jobs count towards a quota. They are stored, so a new master counts them too.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::Engine;
use crate::{
    access::{Project, Resource, Usage},
    edit::Edit,
    model::{Cluster, Export},
    ops::{Plan, Refusal},
};

/// Returns what a plan adds to the usage of each project.
fn growth(cluster: &Cluster, plan: &Plan) -> Vec<(Uuid, Usage)> {
    let renamed = plan.edits.iter().find_map(|edit| {
        if let Edit::InstanceRemove { instance } = edit { cluster.instances.get(instance) } else { None }
    });
    let claims = plan.claims().filter(|_| !plan.has_temporary_instance());
    let instances = BTreeMap::from_iter(claims.map(|it| (it.uuid, it))).into_values().map(|after| {
        let before = cluster.instances.get(&after.name).or(renamed).filter(|it| it.uuid == after.uuid);
        (after.project, Usage::growth(cluster, before, after))
    });
    let images = plan
        .new_images()
        .filter_map(|it| Some((it.project?, Usage::only(Resource::ImageMib, it.content.file_mib()))));
    instances.chain(images).collect()
}

fn claiming_projects(plan: &Plan) -> impl Iterator<Item = Uuid> {
    plan.claims().map(|it| it.project).chain(plan.new_images().filter_map(|it| it.project))
}

fn new_exports(plan: &Plan) -> impl Iterator<Item = &Export> {
    plan.edits
        .iter()
        .filter_map(|edit| if let Edit::ExportPut { export } = edit { Some(&**export) } else { None })
}

fn total(growth: &[(Uuid, Usage)], project: Uuid) -> Usage {
    growth.iter().filter(|(uuid, _)| *uuid == project).map(|(_, usage)| *usage).sum()
}

impl Engine {
    /// Records the present project of a job's instance. A confined job keeps the one in which it was authorized.
    pub(super) fn note_project(&mut self, id: u64) {
        let submission = &self.jobs[&id].submission;
        let Some(cluster) = self.cluster.as_ref().filter(|_| !submission.context.is_confined) else { return };
        let Some(project) = submission.op.project(cluster).map(Project::to_ref) else { return };
        let spans_projects = submission.op.source_projects(cluster).iter().any(|it| *it != project.uuid);
        let context = &mut self.job_mut(id).submission.context;
        context.project = Some(project);
        context.spans_projects |= spans_projects;
    }

    /// Checks that a confined job's names still belong to its project. If it reads backups, returns a configuration
    /// without those of other projects, whose instances may have had the same name.
    pub(super) fn confine(&self, id: u64, cluster: &Cluster) -> Result<Option<Cluster>, Refusal> {
        let submission = &self.jobs[&id].submission;
        let (op, context) = (&submission.op, &submission.context);
        let Some(project) = context.confined_to() else { return Ok(None) };
        if cluster.project(project.uuid).is_none() {
            return Err(Refusal::not_found(format!("project {} has been removed", project.name))
                .about("project", &project.name));
        }
        for name in op.used_instances() {
            if cluster.instances.get(&name).is_none_or(|it| it.project != project.uuid) {
                return Err(Refusal::not_found(format!(
                    "there is no instance {name} in project {}",
                    project.name
                ))
                .about("instance", &name));
            }
        }
        let own = || cluster.exports_in(&BTreeSet::from([project.uuid]));
        Ok(op.reads_backups().then(|| Cluster { exports: own(), ..cluster.clone() }))
    }

    /// Refuses a new backup that its project has no room for, after the pruning. The size of an increment is not known yet, so
    /// the last one that fits can exceed the quota.
    fn check_backup_quota(&self, id: u64, cluster: &Cluster, plan: &Plan) -> Result<(), Refusal> {
        // The others are found on a node, or belong to a schedule.
        let is_counted = |it: &&Export| {
            it.path.is_empty() && it.generation.as_ref().is_none_or(|it| it.schedule.is_none())
        };
        let Some(project) = new_exports(plan).find(is_counted).and_then(|it| cluster.project(it.project?))
        else {
            return Ok(());
        };
        let Some(&limit) = project.quota.get(&Resource::BackupMib) else { return Ok(()) };
        let is_pruned = |it: &Export| {
            plan.edits.iter().any(|edit| matches!(edit, Edit::ExportRemove { export } if *export == it.uuid))
        };
        let others = self.locks.holders().filter(|(other, _)| *other != id);
        let running =
            others.filter_map(|(other, _)| self.jobs[&other].uncommitted_plan()).flat_map(new_exports);
        let after =
            cluster.exports.values().filter(|it| !is_pruned(it)).chain(running).chain(new_exports(plan));
        let used = cluster.backup_usage(after).remove(&project.uuid).unwrap_or(0);
        if used <= limit {
            return Ok(());
        }
        let [limit, used] = [limit, used].map(|amount| Resource::BackupMib.show(amount));
        let why = format!(
            "the quota of project {} is {limit}, and with this one it would have {used}: prune with --keep, or remove some",
            project.name
        );
        Err(Refusal::quota_exceeded(why).about("project", &project.name))
    }

    /// Refuses the removal of an image that a running job uses, and the reverse. A team's removal locks only the image.
    pub(super) fn check_image_use(&self, id: u64, plan: &Plan) -> Result<(), Refusal> {
        for (other, _) in self.locks.holders().filter(|(other, _)| *other != id) {
            let Some(theirs) = self.jobs[&other].uncommitted_plan() else { continue };
            if let Some(image) = plan.removed_image().filter(|it| theirs.uses_image(it)) {
                return Err(Refusal::in_use(format!("job {other} is using image {image}")));
            }
            if let Some(image) = theirs.removed_image().filter(|it| plan.uses_image(it)) {
                return Err(Refusal::conflict(format!("job {other} is removing image {image}")));
            }
        }
        Ok(())
    }

    /// Returns what the plans of the other running jobs add to a project's usage.
    pub(super) fn claimed_usage(&self, id: u64, project: Uuid) -> Usage {
        let Some(cluster) = &self.cluster else { return Usage::default() };
        let others = self.locks.holders().filter(|(other, _)| *other != id);
        let plans = others.filter_map(|(other, _)| self.jobs[&other].uncommitted_plan());
        let plans = plans.filter(|plan| claiming_projects(plan).any(|it| it == project));
        plans.map(|plan| total(&growth(cluster, plan), project)).sum()
    }

    /// Refuses a plan that needs more of a resource than its project has left.
    pub(super) fn check_quota(&self, id: u64, plan: &Plan) -> Result<(), Refusal> {
        let Some(cluster) = &self.cluster else { return Ok(()) };
        let has_quota = |project: Uuid| cluster.project(project).is_some_and(|it| !it.quota.is_empty());
        if self.jobs[&id].submission.op.properties().adopts_state {
            return Ok(());
        }
        self.check_backup_quota(id, cluster, plan)?;
        if !claiming_projects(plan).any(has_quota) {
            return Ok(());
        }
        let own = growth(cluster, plan);
        for project in own.iter().filter_map(|(uuid, _)| cluster.project(*uuid)) {
            let needed = total(&own, project.uuid);
            if needed == Usage::default() {
                continue;
            }
            let used = [cluster.usage(project.uuid), self.claimed_usage(id, project.uuid)];
            check_room(project, needed, used.into_iter().sum())?;
        }
        Ok(())
    }
}

fn check_room(project: &Project, needed: Usage, used: Usage) -> Result<(), Refusal> {
    for (&resource, &limit) in &project.quota {
        let (needed, used) = (needed.get(resource), used.get(resource));
        if needed > limit.saturating_sub(used) {
            let [limit, used, needed] = [limit, used, needed].map(|amount| resource.show(amount));
            return Err(Refusal::quota_exceeded(format!(
                "the quota of project {} is {limit}: it uses {used}, including running jobs, and this adds {needed}",
                project.name
            ))
            .about("project", &project.name));
        }
    }
    Ok(())
}
