//! Approvals of the jobs that a guard in the mode `approve` has denied (hook rules G2 to G5).
//!
//! Such a job is deferred. An approval names the digest of the effects that its giver has seen. It lets the scripts that asked
//! pass in any later round that has the same digest, and in no other.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use super::{Engine, ErrorKind, Job, JobError, Level, LogEntry, Now, Outcome, outline::Outline};
use crate::{
    access::Caller,
    hooks::{HookPhase, Objection, Verdict},
    ops::Prepared,
    text::visible_line,
};

/// The most approvals that a job keeps. The earliest is forgotten first.
const GRANTS_MAX: usize = 32;

/// The state of a job's approvals.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Approval {
    /// Identifies the effects with which the job last asked.
    pub digest: String,
    /// Whether it has asked with other effects before.
    pub has_changed: bool,
    /// The scripts that nobody has overruled yet.
    pub requests: Vec<ApprovalRequest>,
    pub grants: Vec<Grant>,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ApprovalRequest {
    pub script: String,
    pub group: String,
    /// The first line of the script's output.
    pub words: String,
}

/// One person's approval.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    pub user: String,
    pub reason: String,
    pub time_ms: u64,
    pub digest: String,
    /// The scripts that it overrules, each with its group.
    pub scripts: BTreeSet<(String, String)>,
}

/// A person's answer to a job's request.
#[derive(Debug, Clone)]
pub struct Decision {
    pub job: u64,
    pub approves: bool,
    pub caller: Caller,
    pub reason: String,
    /// The digest of the effects that the caller has seen.
    pub digest: Option<String>,
}

fn digest(prepared: &Prepared) -> String {
    Outline::of(prepared).map(|outline| outline.digest()).unwrap_or_default()
}

fn request_of((objection, group): &(Objection, String)) -> ApprovalRequest {
    let script = objection.script.as_ref();
    ApprovalRequest {
        script: script.map(|it| it.name.clone()).unwrap_or_default(),
        group: group.clone(),
        words: visible_line(&script.and_then(|it| it.first_line()).unwrap_or_default()),
    }
}

impl Approval {
    /// Names the groups that are asked.
    pub fn groups(&self) -> String {
        let groups = BTreeSet::from_iter(self.requests.iter().map(|request| request.group.as_str()));
        Vec::from_iter(groups).join(", ")
    }
}

impl Job {
    /// Returns its approval while it waits for one.
    pub fn awaited_approval(&self) -> Option<&Approval> {
        let waits =
            self.is_deferred() || (self.deferral.is_some() && self.is_before_steps() && !self.canceling);
        self.approval.as_deref().filter(|approval| waits && !approval.requests.is_empty())
    }

    /// Returns the digest of its present effects, and all their texts. Its summary may have only some.
    pub fn shown_effects(&self) -> Option<(String, Vec<String>)> {
        let outline = Outline::of(self.prepared()?)?;
        Some((outline.digest(), outline.into_texts()))
    }

    /// Drops the requests of a verdict that have been granted, and makes the others defer the job.
    pub(super) fn apply_grants(&self, prepared: &Prepared, verdict: &mut Verdict) {
        if verdict.approvals.is_empty() {
            return;
        }
        let digest = digest(prepared);
        let grants =
            Vec::from_iter(self.approval.iter().flat_map(|it| &it.grants).filter(|it| it.digest == digest));
        for asking in std::mem::take(&mut verdict.approvals) {
            let ApprovalRequest { script, group, words } = request_of(&asking);
            let key = (script, group);
            if let Some(grant) = grants.iter().find(|grant| grant.scripts.contains(&key)) {
                verdict.warnings.push(format!("{}: {words} (approved by {})", key.0, grant.user));
            } else {
                verdict.deferrals.push(asking.0.clone());
                verdict.approvals.push(asking);
            }
        }
        verdict.warnings.dedup();
    }

    /// Records what a job that is being deferred asks for. Returns whether that is news.
    pub(super) fn note_requests(&mut self, prepared: &Prepared, verdict: &Verdict, now: Now) -> bool {
        // Scripts that have not run have withdrawn nothing.
        if verdict.master_unasked.is_some() || (verdict.approvals.is_empty() && self.approval.is_none()) {
            return false;
        }
        let mut requests: Vec<ApprovalRequest> = Vec::new();
        for request in verdict.approvals.iter().map(request_of) {
            if requests.iter().all(|known| known.script != request.script) {
                requests.push(request);
            }
        }
        let digest = digest(prepared);
        let approval = self.approval.get_or_insert_default();
        let is_other = !approval.digest.is_empty() && approval.digest != digest;
        let is_news = !requests.is_empty() && (is_other || approval.requests.is_empty());
        approval.has_changed |= is_other;
        approval.digest = digest;
        approval.requests = requests;
        if is_other && is_news {
            self.log_while_deferred(
                Level::Warning,
                "the job's effects have changed: it needs an approval of the new ones".to_owned(),
                now,
            );
        }
        is_news
    }
}

impl Engine {
    /// Returns why a decision is not accepted, or `None` if it is.
    pub fn decision_refused(&self, decision: &Decision) -> Option<String> {
        let Decision { job: id, caller, .. } = decision;
        let Some((job, approval)) = self.jobs.get(id).and_then(|job| Some((job, job.awaited_approval()?)))
        else {
            return Some(format!("job {id} is not waiting for an approval"));
        };
        let verb = if decision.approves { "approve" } else { "reject" };
        let refused = |why: String| Some(format!("cannot {verb} job {id}: {why}"));
        if !approval.requests.iter().any(|request| caller.groups.contains(&request.group)) {
            return refused(format!("{} is not in the group {}", caller.subject(), approval.groups()));
        }
        if !decision.approves {
            return None;
        }
        if job.submission.context.caller.as_ref().is_some_and(|submitter| submitter.is_same_person(caller)) {
            return refused("you have submitted it, and it needs another person".to_owned());
        }
        if let Some(why) = job.why_dependent(self.cluster.as_ref(), caller) {
            return refused(why);
        }
        let advice = format!("read `gnt-job info {id}`, and name the new ones with --effects");
        match &decision.digest {
            Some(seen) if *seen != approval.digest => {
                refused(format!("its effects are not {}; {advice}", visible_line(seen)))
            }
            None if approval.has_changed => {
                refused(format!("its effects have changed since it first asked; {advice}"))
            }
            Some(_) | None => None,
        }
    }

    pub(super) fn decide(&mut self, decision: Decision, now: Now) {
        if self.decision_refused(&decision).is_some() {
            return;
        }
        let Decision { job: id, approves, caller, reason, .. } = decision;
        let user = caller.job_user();
        let text = format!(
            "{} by {user}: {}",
            if approves { "approved" } else { "rejected" },
            visible_line(&reason)
        );
        self.tell_workflow(id, format!("job {id} was {text}"), now);
        if !approves {
            return self.reject(id, text, now);
        }
        let job = self.job_mut(id);
        job.log(now.wall_ms, Level::Info, LogEntry::Text(text));
        let approval = job.approval.as_mut().expect("the job waits for an approval");
        let granted = approval.requests.extract_if(.., |request| caller.groups.contains(&request.group));
        let scripts = granted.map(|request| (request.script, request.group)).collect();
        approval.grants.push(Grant {
            user,
            reason,
            time_ms: now.wall_ms,
            digest: approval.digest.clone(),
            scripts,
        });
        approval.grants.drain(..approval.grants.len().saturating_sub(GRANTS_MAX));
        job.deferral.as_mut().expect("the job was deferred").is_retry_requested = true;
        self.look_at_deferred(id, now);
    }

    fn reject(&mut self, id: u64, message: String, now: Now) {
        let job = &self.jobs[&id];
        if !job.is_deferred() {
            self.end_hooks(id, HookPhase::Pre, self.hook_nodes(id, HookPhase::Pre));
        }
        let job = &self.jobs[&id];
        let prepared = job.prepared().filter(|_| job.is_deferred());
        let objections = prepared.map(|it| self.pre_verdict(id, it, &job.pre).deferrals).unwrap_or_default();
        self.finish(
            id,
            Outcome::Error(JobError { kind: ErrorKind::Denied, message, objections, cause: None }),
            now,
        );
    }
}
