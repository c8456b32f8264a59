//! The page of a single job: its progress, the results of its hook scripts, and the reasons for a denial.

use maud::{Html, html};
use muster_client::words::{
    denial::place_text,
    error_kind, is_deferred, level,
    scripts::{merged, outcome_text},
    text::{captured, duration, visible_line},
};
use muster_proto::v1::{ErrorKind, HookPhase, Job, LogLevel, LogLine, Objection, StepProgress};

use super::{
    job_status::{buttons, is_going, outcome, sentence, who},
    jobs, matrix,
};
use crate::{
    answer::Refusal,
    console::{
        request::PageRequest,
        ui::{
            Page, Tab, capitalized, facts, link, message, moment, text,
            words::{self, job_title},
        },
    },
};

/// The job's page has the others.
const BANNER_WARNINGS_MAX: usize = 3;

pub(super) async fn page(visit: &PageRequest, id: &str) -> Result<Page, Refusal> {
    let job = visit.data.job(id).await?;
    let children = visit.data.jobs_numbered(&job.child_jobs).await?;
    let parts = vec![
        ("state", state(visit, &job)),
        ("denial", denial(&job)),
        (
            "children",
            html! { @if !children.is_empty() { h2 { "Jobs that it submitted" } (jobs::rows(&children)) } },
        ),
        ("pre", matrix::phase(&job, HookPhase::Pre)),
        ("post", matrix::phase(&job, HookPhase::Post)),
        ("facts", html! { h2 { "Details" } (about(&job)) }),
        ("log", log(&job)),
    ];
    Ok(Page::live(capitalized(&job_title(&job)), Tab::JOBS, parts))
}

pub(super) async fn cancel_page(visit: &PageRequest, id: &str) -> Result<Page, Refusal> {
    let job = visit.data.job(id).await?;
    let content = html! {
        h1 { "Cancel job " (id) ": " (job_title(&job)) }
        (message(&sentence(&job)))
        form .card method="post" action={ "/console/jobs/" (job.id) "/cancel" } {
            p { "A running job stops at its next safe point, and its changes are undone." }
            @if !job.child_jobs.is_empty() {
                p { "This cancels the jobs that it submitted. Those that have finished are not undone." }
            }
            @if !visit.roles().is_restricted() {
                label .switch { input type="checkbox" name="kill" value="yes"; "Kill its scripts and calls immediately" }
                small { "Use this if the job hangs." }
            }
            div .actions {
                @if !is_going(&job) { "The job has ended." } @else if visit.within(&job.project).may_change() { button .danger { "Cancel job" } }
                a .button href={ "/console/jobs/" (job.id) } { "Back" }
            }
        }
    };
    Ok(Page::still(format!("Cancel job {id}"), Tab::JOBS, content))
}

fn state(visit: &PageRequest, job: &Job) -> Html {
    let id = job.id;
    html! {
        div .title {
            h1 { (capitalized(&job_title(job))) }
            (outcome(job))
        }
        @if !job.parameters.is_empty() { p { "Requested: " (visible_line(&words::request(&job.parameters))) } }
        @if !job.effects.is_empty() { p { "Effects: " (visible_line(&job.effects.join("; "))) } }
        p .sentence {
            (sentence(job))
            @if let Some(other) = waits_for(job) { " " a href={ "/console/jobs/" (other) } { "View job " (other) } }
        }
        @if let Some(step) = &job.progress { (progress(step)) }
        @if let Some(approval) = &job.approval { (super::job_approval::requests(approval)) }
        @else if let Some(deferral) = job.deferral.as_ref().filter(|_| is_deferred(job)) {
            p {
                "Deferred since " (moment(deferral.since_ms)) ". The hooks run again at " (moment(deferral.retry_ms))
                ", and the job fails at " (moment(deferral.deadline_ms)) " (UTC)."
            }
        }
        div .actions { (buttons(visit, job)) @if let Some(object) = object(job) { span { "Go to " (object) } } }
        @for undo in job.failed_undos.iter().filter(|undo| !undo.repaired) {
            p .error {
                "Could not undo: " (visible_line(&place_text(&undo.step, &undo.node))) ": " (visible_line(&undo.error))
                ". To retry, run " code { "gnt-job repair " (id) }
            }
        }
    }
}

/// Renders the job that a form has submitted, at the top of the page to which the form returned.
pub(super) async fn banner(visit: &PageRequest, id: &str) -> Html {
    let Ok(job) = visit.data.job(id).await else { return html! {} };
    let warnings = job.log.iter().filter(|line| line.level() == LogLevel::Warning && !line.is_detail);
    html! {
        div .card .outcome role="status" {
            p { (outcome(&job)) " " a href={ "/console/jobs/" (job.id) } { (capitalized(&job_title(&job))) } " " (sentence(&job)) }
            @if let Some(step) = &job.progress { (progress(step)) }
            (denial(&job))
            div .actions { (buttons(visit, &job)) }
            @for line in warnings.take(BANNER_WARNINGS_MAX) { p .more { (capitalized(&words::log_line(&line.text))) } }
        }
    }
}

/// Renders the bar of a long step, with the amount, the rate and the time left of a copy.
fn progress(step: &StepProgress) -> Html {
    html! {
        @if let Some(percent) = step.percent {
            p {
                progress max="100" value=(percent) aria-label="Progress of the current step" {} " " (percent) "%"
                @if let Some(copy) = &step.copy { ", " (muster_proto::progress::summary(copy)) }
            }
        }
    }
}

/// The job that another one waits for, which its reason begins with.
fn waits_for(job: &Job) -> Option<u64> {
    let words = job.waiting_for.strip_prefix("job ")?;
    words.split(|c: char| !c.is_ascii_digit()).next()?.parse().ok()
}

/// Everybody who said no, with what he wrote.
fn denial(job: &Job) -> Html {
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
fn why(objection: &Objection) -> Html {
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

fn log(job: &Job) -> Html {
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
                    li .(level(line.level())) { (moment(line.time_ms)) " " span { (visible_line(&words::log_line(&line.text))) } }
                }
            }
        }
    }
}

/// What it works on, if that has a page.
fn object(job: &Job) -> Option<Html> {
    let (operation, name) = job.summary.strip_suffix(')')?.split_once('(')?;
    let pages = [
        ("INSTANCE", "instances"),
        ("NODE", "nodes"),
        ("NETWORK", "networks"),
        ("SECURITY_GROUP", "firewall"),
        ("STORAGE", "pools"),
        ("BACKUP", "backups"),
        ("PROJECT", "projects"),
    ];
    let has_page = !name.is_empty() && !operation.starts_with("GROUP") && !operation.contains("SCHEDULE");
    pages.into_iter().find(|(word, _)| has_page && operation.contains(word)).map(|(_, kind)| link(kind, name))
}

fn about(job: &Job) -> Html {
    let took = job.started_ms.zip(job.ended_ms).map(|(start, end)| end.saturating_sub(start));
    let jobs = |ids: &[u64]| {
        (!ids.is_empty()).then(|| html! { @for id in ids { (link("jobs", &id.to_string())) " " } })
    };
    let depends: Vec<u64> = job.depends.iter().map(|dependency| dependency.job).collect();
    let parent: Vec<u64> = Some(job.parent_job).filter(|parent| *parent != 0).into_iter().collect();
    facts(vec![
        ("Job", text(job.id.to_string())),
        ("Project", text(&job.project)),
        ("Submitted by", text(who(job).0)),
        (
            "Authenticated by",
            job.caller.as_ref().and_then(|it| text(format!("{} ({})", words::credential(&it.kind), it.name))),
        ),
        ("Submitted from", job.caller.as_ref().and_then(|it| text(&it.address))),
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
