//! Ends the waiting jobs of a caller who loses the right to submit them. A job that is at work runs to its end.

use super::{Engine, JobPhase, Level, LogEntry, Now, Outcome, Submission};
use crate::{
    access::{Caller, CallerKind, Rights},
    certificates::ClientRole,
    edit::Edit,
    model::Cluster,
    ops::RequiredRole,
};

/// The most jobs that a warning lists.
const NAMED_MAX: usize = 20;

pub(super) fn changes_access(edit: &Edit) -> bool {
    matches!(edit, Edit::AccessPut { .. } | Edit::AccessRemove { .. } | Edit::ClientRemove { .. })
}

/// Returns the rights that the configuration gives a recorded caller; `None` if it has no such credential.
fn rights_in(cluster: &Cluster, caller: &Caller) -> Option<Rights> {
    let access = &cluster.access;
    match caller.kind {
        CallerKind::Token => access.bearer(access.token_named(&caller.name)?).map(|(_, rights)| rights),
        CallerKind::Password => Some(access.rights_of(&access.user(&caller.name)?.caller()?)),
        CallerKind::Oidc => access.oidc.as_ref().map(|_| access.rights_of(caller)),
        CallerKind::Certificate => {
            let client = cluster.clients.values().find(|it| it.name.as_str() == caller.name)?;
            Some(access.rights_of(caller).with(&Rights::of(client.project, Some(client.role))))
        }
        CallerKind::Local if caller.name != "root" => {
            let is_operator = caller.groups.iter().any(|group| group == "muster-operator");
            Some(
                access.rights_of(caller).with(&Rights::of(None, is_operator.then_some(ClientRole::Operator))),
            )
        }
        CallerKind::Local | CallerKind::System => None,
    }
}

/// Whether the configuration lets a job's caller submit it. Root and the users of a users file owe it nothing.
fn is_allowed(cluster: &Cluster, job: &Submission) -> bool {
    let Some(rights) = job.context.caller.as_deref().and_then(|it| rights_in(cluster, it)) else {
        return false;
    };
    let project = job.context.confined_to().map(|it| it.uuid);
    match (job.op.required_role(), project) {
        (RequiredRole::Team(_) | RequiredRole::Operator, _) => rights.allow(project, ClientRole::Operator),
        (RequiredRole::Owner | RequiredRole::Admin, Some(project)) => {
            rights.administered.contains(&project)
                || (!job.op.manages_access() && rights.allow(Some(project), ClientRole::Operator))
        }
        // Users change their own tokens and password with any role.
        (RequiredRole::Owner, None)
            if job.context.caller.as_ref().is_some_and(|it| it.role != Some(ClientRole::Admin)) =>
        {
            true
        }
        (RequiredRole::Owner | RequiredRole::Admin | RequiredRole::Local, _) => {
            rights.allow(None, ClientRole::Admin)
        }
    }
}

fn listed(jobs: &[u64]) -> String {
    let more =
        jobs.len().checked_sub(NAMED_MAX).filter(|more| *more > 0).map(|more| format!("and {more} more"));
    Vec::from_iter(jobs.iter().take(NAMED_MAX).map(u64::to_string).chain(more)).join(", ")
}

impl Engine {
    /// Marks the jobs whose right the commit of job `id` has taken away, and cancels those that wait.
    pub(super) fn revoke_jobs(&mut self, id: u64, before: &Cluster, now: Now) {
        let Some(after) = &self.cluster else { return };
        let others =
            self.jobs.values().filter(|job| !job.over() && job.id() != id).map(|job| &job.submission);
        let revoked = Vec::from_iter(
            others.filter(|it| is_allowed(before, it) && !is_allowed(after, it)).map(|it| it.id),
        );
        let (mut canceled, mut running) = (Vec::new(), Vec::new());
        for other in revoked {
            self.job_mut(other).submission.context.is_revoked = true;
            if self.cancel_if_revoked(other, now) {
                canceled.push(other);
            } else if self.jobs[&other].stage().is_some() {
                running.push(other);
            }
        }
        for (jobs, what) in [
            (canceled, "canceled the waiting jobs of those who have lost their access"),
            (running, "these jobs of theirs are running; gnt-job cancel --kill stops them"),
        ] {
            if !jobs.is_empty() {
                self.job_mut(id).log(
                    now.wall_ms,
                    Level::Warning,
                    LogEntry::Text(format!("{what}: {}", listed(&jobs))),
                );
            }
        }
    }

    /// Cancels a job that has been revoked and is not at work, and returns whether it did.
    pub(super) fn cancel_if_revoked(&mut self, id: u64, now: Now) -> bool {
        let job = &self.jobs[&id];
        if !job.submission.context.is_revoked
            || !(matches!(job.phase, JobPhase::Waiting) || job.is_deferred())
        {
            return false;
        }
        let text = "canceled because its caller has lost the right to submit it".to_owned();
        self.job_mut(id).log(now.wall_ms, Level::Warning, LogEntry::Text(text));
        self.finish(id, Outcome::Canceled, now);
        true
    }
}
