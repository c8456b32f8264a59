//! The audit trail, newest first. The master searches and pages it.

use http::{HeaderValue, Response, header::CONTENT_DISPOSITION};
use maud::{Html, html};
use muster_client::{spreadsheet, words::text::rfc3339};
use muster_proto::v1::{AuditEntry, SearchAuditRequest};
use time::{Date, macros::format_description};

use crate::{
    answer::{Body, Refusal, whole},
    console::{
        request::{PageRequest, address},
        ui::{Page, Severity, Tab, badge, link, message, moment, name, table, words},
    },
};

const DOWNLOAD_ROWS_MAX: usize = 20_000;
const DAY_MS: u64 = 24 * 3600 * 1000;

/// Parses a date into the start of that day in UTC.
fn day_ms(visit: &PageRequest, field: &str) -> Result<Option<u64>, Refusal> {
    let Some(text) = visit.text(field) else { return Ok(None) };
    let date = Date::parse(&text, format_description!("[year]-[month]-[day]"))
        .map_err(|_| Refusal::bad(format!("{field} is {text:?}; it must be a date such as 2026-01-31")))?;
    Ok(Some(u64::try_from(date.midnight().assume_utc().unix_timestamp()).unwrap_or(0) * 1000))
}

fn request(visit: &PageRequest) -> Result<SearchAuditRequest, Refusal> {
    Ok(SearchAuditRequest {
        text: visit.text("q"),
        user: visit.text("user"),
        project: visit.text("project"),
        action: visit.text("action"),
        result: visit.text("result"),
        since_ms: day_ms(visit, "since")?,
        until_ms: day_ms(visit, "until")?.map(|start| start + DAY_MS - 1),
        before: visit.number("before")?,
        ..Default::default()
    })
}

/// Returns all entries that match the search as a CSV file.
pub(crate) async fn download(visit: &PageRequest) -> Result<Response<Body>, Refusal> {
    let titles =
        ["Time", "Result", "Credential", "Caller", "From", "Action", "Target", "Project", "Job", "Details"];
    let (mut request, mut rows) = (request(visit)?, vec![Vec::from(titles.map(str::to_owned))]);
    loop {
        let found = visit.data.audit(request.clone()).await?;
        request.before = found.entries.iter().map(|entry| entry.number).min();
        rows.extend(found.entries.into_iter().map(|it| {
            let (caller, job) =
                (it.caller.unwrap_or_default(), it.job.map(|job| job.to_string()).unwrap_or_default());
            vec![
                rfc3339(it.time_ms),
                it.result,
                caller.kind,
                caller.name,
                caller.address,
                it.action,
                it.target,
                it.project,
                job,
                it.detail,
            ]
        }));
        if !found.has_more || request.before.is_none() {
            break;
        }
        if rows.len() > DOWNLOAD_ROWS_MAX {
            return Err(Refusal::bad(format!(
                "more than {DOWNLOAD_ROWS_MAX} entries match; narrow the search, or use gnt-cluster audit --csv"
            )));
        }
    }
    let mut response = whole("text/csv; charset=utf-8", spreadsheet::csv(rows));
    response
        .headers_mut()
        .insert(CONTENT_DISPOSITION, HeaderValue::from_static("attachment; filename=audit.csv"));
    Ok(response)
}

pub(super) async fn page(visit: &PageRequest) -> Result<Page, Refusal> {
    let found = visit.data.audit(request(visit)?).await?;
    let page_before = |number: &str| {
        let filters = visit.values.iter().map(|(name, value)| (name.as_str(), value.as_str()));
        address(
            Tab::AUDIT.path,
            &Vec::from_iter(filters.filter(|(name, _)| *name != "before").chain([("before", number)])),
        )
    };
    let oldest = found.entries.iter().map(|entry| entry.number).min().filter(|_| found.has_more);
    let columns = ["Time (UTC)", "Result", "Caller", "From", "Action", "Target", "Project", "Details"];
    let content = html! {
        h1 { "Audit trail" }
        (search(visit))
        (table(columns, found.entries.iter().map(row)))
        @if found.entries.is_empty() { p .empty { "No entries match this search." } }
        p .pages {
            @if visit.switch("before") { a href=(page_before("")) { "Newest" } }
            @if let Some(oldest) = oldest { a href=(page_before(&oldest.to_string())) rel="next" { "Older" } }
        }
    };
    Ok(Page::still("Audit trail", Tab::AUDIT, content))
}

fn search(visit: &PageRequest) -> Html {
    html! {
        form .search method="get" role="search" {
            input type="search" name="q" value=(visit.value("q")) placeholder="Search all fields" aria-label="Search all fields";
            @for (name, label) in [("user", "User"), ("project", "Project"), ("action", "Action")] {
                input name=(name) value=(visit.value(name)) placeholder=(label) aria-label=(label) size="9" autocapitalize="off";
            }
            select name="result" aria-label="Result" {
                option value="" { "Any result" }
                @for result in ["success", "error", "canceled", "refused"] { option selected[visit.value("result") == result] { (result) } }
            }
            @for (name, label) in [("since", "From"), ("until", "To")] { label { (label) input type="date" name=(name) value=(visit.value(name)); } }
            button { "Search" }
            button formaction="/console/audit.csv" { "Download CSV" }
        }
    }
}

fn row(entry: &AuditEntry) -> [Html; 8] {
    let caller = entry.caller.clone().unwrap_or_default();
    let severity = match entry.result.as_str() {
        "success" => Severity::Good,
        "canceled" => Severity::Off,
        "refused" => Severity::Warning,
        _ => Severity::Bad,
    };
    let note = |label: &str, value: &str| html! { @if !value.is_empty() { " " div .more { (name([label, value].concat())) } } };
    let subject = if caller.kind.is_empty() {
        "not logged in".to_owned()
    } else {
        format!("{} ({})", caller.name, words::credential(&caller.kind))
    };
    [
        moment(entry.time_ms),
        badge(severity, &entry.result),
        html! { (name(subject)) (note("login user ", &caller.login_user)) },
        html! { (name(&caller.address)) (note("via ", &caller.gateway)) },
        name(&entry.action),
        name(&entry.target),
        name(&entry.project),
        html! { @if let Some(job) = entry.job { "job " (link("jobs", &job.to_string())) " " } (message(&entry.detail)) },
    ]
}
