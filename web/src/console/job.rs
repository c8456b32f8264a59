//! The page of a single job: its progress, the results of its hook scripts, and the reasons for a denial.

use maud::{Markup, html};
use muster_client::words::{is_deferred, scripts::merged};
use muster_client::{
    ask,
    words::{
        denial::{end_without_title, place_text},
        error_kind, level,
        scripts::outcome_text,
        status,
        text::{captured, duration, visible_line},
    },
};
use muster_proto::v1::{
    ErrorKind, GetJobRequest, HookPhase, Job, JobError, JobStatus, LogLevel, LogLine, Objection, StepProgress,
};

use super::{
    matrix,
    page::{Page, Severity, Tab, badge, capitalized, facts, link, moment, text},
    request::PageRequest,
};
use crate::answer::Refusal;

pub(crate) async fn find(visit: &PageRequest, id: &str) -> Result<Job, Refusal> {
    let wrong = || Refusal::bad(format!("{id:?} is not a valid job ID"));
    let id = id.parse().map_err(|_| wrong())?;
    let get =
        |master: muster_client::Master| async move { master.jobs().get_job(GetJobRequest { id }).await };
    Ok(ask(&visit.master, get).await?)
}

pub(crate) async fn page(visit: &PageRequest, id: &str) -> Result<Page, Refusal> {
    let job = find(visit, id).await?;
    let parts = vec![
        ("state", state(visit, &job)),
        ("denial", denial(&job)),
        ("pre", matrix::phase(&job, HookPhase::Pre)),
        ("post", matrix::phase(&job, HookPhase::Post)),
        ("facts", html! { h2 { "Details" } (about(&job)) }),
        ("log", log(&job)),
    ];
    Ok(Page::live(capitalized(&job.title), Tab::Jobs, parts))
}

pub(crate) fn mood(job: &Job) -> Severity {
    match job.status() {
        JobStatus::Success => Severity::Good,
        JobStatus::Error => Severity::Bad,
        JobStatus::Running => Severity::Busy,
        JobStatus::Canceling | JobStatus::Canceled | JobStatus::Waiting | JobStatus::Queued => Severity::Off,
        JobStatus::Unspecified => Severity::Warning,
    }
}

/// Its status; of one that failed it is more to know that it was denied.
pub(crate) fn outcome(job: &Job) -> Markup {
    let word = match job.error.as_ref().map(JobError::kind) {
        Some(kind @ (ErrorKind::Denied | ErrorKind::Refused)) => error_kind(kind),
        Some(ErrorKind::Failed | ErrorKind::Interrupted | ErrorKind::Unspecified) | None => {
            status(job.status())
        }
    };
    badge(mood(job), word)
}

/// Whether it can still be canceled.
fn is_going(job: &Job) -> bool {
    match job.status() {
        JobStatus::Queued | JobStatus::Waiting | JobStatus::Running | JobStatus::Canceling => true,
        JobStatus::Unspecified | JobStatus::Canceled | JobStatus::Success | JobStatus::Error => false,
    }
}

fn state(visit: &PageRequest, job: &Job) -> Markup {
    let id = job.id;
    html! {
        div .title {
            h1 { (capitalized(&job.title)) @if job.dry_run { " (dry run)" } }
            (outcome(job))
        }
        @if !job.parameters.is_empty() { p { "Requested: " (visible_line(&job.parameters)) } }
        p .sentence {
            (sentence(job))
            @if let Some(other) = waits_for(job) { " " a href={ "/console/jobs/" (other) } { "View job " (other) } }
        }
        @if let Some(step) = &job.progress { (progress(step)) }
        @if let Some(deferral) = job.deferral.as_ref().filter(|_| is_deferred(job)) {
            p {
                "Deferred since " (moment(deferral.since_ms)) ". The hooks run again at " (moment(deferral.retry_ms))
                ", and the job fails at " (moment(deferral.deadline_ms)) " (UTC)."
            }
        }
        @if visit.may_change() && is_deferred(job) {
            form .actions method="post" action={ "/console/jobs/" (id) "/retry" } { button { "Retry now" } }
        }
        @if visit.may_change() && is_going(job) {
            p .actions { a .button .danger href={ "/console/jobs/" (id) "/cancel" } { "Cancel job" } }
        }
        @for undo in job.failed_undos.iter().filter(|undo| !undo.repaired) {
            p .error {
                "Could not undo: " (visible_line(&place_text(&undo.step, &undo.node))) ": " (visible_line(&undo.error))
                ". To retry, run " code { "gnt-job repair " (id) }
            }
        }
    }
}

/// Renders the bar of a long step, with the amount, the rate and the time left of a copy.
fn progress(step: &StepProgress) -> Markup {
    html! {
        @if let Some(percent) = step.percent {
            p {
                progress max="100" value=(percent) aria-label="Progress of the current step" {} " " (percent) "%"
                @if let Some(copy) = &step.copy { ", " (muster_proto::progress::summary(copy)) }
            }
        }
    }
}

/// What it is doing, what it waits for, or how it ended, as a terminal says it.
pub(crate) fn sentence(job: &Job) -> String {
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

/// Who asked for it, and the service through which he did.
pub(crate) fn who(job: &Job) -> (&str, Option<&str>) {
    job.user.split_once(" via ").map_or((&job.user, None), |(person, service)| (person, Some(service)))
}

/// What the first script wrote that said no: its first line.
pub(crate) fn script_words(job: &Job) -> Option<String> {
    let script = job.error.as_ref()?.objections.iter().find_map(|objection| objection.script.as_ref())?;
    let written = [&script.stderr, &script.stdout].into_iter().flatten().map(captured);
    written
        .flat_map(|text| text.lines().map(visible_line).collect::<Vec<_>>())
        .find(|line| !line.trim().is_empty())
}

/// The job that another one waits for, which its reason begins with.
fn waits_for(job: &Job) -> Option<u64> {
    let words = job.waiting_for.strip_prefix("job ")?;
    words.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

/// Everybody who said no, with what he wrote.
fn denial(job: &Job) -> Markup {
    let Some(error) = &job.error else { return html! {} };
    html! {
        @for objection in merged(&error.objections) {
            article .objection { (why(&objection)) }
        }
        @if error.kind() == ErrorKind::Denied && error.objections.is_empty() {
            p .error { (visible_line(&error.message)) }
        }
    }
}

/// What a script wrote comes first: it is meant for people.
fn why(objection: &Objection) -> Markup {
    let reason = visible_line(objection.reason.as_deref().unwrap_or_default());
    let Some(script) = &objection.script else {
        return html! { p { (reason) } p .more { (objection.node) } };
    };
    let written = [&script.stderr, &script.stdout].into_iter().flatten().map(captured);
    let written: Vec<String> = written.filter(|text| !text.trim().is_empty()).collect();
    html! {
        @for text in &written { pre { (text.trim_end()) } }
        @if written.is_empty() { p { "The script produced no output." } }
        p .more {
            (visible_line(&script.name)) " on " (objection.node) ": " (visible_line(&outcome_text(script))) ", after "
            (duration(script.duration_ms))
            @for note in script.notes.iter().chain([&reason]).filter(|note| !note.is_empty()) { "; " (visible_line(note)) }
        }
    }
}

fn log(job: &Job) -> Markup {
    // The job's own error stands above.
    let error = job.error.as_ref().map(|error| format!("{}: {}", error_kind(error.kind()), error.message));
    let is_shown = |line: &&LogLine| {
        !line.is_detail && line.level() != LogLevel::Debug && error.as_ref() != Some(&line.text)
    };
    let lines: Vec<_> = job.log.iter().filter(is_shown).collect();
    html! {
        @if !lines.is_empty() {
            h2 { "Log (UTC)" }
            ol .log {
                @for line in lines {
                    li .(level(line.level())) { (moment(line.time_ms)) " " span { (visible_line(&line.text)) } }
                }
            }
        }
    }
}

/// What it works on, if that has a page.
fn object(job: &Job) -> Option<Markup> {
    let (operation, name) = job.summary.strip_suffix(')')?.split_once('(')?;
    let kind = ["INSTANCE", "NODE"].into_iter().find(|kind| operation.contains(kind))?;
    Some(link(&format!("{}s", kind.to_lowercase()), name))
}

fn about(job: &Job) -> Markup {
    let took = job.started_ms.zip(job.ended_ms).map(|(start, end)| end.saturating_sub(start));
    let jobs = |ids: &[u64]| {
        (!ids.is_empty()).then(|| html! { @for id in ids { (link("jobs", &id.to_string())) " " } })
    };
    let depends: Vec<u64> = job.depends.iter().map(|dependency| dependency.job).collect();
    let parent: Vec<u64> = Some(job.parent_job).filter(|parent| *parent != 0).into_iter().collect();
    facts(vec![
        ("Job", text(job.id.to_string())),
        ("Object", object(job)),
        ("Submitted by", text(who(job).0)),
        ("Submitted via", who(job).1.and_then(|service| text(format!("a service running as {service}")))),
        ("Reason", text(&job.reason)),
        ("Submitted (UTC)", Some(moment(job.submitted_ms))),
        ("Started (UTC)", job.started_ms.map(moment)),
        ("Duration", took.map(|ms| html! { (duration(ms)) })),
        ("Locks held", job.blocked.as_ref().and_then(|call| text(call.locks.join(", ")))),
        ("Retried by", job.deferral.as_ref().and_then(|deferral| text(deferral.retried_by.join(", ")))),
        ("Depends on", jobs(&depends)),
        ("Parent job", jobs(&parent)),
        ("Child jobs", jobs(&job.child_jobs)),
    ])
}

#[cfg(test)]
mod tests {
    use muster_proto::v1::{CopyKind, CopyProgress};

    use super::*;

    #[test]
    fn a_copy_shows_its_rate_and_time_left() {
        let copy = CopyProgress {
            kind: CopyKind::Data.into(),
            done_bytes: 25 << 20,
            total_bytes: 100 << 20,
            bytes_per_second: Some(15 << 20),
            seconds_left: Some(5),
            ..CopyProgress::default()
        };
        let step = StepProgress { percent: Some(25), copy: Some(copy), ..StepProgress::default() };
        let html = progress(&step).into_string();
        assert!(
            html.contains(r#"value="25""#) && html.contains("25%, 25/100 MiB, 15 MiB/s, 5 s left"),
            "{html}"
        );
        assert_eq!(progress(&StepProgress::default()).into_string(), "");
    }
}
