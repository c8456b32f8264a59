//! The overview page: the health of the cluster, with problems and their remedies first.

use std::collections::BTreeMap;

use maud::{Html, html};
use muster_client::{Master, ask, words::text::counted};
use muster_host::wall_clock_ms;
use muster_proto::v1::{
    ClusterCapacity, ClusterStatus, ErrorKind, Job, JobStatus, ListPendingRequest, NodeInfo, PendingNode,
};

use super::{attention, jobs, map, problems, projects};
use crate::{
    answer::Refusal,
    console::{
        request::{PageRequest, address},
        ui::{Page, Severity, Tab, badge, section, status, title, usage},
    },
};

/// Failed jobs are shown for a day.
const RECENT_MS: u64 = 24 * 3600 * 1000;
const FAILED_MAX: usize = 5;
const ACTIVE_MAX: usize = 20;
const INSTANCES_MAX: usize = 20;
const PROJECTS_MAX: usize = 10;

pub(super) async fn page(visit: &PageRequest) -> Result<Page, Refusal> {
    let data = &visit.data;
    let instances =
        async { if map::is_detailed(&data.cluster) { data.instances().await.map(Some) } else { Ok(None) } };
    let (status, instances, nodes, jobs) =
        tokio::try_join!(data.status(), instances, data.nodes(), data.unsuccessful_jobs())?;
    let pending = if visit.may_change() { pending(visit).await? } else { Vec::new() };
    let present = problems::with_consequences(&status).into_iter().filter(|it| !it.is_clearing());
    let findings = Vec::from_iter(present.map(|it| it.finding));
    let (active, failed) = active_and_failed(&jobs);
    let parts = vec![
        ("state", title(&data.cluster.name, problems::health(&status))),
        ("counts", counts(&status, &nodes, active.len())),
        ("findings", attention::render(visit, &status)),
        ("pending", waiting(&pending)),
        ("map", map::render(&nodes, instances.as_deref(), &findings)),
        ("jobs", some_jobs("Jobs running or waiting", &active, ACTIVE_MAX)),
        ("failed", some_jobs("Failed in the last 24 hours", &failed, FAILED_MAX)),
    ];
    Ok(Page::live(&data.cluster.name, Tab::OVERVIEW, parts))
}

/// Renders the overview of a user who has roles only in projects.
pub(super) async fn of_projects(visit: &PageRequest) -> Result<Page, Refusal> {
    if visit.roles().projects.is_empty() {
        let content = html! {
            h1 { "No access yet" }
            p { "You are logged in, but have no role. Ask an admin for a grant, then reload this page." }
        };
        return Ok(Page::still("No access yet", Tab::OVERVIEW, content));
    }
    let data = &visit.data;
    let (all, status, jobs, instances) =
        tokio::try_join!(data.projects(), data.status(), data.unsuccessful_jobs(), data.instances())?;
    let more = html! { @if instances.len() > INSTANCES_MAX { a href=(Tab::INSTANCES.path) { "Show all " (instances.len()) } } };
    let instances =
        section("Instances", more, status::instance_table(&instances[..instances.len().min(INSTANCES_MAX)]));
    let (active, failed) = active_and_failed(&jobs);
    let summaries = html! {
        @for project in all.iter().take(PROJECTS_MAX) { (projects::summary(visit, project)) }
        @if all.len() > PROJECTS_MAX { p { a href=(Tab::PROJECTS.path) { "Show all " (all.len()) " projects" } } }
    };
    let parts = vec![
        ("state", title(&data.cluster.name, problems::health(&status))),
        ("findings", attention::render(visit, &status)),
        ("projects", summaries),
        ("instances", instances),
        ("jobs", some_jobs("Jobs running or waiting", &active, ACTIVE_MAX)),
        ("failed", some_jobs("Failed in the last 24 hours", &failed, FAILED_MAX)),
    ];
    Ok(Page::live(&data.cluster.name, Tab::OVERVIEW, parts))
}

fn active_and_failed(jobs: &[Job]) -> (Vec<&Job>, Vec<&Job>) {
    let since = wall_clock_ms().saturating_sub(RECENT_MS);
    let failed = jobs.iter().filter(|job| job.status() == JobStatus::Error && job.ended_ms > Some(since));
    // A refused request has changed nothing, and its sender has been told.
    let failed =
        failed.filter(|job| job.error.as_ref().is_none_or(|error| error.kind() != ErrorKind::Refused));
    (jobs.iter().filter(|job| job.ended_ms.is_none()).collect(), failed.collect())
}

fn some_jobs(heading: &str, all: &[&Job], rows_max: usize) -> Html {
    let more = html! { @if all.len() > rows_max { a href=(Tab::JOBS.path) { (all.len() - rows_max) " more in the job list" } } };
    html! { @if !all.is_empty() { (section(heading, more, jobs::rows(all.iter().copied().take(rows_max)))) } }
}

async fn pending(visit: &PageRequest) -> Result<Vec<PendingNode>, Refusal> {
    let list = |master: Master| async move { master.tokens().list_pending(ListPendingRequest {}).await };
    Ok(ask(&visit.data.master, list).await?.nodes)
}

fn counts(status: &ClusterStatus, nodes: &[NodeInfo], jobs: usize) -> Html {
    let count = |prefix| -> u32 {
        status.instances.iter().filter(|(status, _)| status.starts_with(prefix)).map(|(_, count)| count).sum()
    };
    let (wrong, paused) = (count("ERROR_"), count("paused"));
    html! {
        div .tiles {
            (nodes_tile(status.capacity.as_ref(), nodes))
            a .bad[wrong > 0] .warning[wrong == 0 && paused > 0] href="/console/instances" {
                b { (count("running")) } " of " (counted(count(""), "instance")) " running"
                @if wrong > 0 { ", " (wrong) " in error" }
                @if paused > 0 { ", " (paused) " paused" }
            }
            a href="/console/jobs" { b { (jobs) } @if jobs == 1 { " job" } @else { " jobs" } " running or waiting" }
            @if let Some(it) = &status.capacity {
                div { b { (it.vcpus) } @if it.vcpus == 1 { " vCPU" } @else { " vCPUs" } small { "on " (counted(it.cpus, "host CPU")) } }
                div { "Host memory" (usage(it.memory_total_mib.saturating_sub(it.memory_free_mib), it.memory_total_mib)) }
                div { "Host disks" (usage(it.disk_total_mib.saturating_sub(it.disk_free_mib), it.disk_total_mib)) }
            }
        }
    }
}

fn nodes_tile(capacity: Option<&ClusterCapacity>, nodes: &[NodeInfo]) -> Html {
    let mut others: BTreeMap<&str, (Severity, usize)> = BTreeMap::new();
    for (severity, words) in nodes.iter().map(status::of_node).filter(|it| it.0 != Severity::Good) {
        others.entry(words).or_insert((severity, 0)).1 += 1;
    }
    let severity = if others.values().any(|it| it.0 == Severity::Bad) {
        Severity::Bad
    } else if others.is_empty() {
        Severity::Good
    } else {
        Severity::Warning
    };
    html! {
        a .(severity.class()) href="/console/nodes" {
            @match capacity {
                Some(it) => { b { (it.nodes_up) } " of " (counted(it.nodes, "node")) " up" }
                None => (counted(nodes.len(), "node")),
            }
            @for (words, (_, count)) in others { small { (count) " " (words) } }
        }
    }
}

fn waiting(pending: &[PendingNode]) -> Html {
    html! {
        @if !pending.is_empty() {
            h2 { "Join requests" }
            ul .findings {
                @for host in pending {
                    li {
                        (badge(Severity::Busy, "new"))
                        p { b { (host.name) } " from " (host.source_ip) ", key " code { (host.key) } }
                        a .button href=(address("/console/new-node", &[("name", &host.name)])) { "Add node" }
                    }
                }
            }
        }
    }
}
