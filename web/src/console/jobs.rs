//! The job list.

use maud::html;
use muster_client::words::{
    status,
    text::{shortened, visible_line},
};
use muster_proto::v1::Job;

use super::{
    job::{outcome, script_words, sentence, who},
    list::{Column, List, Order},
    page::{Page, Tab, capitalized, moment},
    request::PageRequest,
};
use crate::answer::Refusal;

/// What is shown of a script's words; the job's page has all of them.
const WORDS_CHARS_MAX: usize = 120;

const COLUMNS: &[Column<Job>] = &[
    Column {
        name: "id",
        title: "Job",
        cell: |job| html! { (job.id) " " a href={ "/console/jobs/" (job.id) } { (capitalized(&job.title)) } },
        order: |job| Order::number(job.id),
    },
    Column { name: "status", title: "Status", cell: outcome, order: |job| Order::text(status(job.status())) },
    Column {
        name: "state",
        title: "Details",
        cell: |job| {
            html! {
                (sentence(job)) @if let Some(words) = script_words(job) { ". “" (shortened(&words, WORDS_CHARS_MAX)) "”" }
            }
        },
        order: |job| Order::text(sentence(job)),
    },
    Column {
        name: "user",
        title: "Submitted by",
        cell: |job| html! { (visible_line(who(job).0)) },
        order: |job| Order::text(&job.user),
    },
    Column {
        name: "time",
        title: "Submitted (UTC)",
        cell: |job| moment(job.submitted_ms),
        order: |job| Order::number(job.submitted_ms),
    },
];

const LIST: List<'static, Job> = List {
    path: "/console/jobs",
    what: "jobs",
    columns: COLUMNS,
    found_by: |job| format!("{} {} {} {} {}", job.id, job.title, status(job.status()), job.user, job.reason),
};

pub(crate) async fn page(visit: &PageRequest) -> Result<Page, Refusal> {
    let jobs = visit.jobs(false).await?;
    let head = html! { div .title { h1 { "Jobs" } } (LIST.search(visit)) };
    Ok(Page::live("Jobs", Tab::Jobs, vec![("search", head), ("rows", LIST.rows(visit, jobs))]))
}

/// The rows of some jobs, the newest first: on the pages of what they work on.
pub(crate) fn rows(jobs: &[&Job]) -> maud::Markup {
    html! {
        table .list {
            thead { tr { @for column in COLUMNS { th scope="col" { (column.title) } } } }
            tbody {
            @for job in jobs {
                tr { @for column in COLUMNS { td data-title=(column.title) { ((column.cell)(job)) } } }
            }
        } }
    }
}
