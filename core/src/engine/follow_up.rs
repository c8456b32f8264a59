//! Follow-up jobs, which are created in the same transaction as their parent's commit.
//!
//! The engine generates no random values, so it only lists the operations ([`FollowUps`]). The driver immediately returns
//! their submissions, before any part of the commit is written.

use std::collections::BTreeSet;

use super::{Dependency, Ending, Engine, Level, LogEntry, Now, Submission};
use crate::ops::{FollowUp, Precondition};

/// The follow-up operations that a job's commit requests.
#[derive(Debug, Clone, PartialEq)]
pub struct FollowUps {
    /// The job that asks.
    pub job: u64,
    /// In order.
    pub operations: Vec<FollowUp>,
    /// The serial number that the parent's object must still have, up to the first child that is no dry run.
    serial: Option<u32>,
    /// See [`SubmitContext::purges`].
    pub purges: bool,
}

impl FollowUps {
    /// The submissions, for the asking job's submitter; `draw` gives each its number, its uuid and its fresh values.
    pub fn submissions(
        self,
        parent: &Submission,
        mut draw: impl FnMut() -> (u64, uuid::Uuid, crate::ops::SubmitContext),
    ) -> Vec<Submission> {
        let mut submissions: Vec<Submission> = Vec::new();
        let mut current_stage = None;
        let mut previous_stage = 0..0;
        let first_real = self.operations.iter().position(|child| !child.dry_run).unwrap_or(usize::MAX);
        for (position, child) in self.operations.into_iter().enumerate() {
            let FollowUp { op, after, stage, follows_failure, dry_run, object, assumes, needs_result: _ } =
                child;
            if std::mem::replace(&mut current_stage, stage) != stage {
                previous_stage = previous_stage.end..position;
            }
            let (id, uuid, mut context) = draw();
            let is_free = |check: &Submission| {
                submissions.iter().all(|it| it.dry_run || it.context.seed != check.context.seed)
            };
            let mut checks = submissions.iter().filter(|earlier| earlier.dry_run && !dry_run);
            if let Some(check) = checks.find(|check| check.op.is_check_of(&op) && is_free(check)) {
                context.seed = check.context.seed;
            }
            context.awaits_admission = true;
            context.copy_bandwidth = parent.context.copy_bandwidth;
            context.purges = self.purges;
            context.caller = parent.context.caller.clone();
            context.is_confined = parent.context.is_confined;
            context.project = parent.context.confined_to().cloned();
            context.assumes = assumes.filter(|_| dry_run);
            context.is_revoked = parent.context.is_revoked;
            // The parent releases its locks, so another job can come between it and a child.
            context.precondition = Precondition {
                uuid: parent.context.precondition.uuid.or(object),
                // The first real job advances the serial number.
                serial: if position <= first_real { self.serial } else { None },
            };
            let wait_for = |index: usize, needs_success: bool| {
                let failures = [Ending::Error, Ending::Canceled].into_iter().filter(|_| !needs_success);
                let endings = BTreeSet::from_iter(failures.chain([Ending::Success]));
                Some(Dependency { job: submissions.get(index)?.id, endings })
            };
            let depends = previous_stage.clone().filter_map(|index| wait_for(index, !follows_failure));
            let depends = depends.chain(after.and_then(|index| wait_for(index, true))).collect();
            submissions.push(Submission {
                id,
                uuid,
                op,
                user: parent.user.clone(),
                reason: parent.reason.clone(),
                dry_run,
                request_id: String::new(),
                context,
                depends,
                priority: parent.priority,
                parent: Some(self.job),
            });
        }
        submissions
    }
}

impl Engine {
    /// At the commit: the driver is asked for what the jobs need.
    pub(super) fn ask_follow_ups(&mut self, id: u64) {
        let job = &self.jobs[&id];
        let plan = &job.work().0.plan;
        let operations = if job.submission.dry_run {
            FollowUp::dry_runs(&plan.follow_ups)
        } else {
            plan.follow_ups.clone()
        };
        // A parent that commits edits has made the first change itself.
        let serial = if plan.edits.is_empty() { job.submission.context.precondition.serial } else { None };
        let has_trash = self.cluster.as_ref().is_some_and(|cluster| !cluster.is_upgrading);
        let purges =
            job.submission.context.purges || (has_trash && job.submission.op.properties().is_scratch);
        if !operations.is_empty() {
            self.output.follow_ups.push(FollowUps { job: id, operations, serial, purges });
        }
    }

    /// Takes the jobs that a job asked for; the bound of the queue is not theirs, as the commit is made already.
    pub(super) fn take_follow_ups(&mut self, id: u64, submissions: Vec<Submission>, now: Now) {
        for submission in submissions {
            let child = submission.id;
            self.submit(submission, now);
            let text = format!("job {child}: {}", self.jobs[&child].summary());
            let parent = self.job_mut(id);
            parent.children.push(child);
            parent.log(now.wall_ms, Level::Info, LogEntry::Text(text));
        }
        self.watch_children(id, now);
    }

    /// In a dry run: which jobs would be asked for.
    pub(super) fn tell_follow_ups(&mut self, id: u64, now: Now) {
        for FollowUp { op, .. } in self.jobs[&id].work().0.plan.follow_ups.clone() {
            let text = format!("would submit a follow-up job: {}", op.row().summary(&op.target()));
            self.job_mut(id).log(now.wall_ms, Level::Info, LogEntry::Text(text));
        }
    }
}
