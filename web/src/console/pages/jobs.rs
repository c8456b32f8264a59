//! Lists of jobs: all of them, those of one batch, and those that a hook has deferred.

use maud::{Html, html};
use muster_client::words::{is_deferred, status, text::counted};
use muster_proto::v1::{FindJobsRequest, Job, JobStatus};

use super::job_status::{buttons, is_going, outcome, script_words, sentence, who};
use crate::{
    answer::Refusal,
    console::{
        data::Source,
        request::PageRequest,
        ui::{
            Column, List, Order, Page, Severity, Tab, badge, capitalized, message, moment, name, table,
            title,
            words::{self, job_title},
        },
    },
};

const JOB: Column<Job> = Column::new("id", "Job", job_link, |job| Order::number(job.id));
const USER: Column<Job> =
    Column::new("user", "Submitted by", |job| name(who(job).0), |job| Order::text(&job.user));

const LIST: List<'static, Job> = List {
    what: "job",
    columns: &[
        JOB,
        Column::new("status", "Status", outcome, |job| Order::text(status(job.status()))),
        Column::new("state", "Details", details, |job| Order::text(sentence(job))),
        USER,
        Column::new(
            "time",
            "Submitted (UTC)",
            |job| moment(job.submitted_ms),
            |job| Order::number(job.submitted_ms),
        ),
    ],
    found_by: |job| {
        format!(
            "{} {} {} {} {} {}",
            job.id,
            job_title(job),
            status(job.status()),
            job.user,
            job.reason,
            sentence(job)
        )
    },
};

const DEFERRED: List<'static, Job> = List {
    what: "deferred job",
    columns: &[
        JOB,
        Column::new(
            "reason",
            "Reason",
            |job| message(job.deferral.as_ref().map_or("", |it| &it.reason)),
            |job| Order::text(&job.waiting_for),
        ),
        USER,
        Column::new("deadline", "Times (UTC)", deferral_times, |job| {
            Order::number(job.deferral.as_ref().map_or(0, |it| it.deadline_ms))
        }),
    ],
    ..LIST
};

fn job_link(job: &Job) -> Html {
    let title = capitalized(&job_title(job));
    html! { span .name { span .more { (job.id) } " " a href={ "/console/jobs/" (job.id) } { (title) } } }
}

fn details(job: &Job) -> Html {
    let outcome =
        script_words(job).map_or_else(|| sentence(job), |words| format!("{}. “{words}”", sentence(job)));
    html! { (message(&words::request(&job.parameters))) (message(&outcome)) }
}

fn deferral_times(job: &Job) -> Html {
    html! {
        @if let Some(it) = &job.deferral {
            div .name { "next try " (moment(it.retry_ms)) br; "fails at " (moment(it.deadline_ms)) }
        }
    }
}

/// Renders a few jobs as a part of another page.
pub(super) fn rows<'a>(jobs: impl IntoIterator<Item = &'a Job>) -> Html {
    let row = |job| [job_link(job), outcome(job), details(job), name(who(job).0), moment(job.submitted_ms)];
    table(["Job", "Status", "Details", "Submitted by", "Submitted (UTC)"], jobs.into_iter().map(row))
}

pub(super) async fn list(visit: &PageRequest) -> Result<Page, Refusal> {
    let jobs = visit.data.jobs(FindJobsRequest::default()).await?;
    let rows = html! {
        (LIST.render(visit, &jobs, |_| html! {}))
        @if u32::try_from(jobs.len()).is_ok_and(|count| count >= Source::FINISHED_JOBS_MAX) {
            p .more { "This list has only the newest " (Source::FINISHED_JOBS_MAX) " finished jobs. Search for an older one by its number, or use gnt-job list." }
        }
    };
    Ok(Page::live("Jobs", Tab::JOBS, vec![("title", title("Jobs", html! {})), ("rows", rows)]))
}

pub(super) async fn deferred(visit: &PageRequest) -> Result<Page, Refusal> {
    let mut jobs = visit.data.unsuccessful_jobs().await?;
    jobs.retain(is_deferred);
    // The oldest first, so that a new job does not move the buttons of the others.
    jobs.reverse();
    let head = html! {
        h1 { "Deferred jobs" }
        p .more { "A pre hook has told these jobs to wait, for example for an approval. They hold no locks, and ask it again until their deadline." }
    };
    let rows = DEFERRED.render(visit, &jobs, |job| buttons(visit, job));
    Ok(Page::live("Deferred jobs", Tab::DEFERRED, vec![("title", head), ("rows", rows)]))
}

/// Renders the progress of the jobs that one form has submitted.
pub(super) async fn batch(visit: &PageRequest) -> Result<Page, Refusal> {
    let parse = |id: &String| id.parse().map_err(|_| Refusal::bad(format!("{id:?} is not a valid job ID")));
    let ids = visit.words("jobs").iter().map(parse).collect::<Result<Vec<u64>, _>>()?;
    let jobs = visit.data.jobs_numbered(&ids).await?;
    let count = |wanted| jobs.iter().filter(|job| job.status() == wanted).count();
    let counts = [
        (Severity::Good, count(JobStatus::Success), "succeeded"),
        (Severity::Bad, count(JobStatus::Error), "failed"),
        (Severity::Off, count(JobStatus::Canceled), "canceled"),
        (Severity::Busy, jobs.iter().filter(|job| is_going(job)).count(), "unfinished"),
        (Severity::Off, ids.len().saturating_sub(jobs.len()), "archived or unknown"),
    ];
    let badges = html! { @for (severity, count, word) in counts { @if count > 0 { (badge(severity, &format!("{count} {word}"))) } } };
    let heading = format!("Batch of {}", counted(ids.len(), "job"));
    let rows = LIST.rows(visit, &jobs, |_| true, |job| buttons(visit, job));
    Ok(Page::live(&heading, Tab::JOBS, vec![("title", title(&heading, badges)), ("rows", rows)]))
}
