//! Deferral of a job by its pre scripts (hook rules W1 to W6; `retries` has W7).
//!
//! A deferred job holds no locks. When it is due it asks for them again, and stays in the phase Deferred until it has them.
//! It then begins a new round: the check, the plan and the pre hooks, all from the configuration of that moment. The times
//! are wall-clock times, because they must survive a change of master.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Engine, ErrorKind, Job, JobError, JobPhase, Level, LogEntry, Now, Outcome, operation_file::object_uuid,
};
use crate::{
    access::Caller,
    hooks::{DeferLimits, HookPhase, NodeAnswer, Objection, Verdict, summaries, timestamp},
    names::NodeName,
    ops::{GLOBAL_PREFIX, Prepared, Refusal},
    text::duration,
};

/// The most users that a job remembers as having retried it; the earliest is forgotten first.
const RETRIED_BY_MAX: usize = 32;
/// Changed reasons and retries are logged only while the log is shorter than this, so that the job's end finds room.
const LOG_LINES_WHILE_DEFERRED: usize = 200;
/// The most scripts that a reason quotes.
const REASONS_MAX: usize = 3;

/// The history of a job's deferrals. Times are in milliseconds since 1970.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Deferral {
    /// The current or last round of pre hooks, from 0.
    pub round: u32,
    /// The time of the first deferral.
    pub since_ms: u64,
    /// The time of the last one.
    pub deferred_ms: u64,
    /// The time at which the job is due.
    pub retry_ms: u64,
    /// The time at which it fails.
    pub deadline_ms: u64,
    /// The deferring scripts, their nodes, and the first line that each wrote.
    pub reason: String,
    /// The users whose retries count for the present effects, each once.
    pub retried_by: Vec<String>,
    /// The same as callers, of which several can have one name.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub retry_callers: Vec<Caller>,
    /// A user has asked for a retry since the last round began.
    pub is_retry_requested: bool,
    /// The UUID of the operation's object, if it existed in the first round.
    pub object: Option<Uuid>,
    /// The nodes on which a script of an earlier round may still run. It is ended with the job: an order to end it earlier
    /// could arrive during the next round.
    pub unanswered: BTreeSet<NodeName>,
}

impl Deferral {
    /// A clock that was set back makes the job due, not late.
    fn is_due(&self, now: Now) -> bool {
        self.is_retry_requested || !(self.deferred_ms..self.retry_ms).contains(&now.wall_ms)
    }

    fn add_retry(&mut self, caller: Caller) {
        let user = caller.job_user();
        if !self.retried_by.contains(&user) {
            self.retried_by.push(user);
        }
        if self.retried_by.len() > RETRIED_BY_MAX {
            self.retried_by.remove(0);
        }
        self.retry_callers.retain(|earlier| *earlier != caller);
        self.retry_callers.push(caller);
        if self.retry_callers.len() > RETRIED_BY_MAX {
            self.retry_callers.remove(0);
        }
    }
}

impl Job {
    /// Whether a verdict would defer this job, if it may wait. Once deferred, it also waits for the master's own node daemon, which may start
    /// later than the master.
    pub(super) fn is_deferred_by(&self, verdict: &Verdict) -> bool {
        let waits = match verdict.master_unasked {
            Some(_) => self.deferral.is_some(),
            None => !verdict.deferrals.is_empty(),
        };
        let is_masters_silence = |it: &Objection| it.reason.is_some() && it.reason == verdict.master_unasked;
        waits && verdict.objections.iter().all(is_masters_silence)
    }

    /// Says why a deferred job waits, and what ends the wait.
    fn wait_text(&self, interval_ms: u64) -> String {
        let (id, deferral) = (self.id(), self.deferral.as_ref().expect("the job is deferred"));
        let (reason, deadline) = (&deferral.reason, timestamp(deferral.deadline_ms));
        match self.awaited_approval() {
            Some(approval) => format!(
                "waiting for an approval, because of {reason}; until {deadline}, a member of the group {} can run `gnt-job approve --effects {} --reason TEXT {id}` or `gnt-job reject --reason TEXT {id}`",
                approval.groups(),
                approval.digest
            ),
            None => format!(
                "deferred by {reason}; the hooks run again every {} until {deadline}, or at once with `gnt-job retry {id}`",
                duration(interval_ms)
            ),
        }
    }

    pub(super) fn log_while_deferred(&mut self, level: Level, text: String, now: Now) {
        if self.log.len() < LOG_LINES_WHILE_DEFERRED {
            self.log(now.wall_ms, level, LogEntry::Text(text));
        }
    }
}

impl Engine {
    /// Releases the locks of a job whose pre phase has ended with a deferral.
    pub(super) fn defer(&mut self, id: u64, verdict: &Verdict, now: Now) {
        self.locks.release(id);
        self.deferred.insert(id);
        let object = object_uuid(&self.jobs[&id].submission.op, self.cluster.as_ref());
        let job = self.job_mut(id);
        let prepared = std::mem::replace(&mut job.phase, JobPhase::Waiting).into_prepared();
        let prepared = prepared.expect("a job in its pre phase is prepared");
        let limits = limits_of(&prepared, &verdict.deferrals);
        let answered = job.pre.iter().filter(|report| matches!(report.answer, NodeAnswer::Answered(_)));
        let answered: BTreeSet<&NodeName> = answered.map(|report| &report.node).collect();
        let asked = prepared.nodes.pre.iter().chain(&job.masters);
        let unanswered: Vec<NodeName> = asked.filter(|node| !answered.contains(node)).cloned().collect();
        let asks_anew = job.note_requests(&prepared, verdict, now);
        job.phase = JobPhase::Deferred { prepared };
        // Neither will still be true when the job goes on.
        (job.started_ms, job.global_post_absent) = (None, false);
        let deferral = job.deferral.get_or_insert_with(|| {
            Box::new(Deferral {
                round: 0,
                since_ms: now.wall_ms,
                deferred_ms: now.wall_ms,
                retry_ms: now.wall_ms,
                deadline_ms: now.wall_ms,
                reason: String::new(),
                retried_by: Vec::new(),
                retry_callers: Vec::new(),
                is_retry_requested: false,
                object,
                unanswered: BTreeSet::new(),
            })
        });
        deferral.unanswered.extend(unanswered);
        let last_interval_ms = deferral.retry_ms.saturating_sub(deferral.deferred_ms);
        let interval_ms = limits.map_or(last_interval_ms, |limits| limits.interval_ms);
        (deferral.deferred_ms, deferral.retry_ms) = (now.wall_ms, now.wall_ms.saturating_add(interval_ms));
        if let Some(limits) = limits {
            deferral.deadline_ms = deferral.since_ms.saturating_add(limits.deadline_ms);
        }
        let reason = match &verdict.master_unasked {
            Some(why) => format!("the master's node: {why}"),
            None => reason_of(&verdict.deferrals),
        };
        if reason != deferral.reason || asks_anew {
            deferral.reason = reason;
            let text = job.wait_text(interval_ms);
            job.log_while_deferred(Level::Warning, text.clone(), now);
            self.tell_workflow(id, format!("job {id}: {text}"), now);
        }
        self.look_at_deferred(id, now);
    }

    pub(super) fn tick(&mut self, now: Now) {
        for id in self.deferred.clone() {
            self.look_at_deferred(id, now);
        }
    }

    /// Fails a deferred job whose deadline has passed, or queues one that is due for its locks.
    pub(super) fn look_at_deferred(&mut self, id: u64, now: Now) {
        let job = &self.jobs[&id];
        let (JobPhase::Deferred { prepared }, Some(deferral)) = (&job.phase, &job.deferral) else { return };
        if now.wall_ms >= deferral.deadline_ms {
            let limit = duration(deferral.deadline_ms.saturating_sub(deferral.since_ms));
            let message = match job.awaited_approval() {
                Some(_) => {
                    format!("nobody has approved it within {limit}, as required by {}", deferral.reason)
                }
                None => format!("still deferred at the deadline of {limit} by {}", deferral.reason),
            };
            let objections = self.pre_verdict(id, prepared, &job.pre).deferrals;
            self.finish(
                id,
                Outcome::Error(JobError { kind: ErrorKind::Denied, message, objections, cause: None }),
                now,
            );
        } else if deferral.is_due(now) && !self.locks.knows(id) {
            self.request_locks(id, now);
        }
    }

    /// Refuses a deferred job whose object was replaced by another of the same name.
    pub(super) fn check_same_object(&self, id: u64) -> Result<(), Refusal> {
        let job = &self.jobs[&id];
        let Some(first) = job.deferral.as_ref().and_then(|deferral| deferral.object) else { return Ok(()) };
        match object_uuid(&job.submission.op, self.cluster.as_ref()) {
            Some(now) if now != first => Err(Refusal::conflict(format!(
                "while the job was deferred, the name {} was given to another object (UUID {now}, not {first})",
                job.submission.op.target()
            ))),
            Some(_) | None => Ok(()),
        }
    }

    /// Counts a new round if the job was deferred. It has its locks and has passed its check.
    pub(super) fn begin_round(&mut self, id: u64) {
        self.deferred.remove(&id);
        if let Some(deferral) = &mut self.job_mut(id).deferral {
            deferral.round = deferral.round.saturating_add(1);
            deferral.is_retry_requested = false;
        }
    }

    /// Returns why a job cannot be retried, or `None` if it can.
    pub fn retry_refused(&self, id: u64) -> Option<String> {
        let Some(job) = self.jobs.get(&id) else { return self.refused_as_finished(id) };
        // A request during a round counts for the next one.
        let is_in_round = job.deferral.is_some() && job.is_before_steps();
        if job.over() {
            Some(format!("job {id} has already finished"))
        } else if job.is_deferred() || is_in_round && !job.canceling {
            None
        } else {
            Some(format!("job {id} is not deferred: only a job that a pre hook has deferred can be retried"))
        }
    }

    pub(super) fn retry_job(&mut self, id: u64, caller: Caller, now: Now) {
        let user = caller.job_user();
        if !self.jobs.contains_key(&id) || self.retry_refused(id).is_some() {
            return;
        }
        let is_dependent = self.jobs[&id].why_dependent(self.cluster.as_ref(), &caller).is_some();
        let is_approval = self.jobs[&id].why_no_approval(self.cluster.as_ref(), &caller).is_none();
        let job = self.job_mut(id);
        job.log_while_deferred(Level::Info, format!("retry requested by {user}"), now);
        let deferral = job.deferral.as_mut().expect("only a job that was deferred is retried");
        deferral.is_retry_requested = true;
        if is_approval {
            deferral.add_retry(caller);
        } else if !is_dependent {
            job.notify_of_change(&user, now);
        }
        self.look_at_deferred(id, now);
    }
}

/// Returns the shortest interval and the earliest deadline of the directories whose scripts deferred.
fn limits_of(prepared: &Prepared, deferrals: &[Objection]) -> Option<DeferLimits> {
    let limits = deferrals.iter().filter_map(|deferral| deferral.script.as_ref()).map(|script| {
        let own = HookPhase::Pre.directory(prepared.hook_prefix.as_deref().unwrap_or(GLOBAL_PREFIX));
        prepared.policy.defer_limits(script.directory().unwrap_or(&own))
    });
    limits.reduce(|a, b| DeferLimits {
        interval_ms: a.interval_ms.min(b.interval_ms),
        deadline_ms: a.deadline_ms.min(b.deadline_ms),
    })
}

/// Describes the objecting scripts: `hook 20-window on node1, node2: closed until 22:00`.
pub(super) fn reason_of(deferrals: &[Objection]) -> String {
    let mut reasons: Vec<(String, String, String)> = Vec::new();
    for (nodes, script) in summaries(deferrals.iter().filter_map(|it| Some((&it.node, it.script.as_ref()?))))
    {
        let line = script.first_line().unwrap_or_else(|| "no reason given".to_owned());
        match reasons.iter_mut().find(|(name, _, known)| *name == script.name && *known == line) {
            Some((_, known, _)) => known.push_str(&format!(", {nodes}")),
            None => reasons.push((script.name, nodes, line)),
        }
    }
    let more = reasons.len().checked_sub(REASONS_MAX).filter(|more| *more > 0);
    let quoted =
        reasons.iter().take(REASONS_MAX).map(|(name, nodes, line)| format!("hook {name} on {nodes}: {line}"));
    quoted.chain(more.map(|more| format!("{more} more"))).collect::<Vec<_>>().join("; ")
}
