//! The checks of a workflow: the dry runs that precede its first step (hook rule W6).
//!
//! A check waits for a guard in place of the job that it stands in for, while the guest still runs. That job has the same seed,
//! and so the same plan. It inherits the check's approvals, which count if its effects are the same.

use super::{Approval, Dependency, Ending, Engine, Job, JobPhase, Level, Now};

impl Engine {
    /// Returns the workflow of which a job is a child.
    fn workflow(&self, id: u64) -> Option<&Job> {
        let parent = self.jobs.get(&self.jobs[&id].submission.parent?)?;
        (parent.awaits_children() && parent.children.contains(&id)).then_some(parent)
    }

    fn waiting_siblings(&self, id: u64) -> impl Iterator<Item = &Job> {
        let children = self.workflow(id).into_iter().flat_map(|workflow| &workflow.children);
        children.filter_map(|child| self.jobs.get(child)).filter(|job| matches!(job.phase, JobPhase::Waiting))
    }

    /// Whether a guard can defer a job.
    pub(super) fn may_wait(&self, id: u64) -> bool {
        if self.jobs[&id].submission.dry_run {
            return self.workflow(id).is_some_and(|workflow| !workflow.submission.dry_run);
        }
        !self.holds_guest_down(id)
    }

    /// Whether the workflow has stopped a guest for this job, and starts it again however the job ends.
    pub(super) fn holds_guest_down(&self, id: u64) -> bool {
        self.waiting_siblings(id).any(|sibling| {
            let follows = |it: &Dependency| it.job == id && it.endings.contains(&Ending::Error);
            sibling.submission.op.properties().starts_guest && sibling.submission.depends.iter().any(follows)
        })
    }

    /// Gives the approvals of a check that has passed to the job that it stands in for.
    pub(super) fn pass_approvals_on(&mut self, id: u64) {
        let check = &self.jobs[&id];
        if check.deferral.is_none() {
            return;
        }
        let seed = check.submission.context.seed;
        let is_real = |job: &&Job| !job.submission.dry_run && job.submission.context.seed == seed;
        let Some(real) = self.waiting_siblings(id).find(is_real).map(Job::id) else { return };
        let approval =
            check.approval.as_deref().map(|it| Box::new(Approval { requests: Vec::new(), ..it.clone() }));
        self.job_mut(real).approval = approval;
        self.pass_retries_on(id, real);
    }

    /// Logs news of a job's wait in its workflow, which is what its submitter watches.
    pub(super) fn tell_workflow(&mut self, id: u64, text: String, now: Now) {
        if let Some(workflow) = self.workflow(id).map(Job::id) {
            self.job_mut(workflow).log_while_deferred(Level::Warning, text, now);
        }
    }
}
