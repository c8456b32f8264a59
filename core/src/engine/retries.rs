//! Binds the retries of a deferred job, which scripts can take for approvals, to its effects (hook rule W7).
//!
//! Each round compares its effects with those of the round before, and forgets the retries if they differ. A retry names only
//! the job, so one that follows such a change may still mean the earlier effects. It counts only if the job has already
//! answered a retry of the same user with the news of the change. The retry whose round finds the change was answered too early
//! for that.
//!
//! The job's log is the record of both the change and those answers.

use super::{Deferral, Engine, Job, LOG_LINES_MAX, Level, LogEntry, LogLine, Now, outline::Outline};
use crate::{access::Caller, model::Cluster};

/// Stored jobs have these texts, so a change of their wording must keep recognizing them. The second precedes a user's name.
const CHANGED: &str = "the job's effects have changed: earlier retries do not count as approvals";
const NOTIFIED: &str = "review the changed effects, and retry again to approve them: ";

/// A longer log records no more changes, so that the job's end finds room. No retry counts from then on.
const LOG_LINES_FOR_APPROVALS: usize = LOG_LINES_MAX / 2;

/// A job's last planned round, until the next one has a plan.
///
/// It is not stored. If the master changes while the job looks for nodes, its effects count as changed.
#[derive(Debug, Clone)]
pub(super) struct LastRound(Option<Outline>);

fn text_of(line: &LogLine) -> &str {
    if let LogEntry::Text(text) = &line.entry { text } else { "" }
}

impl Job {
    /// Lists the users who were notified of the last change of its effects; `None` if they have never changed.
    fn notified_users(&self) -> Option<Vec<&str>> {
        let changed = self.log.iter().rposition(|line| text_of(line) == CHANGED)?;
        Some(self.log[changed..].iter().filter_map(|line| text_of(line).strip_prefix(NOTIFIED)).collect())
    }

    /// Returns why scripts would not see a retry by this caller, or `None` if they would.
    pub fn why_no_approval(&self, cluster: Option<&Cluster>, caller: &Caller) -> Option<String> {
        self.why_dependent(cluster, caller).or_else(|| self.why_retry_is_early(caller))
    }

    /// Returns why a caller is not independent of its submitter.
    pub(super) fn why_dependent(&self, cluster: Option<&Cluster>, caller: &Caller) -> Option<String> {
        cluster?.access.why_dependent(caller, self.submission.context.caller.as_deref()?)
    }

    fn why_retry_is_early(&self, caller: &Caller) -> Option<String> {
        if self.log.len() >= LOG_LINES_FOR_APPROVALS {
            return Some(
                "its log is too long to record approvals; cancel it, and submit it again".to_owned(),
            );
        }
        if self.notified_users()?.contains(&caller.job_user().as_str()) {
            return None;
        }
        Some(format!("its effects have changed; read `gnt-job info {}`, and retry again", self.id()))
    }

    /// Records that a user's retry has met changed effects.
    pub(super) fn notify_of_change(&mut self, user: &str, now: Now) {
        self.log_for_approvals(format!("{NOTIFIED}{user}"), now);
    }

    fn log_for_approvals(&mut self, text: String, now: Now) {
        if self.log.len() < LOG_LINES_FOR_APPROVALS {
            self.log(now.wall_ms, Level::Warning, LogEntry::Text(text));
        }
    }
}

impl Engine {
    /// Remembers the effects of a job that was deferred, before its plan is replaced.
    pub(super) fn remember_round(&mut self, id: u64) {
        let job = &self.jobs[&id];
        let Some(prepared) = job.prepared() else { return };
        if job.deferral.is_some() && !prepared.is_unplaced() {
            self.last_rounds.insert(id, LastRound(Outline::of(prepared)));
        }
    }

    /// Gives the retries of a workflow's check to the job that it has stood in for.
    pub(super) fn pass_retries_on(&mut self, check: u64, real: u64) {
        let job = &self.jobs[&check];
        let Some(deferral) = job.deferral.as_ref().filter(|it| !it.retry_callers.is_empty()) else { return };
        let deferral =
            Deferral { round: 0, unanswered: Default::default(), object: None, ..Deferral::clone(deferral) };
        self.last_rounds.insert(real, LastRound(Outline::of(job.work().0)));
        self.job_mut(real).deferral = Some(Box::new(deferral));
    }

    /// Forgets a job's retries unless its new plan has the effects of the last one. Returns whether it did.
    pub(super) fn void_approvals_if_changed(&mut self, id: u64, now: Now) -> bool {
        if self.jobs[&id].deferral.is_none() {
            return false;
        }
        if let Some(LastRound(Some(outline))) = self.last_rounds.remove(&id)
            && Outline::of(self.jobs[&id].work().0) == Some(outline)
        {
            return false;
        }

        let job = self.job_mut(id);
        let deferral = job.deferral.as_mut().expect("the job was deferred");
        deferral.retried_by.clear();
        deferral.retry_callers.clear();
        // One line serves for all changes until somebody is notified. A placement can change in every round.
        if job.notified_users().is_none_or(|users| !users.is_empty()) {
            job.log_for_approvals(CHANGED.to_owned(), now);
        }
        true
    }
}
