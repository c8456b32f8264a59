//! Workflows: jobs that last until their follow-ups have ended, so that one ID watches and cancels all.
//!
//! The parent holds no locks meanwhile. Its children are ordinary jobs, ordered by their dependencies.

use super::{
    DEPENDS_MAX, Dependency, Ending, Engine, ErrorKind, Job, JobBrief, JobError, JobPhase, Level, LogEntry,
    Now, Outcome, Submission,
};
use crate::{
    access::ProjectRef,
    ops::{CheckInput, Op},
};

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
            self.report_object(id);
            return self.finish(id, self.with_shortfall(id, Outcome::Success), now);
        }
        let prepared = Box::new(prepared.clone());
        if job.submission.dry_run {
            self.ask_follow_ups(id);
        }
        let job = &self.jobs[&id];
        let (env, files) = (self.end_env(job, &Outcome::Success), job.facts_after().1);
        self.queue_effect_run(id, &env, &files, now);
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
        if children.iter().any(|child| child.committed) {
            self.report_object(id);
        }
        self.finish(id, self.with_shortfall(id, outcome_of(&children)), now);
    }

    /// Turns the success of a workflow into an error if its plan has left something undone.
    fn with_shortfall(&self, id: u64, outcome: Outcome) -> Outcome {
        match self.jobs[&id].prepared().and_then(|it| it.plan.shortfall.clone()) {
            Some(message) if outcome == Outcome::Success => {
                Outcome::Error(JobError::new(ErrorKind::Failed, message))
            }
            Some(_) | None => outcome,
        }
    }

    /// Puts the UUID of a described object into the job's result.
    fn report_object(&mut self, id: u64) {
        let Submission { op, context, .. } = &self.jobs[&id].submission;
        let Some((name, cluster)) = op.described_name().zip(self.cluster.as_ref()) else { return };
        let given = CheckInput { cluster, context, local: &self.local, undone: &[], hosts: None };
        let find = |name: &str| given.version_of(op.object_kind(), name);
        if let Some((uuid, _)) = find(&op.target()).or_else(|| find(name)) {
            self.job_mut(id).result.insert("uuid".to_owned(), uuid.to_string());
        }
    }

    /// Lists the unfinished applications of a description to the same object. They hold no locks, so a new one that did
    /// not wait for them would repeat their steps, and for example add a disk twice. Also lists the rivals of a serial job.
    pub fn earlier_applications(&self, op: &Op, confined_to: Option<&ProjectRef>) -> Vec<Dependency> {
        let name = op.described_name();
        if name.is_none() && !op.properties().is_serial {
            return Vec::new();
        }
        let is_rival = |other: &&Submission| {
            !other.dry_run
                && other.op.row().op_id == op.row().op_id
                && (other.op.target() == op.target() || other.op.described_name() == name)
                && confined_to.is_none_or(|own| other.context.project.as_ref() == Some(own))
        };
        let rivals =
            self.jobs.values().rev().filter(|job| !job.over()).map(|job| &job.submission).filter(is_rival);
        let endings = [Ending::Success, Ending::Error, Ending::Canceled];
        rivals.take(DEPENDS_MAX).map(|it| Dependency { job: it.id, endings: endings.into() }).collect()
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
