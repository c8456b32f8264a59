//! The results of the search box. Each kind of object is queried with the user's own credential.

use maud::{Html, html};
use muster_core::search::Search;
use muster_proto::v1::{FindJobsRequest, InstanceInfo};

use super::jobs;
use crate::{
    answer::Refusal,
    console::{
        request::{PageRequest, address},
        ui::{
            Page, Tab, error, is_empty, link, message, name, section, status, table, tags, words::job_title,
        },
    },
};

/// Results of one kind.
const ROWS_MAX: usize = 50;
const JOBS_MAX: usize = 10;

pub(super) async fn page(visit: &PageRequest) -> Result<Page, Refusal> {
    let text = visit.value("find");
    let search = &Search::parse(text).map_err(|why| Refusal::bad(why.to_string()))?;
    if text.is_empty() {
        let content = html! { h1 { "Search" } p .empty { "Enter a name, an address, a tag, words from notes or a job's number." } };
        return Ok(Page::still("Search", Tab::SEARCH, content));
    }
    let found = tokio::join!(
        Box::pin(instances(visit, search)),
        Box::pin(nodes(visit, search)),
        Box::pin(others(visit, search)),
        Box::pin(found_jobs(visit, search)),
    );
    // Without a majority there are no jobs, but the other results are worth having.
    let found = <[_; 4]>::from(found).map(|part| part.unwrap_or_else(|why| error(&why.explain)));
    let content = html! {
        h1 { "Results for “" (text) "”" }
        @if found.iter().all(is_empty) { p .empty { "Nothing matches all of these words." } }
        @for part in found { (part) }
    };
    Ok(Page::still("Search", Tab::SEARCH, content))
}

fn results(heading: &str, total: usize, rows: Html) -> Html {
    let more = html! { @if total > ROWS_MAX { small { "The first " (ROWS_MAX) " of " (total) ". Add a word to narrow the search." } } };
    html! { @if total > 0 { (section(heading, more, rows)) } }
}

async fn instances(visit: &PageRequest, search: &Search) -> Result<Html, Refusal> {
    let found = visit.data.find_instances(visit.value("find")).await?;
    let row = |it: &InstanceInfo| {
        [
            link("instances", &it.name),
            status::instance_badge(it),
            link("nodes", &it.primary),
            name(Vec::from_iter(it.nics.iter().filter_map(|nic| nic.ip.as_deref())).join(", ")),
            tags(&it.tags).unwrap_or_default(),
            message(search.line_in(&it.notes).or(it.notes.lines().next()).unwrap_or_default()),
        ]
    };
    let columns = ["Instance", "Status", "Node", "Addresses", "Tags", "Notes"];
    let rows = table(columns, found.instances.iter().take(ROWS_MAX).map(row));
    Ok(results("Instances", found.total.try_into().unwrap_or(usize::MAX), rows))
}

async fn nodes(visit: &PageRequest, search: &Search) -> Result<Html, Refusal> {
    if !Tab::NODES.is_open_to(visit.roles()) {
        return Ok(html! {});
    }
    let mut found = visit.data.nodes().await?;
    found.retain(|it| {
        search.matches(it.tags.iter().chain([&it.name, &it.primary_ip, &it.secondary_ip, &it.group]))
    });
    found.sort_by_key(|it| !search.equals(&it.name) && !search.equals(&it.primary_ip));
    let rows = found.iter().take(ROWS_MAX);
    let rows = rows
        .map(|it| [link("nodes", &it.name), status::node_badge(it), name(&it.primary_ip), name(&it.group)]);
    Ok(results("Nodes", found.len(), table(["Node", "Status", "Address", "Group"], rows)))
}

/// Searches the kinds of which a cluster has few.
async fn others(visit: &PageRequest, search: &Search) -> Result<Html, Refusal> {
    let data = &visit.data;
    let (networks, projects, oses) =
        tokio::try_join!(data.networks(), data.projects(), data.oses_of_master())?;
    let mut rows = Vec::new();
    let mut add = |kind: &str, own: &str, link: Html, details: &str| {
        if search.matches([own, details]) {
            rows.push([link, name(kind), message(details)]);
        }
    };
    for it in networks {
        let details = Vec::from_iter([it.subnet].into_iter().chain(it.subnet6).chain(it.tags));
        add("network", &it.name, link("networks", &it.name), &details.join(", "));
    }
    for it in projects {
        add("project", &it.name, link("projects", &it.name), &it.description);
    }
    for it in oses.images {
        let link = html! { a .name href=(Tab::IMAGES.path) { (it.name) } };
        add("image", &it.name, link, &it.content.unwrap_or_default().format);
    }
    Ok(results(
        "Networks, projects and images",
        rows.len(),
        table(["Name", "Kind", "Details"], rows.into_iter().take(ROWS_MAX)),
    ))
}

async fn found_jobs(visit: &PageRequest, search: &Search) -> Result<Html, Refusal> {
    let mut found = visit.data.jobs(FindJobsRequest::default()).await?;
    let number = visit.value("find").parse().ok();
    if let Some(id) = number.filter(|id| found.iter().all(|job| job.id != *id)) {
        found.extend(visit.data.jobs_numbered(&[id]).await?);
    }
    found.retain(|job| Some(job.id) == number || search.matches([&job_title(job), &job.reason]));
    found.sort_by_key(|job| Some(job.id) != number);
    let list = address(Tab::JOBS.path, &[("q", visit.value("find"))]);
    let more = html! { @if found.len() > JOBS_MAX { a href=(list) { "More in the job list" } } };
    found.truncate(JOBS_MAX);
    let found = visit.data.with_parameters(found).await;
    Ok(html! { @if !found.is_empty() { (section("Jobs", more, jobs::rows(&found))) } })
}
