//! The project of a job, and its quota.
//!
//! The plans of running jobs count towards a quota. They are stored, so a new master counts them too.

use std::collections::BTreeSet;

use super::{Engine, Job};
use crate::{
    access::{Project, Usage},
    model::{Cluster, Instance},
    names::InstanceName,
    ops::{ObjectKind, Plan, Refusal},
};

fn growth(cluster: &Cluster, job: &Job, after: &Instance) -> Usage {
    // The target, because a rename commits another name.
    let before =
        InstanceName::parse(&job.submission.op.target()).ok().and_then(|it| cluster.instances.get(&it));
    Usage::growth(cluster, before.or(cluster.instances.get(&after.name)), after)
}

impl Engine {
    /// Records the present project of a job's instance. A confined job keeps the one in which it was authorized.
    pub(super) fn note_project(&mut self, id: u64) {
        let submission = &self.jobs[&id].submission;
        if !submission.context.is_confined
            && let Some(project) =
                self.cluster.as_ref().and_then(|it| submission.op.project(it)).map(Project::to_ref)
        {
            self.job_mut(id).submission.context.project = Some(project);
        }
    }

    /// Checks that a confined job's names still belong to its project. If it reads backups, returns a configuration
    /// without those of other projects, whose instances may have had the same name.
    pub(super) fn confine(&self, id: u64, cluster: &Cluster) -> Result<Option<Cluster>, Refusal> {
        let submission = &self.jobs[&id].submission;
        let (op, context) = (&submission.op, &submission.context);
        let Some(project) = context.project.as_ref().filter(|_| context.is_confined) else { return Ok(None) };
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

    /// Refuses a plan that needs more of a resource than its project has left.
    pub(super) fn check_quota(&self, id: u64, plan: &Plan) -> Result<(), Refusal> {
        let job = &self.jobs[&id];
        let after = plan.claim().filter(|_| job.submission.op.row().object == ObjectKind::Instance);
        let Some((cluster, after)) = self.cluster.as_ref().zip(after) else { return Ok(()) };
        let Some(project) = cluster.project(after.project).filter(|it| !it.quota.is_empty()) else {
            return Ok(());
        };
        let needed = growth(cluster, job, after);
        if needed == Usage::default() {
            return Ok(());
        }
        let others =
            self.locks.holders().filter(|(other, _)| *other != id).map(|(other, _)| &self.jobs[&other]);
        let claims = others.filter_map(|job| {
            Some(growth(cluster, job, job.uncommitted_instance().filter(|it| it.project == project.uuid)?))
        });
        let used: Usage = claims.chain([cluster.usage(project.uuid)]).sum();
        for (&resource, &limit) in &project.quota {
            let (needed, used) = (needed.get(resource), used.get(resource));
            if needed > limit.saturating_sub(used) {
                let [limit, used, needed] = [limit, used, needed].map(|amount| resource.show(amount));
                return Err(Refusal::quota_exceeded(format!(
                    "the quota of project {} is {limit}: it uses {used}, including running jobs, and this adds {needed}",
                    project.name
                )).about("project", &project.name));
            }
        }
        Ok(())
    }
}
