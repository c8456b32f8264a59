//! A job's status in words, and the buttons that it allows: for its own page and for lists.

use maud::{Html, html};
use muster_client::words::{
    denial::end_without_title,
    error_kind, is_deferred, status,
    text::{captured, visible_line},
};
use muster_proto::v1::{ErrorKind, Job, JobError, JobStatus};

use crate::console::{
    actions::nodes::REPAIR,
    request::PageRequest,
    ui::{Severity, badge, capitalized},
};

fn mood(job: &Job) -> Severity {
    match job.status() {
        JobStatus::Success => Severity::Good,
        JobStatus::Error => Severity::Bad,
        JobStatus::Running => Severity::Busy,
        JobStatus::Canceling | JobStatus::Canceled | JobStatus::Waiting | JobStatus::Queued => Severity::Off,
        JobStatus::Unspecified => Severity::Warning,
    }
}

/// Renders its status, with denials, refusals and deferrals named as such.
pub(super) fn outcome(job: &Job) -> Html {
    if job.approval.is_some() {
        return badge(Severity::Warning, "needs approval");
    }
    if is_deferred(job) {
        return badge(Severity::Warning, "deferred");
    }
    let word = match job.error.as_ref().map(JobError::kind) {
        Some(kind @ (ErrorKind::Denied | ErrorKind::Refused)) => error_kind(kind),
        Some(ErrorKind::Failed | ErrorKind::Interrupted | ErrorKind::Unspecified) | None => {
            status(job.status())
        }
    };
    badge(mood(job), word)
}

/// Whether it can still be canceled.
pub(super) fn is_going(job: &Job) -> bool {
    match job.status() {
        JobStatus::Queued | JobStatus::Waiting | JobStatus::Running | JobStatus::Canceling => true,
        JobStatus::Unspecified | JobStatus::Canceled | JobStatus::Success | JobStatus::Error => false,
    }
}

/// Describes its current step, its wait or its end, in the CLI's words.
pub(super) fn sentence(job: &Job) -> String {
    match job.status() {
        JobStatus::Success => String::new(),
        JobStatus::Queued | JobStatus::Waiting if !job.waiting_for.is_empty() => {
            format!("Waiting for {}", visible_line(&job.waiting_for))
        }
        JobStatus::Running | JobStatus::Canceling | JobStatus::Queued | JobStatus::Waiting => {
            let hooks = |phase, words: &str| Some(format!("{words} hooks{}", job.doing.strip_prefix(phase)?));
            let hooks = hooks("pre hooks", "Running pre").or_else(|| hooks("post hooks", "Running post"));
            hooks.unwrap_or_else(|| capitalized(&job.doing))
        }
        JobStatus::Canceled | JobStatus::Error | JobStatus::Unspecified => {
            capitalized(end_without_title(job).lines().next().unwrap_or_default())
        }
    }
}

/// Returns its submitter, and the gateway if there was one.
pub(super) fn who(job: &Job) -> (&str, Option<&str>) {
    job.user.split_once(" via ").map_or((&job.user, None), |(person, service)| (person, Some(service)))
}

/// Returns the first line of output of the first script that denied it.
pub(super) fn script_words(job: &Job) -> Option<String> {
    let script = job.error.as_ref()?.objections.iter().find_map(|objection| objection.script.as_ref())?;
    let written = [&script.stderr, &script.stdout].into_iter().flatten().map(captured);
    written
        .flat_map(|text| text.lines().map(visible_line).collect::<Vec<_>>())
        .find(|line| !line.trim().is_empty())
}

pub(super) fn buttons(visit: &PageRequest, job: &Job) -> Html {
    let (visit, id) = (&visit.within(&job.project), job.id.to_string());
    html! {
        @if job.approval.is_some() {
            a .button href={ "/console/jobs/" (id) "/approval" } { "Review" }
        } @else if visit.may_change() && is_deferred(job) {
            form method="post" action={ "/console/jobs/" (id) "/retry" } { button { "Retry now" } }
        }
        @if visit.may_change() && is_going(job) { a .button .danger href={ "/console/jobs/" (id) "/cancel" } { "Cancel job" } }
        @if job.blocked.is_some() || job.failed_undos.iter().any(|undo| !undo.repaired) {
            (REPAIR.button_with(visit, "", REPAIR.title, &[("job", &id)]))
        }
    }
}
