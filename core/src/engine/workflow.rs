//! Workflows: jobs that last until their follow-ups have ended, so that one ID watches and cancels all.
//!
//! The parent holds no locks meanwhile. Its children are ordinary jobs, ordered by their dependencies.

use super::{Ending, Engine, ErrorKind, Job, JobBrief, JobError, JobPhase, Level, LogEntry, Now, Outcome};

impl Job {
    /// Whether it only waits for its children.
    pub fn awaits_children(&self) -> bool {
        matches!(self.phase, JobPhase::Children { .. })
    }
}

impl Engine {
    /// Ends a job whose own work has succeeded, unless it is a workflow.
    pub(super) fn succeed(&mut self, id: u64, now: Now) {
        let job = &self.jobs[&id];
        let (prepared, _) = job.work();
        if !prepared.plan.awaits_follow_ups || prepared.plan.follow_ups.is_empty() {
            return self.finish(id, Outcome::Success, now);
        }
        let prepared = Box::new(prepared.clone());
        if job.submission.dry_run {
            self.ask_follow_ups(id);
        }
        self.locks.release(id);
        self.awaited.remove(&id);
        let job = self.job_mut(id);
        (job.phase, job.work_ended_ms) = (JobPhase::Children { prepared }, None);
        // Otherwise they arrive with the next input.
        if !job.children.is_empty() {
            self.watch_children(id, now);
        }
    }

    /// Subscribes a workflow to the ends of its children.
    pub(super) fn watch_children(&mut self, id: u64, now: Now) {
        if self.jobs[&id].awaits_children() {
            for child in self.open_children(id) {
                self.dependents.watch(child, id);
            }
            self.finish_after_children(id, now);
        }
    }

    pub(super) fn open_children(&self, id: u64) -> Vec<u64> {
        let is_open = |child: &u64| self.jobs.get(child).is_some_and(|job| !job.over());
        self.jobs[&id].children.iter().copied().filter(is_open).collect()
    }

    pub(super) fn child_ended(&mut self, id: u64, child: u64, now: Now) {
        if let Some(ending) = self.ending(child) {
            let text = format!("job {child} ended: {}", ending.as_str());
            self.job_mut(id).log(now.wall_ms, Level::Info, LogEntry::Text(text));
        }
        self.finish_after_children(id, now);
    }

    /// Cancels or kills the children. Those that refuse run to their end.
    pub(super) fn stop_children(&mut self, id: u64, stop: fn(&mut Engine, u64, Now), now: Now) {
        self.job_mut(id).canceling = true;
        for child in self.open_children(id) {
            stop(self, child, now);
        }
    }

    /// Returns the unfinished workflow that needs this finished job's result.
    pub(super) fn workflow_of(&self, child: u64) -> Option<u64> {
        let parent = self.jobs.get(&self.finished.get(&child)?.parent?)?;
        (parent.awaits_children() && parent.children.contains(&child)).then(|| parent.id())
    }

    fn finish_after_children(&mut self, id: u64, now: Now) {
        if !self.open_children(id).is_empty() {
            return;
        }
        let brief = |child| match self.jobs.get(child) {
            Some(job) => Some(job.brief()),
            None => self.finished.get(child).map(|brief| JobBrief::clone(brief)),
        };
        let children: Vec<JobBrief> = self.jobs[&id].children.iter().filter_map(brief).collect();
        self.finish(id, outcome_of(&children), now);
    }
}

/// Returns a workflow's outcome. The first error is the cause: later stages only fail by their dependencies.
fn outcome_of(children: &[JobBrief]) -> Outcome {
    if let Some((child, error)) = children.iter().find_map(|child| Some((child, child.error.as_ref()?))) {
        // A refusal and a denial promise that nothing has changed.
        let has_changes = children.iter().any(|child| child.committed);
        return Outcome::Error(JobError {
            cause: error.cause.clone(),
            kind: if has_changes { ErrorKind::Failed } else { error.kind },
            message: format!("job {} ({}): {}", child.id, child.row.title_of(&child.target), error.message),
            objections: error.objections.clone(),
        });
    }
    let is_complete = children.iter().all(|child| child.ending == Some(Ending::Success));
    if is_complete { Outcome::Success } else { Outcome::Canceled }
}
