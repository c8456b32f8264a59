//! The overview page: the health of the cluster, with problems and their remedies first.

use maud::{Markup, html};
use muster_client::{Master, ask, fields, words::text::counted};
use muster_host::wall_clock_ms;
use muster_proto::v1::{
    InstanceInfo, Job, JobStatus, ListPendingRequest, NodeInfo, PendingNode, VerifyResponse,
};

use super::{jobs, map, problems, projects};
use crate::{
    answer::Refusal,
    console::{
        request::{PageRequest, address},
        ui::{Page, Severity, Tab, badge, loaded, section, status, title, usage},
    },
};

/// Failed jobs are shown for a day.
const RECENT_MS: u64 = 24 * 3600 * 1000;
const FAILED_MAX: usize = 5;
const ACTIVE_MAX: usize = 20;
const PROJECTS_MAX: usize = 10;
const TROUBLED_MAX: usize = 20;

pub(super) async fn page(visit: &PageRequest) -> Result<Page, Refusal> {
    let data = &visit.data;
    let (instances, nodes, jobs) =
        tokio::try_join!(data.instances(), data.nodes(), data.unsuccessful_jobs())?;
    let pending = if visit.may_change() { pending(visit).await? } else { Vec::new() };
    // Last, because a refresh would compete with the other queries.
    let cached = data.findings().await;
    let found = cached.as_ref().and_then(|result| result.as_deref().ok());
    let (active, failed) = active_and_failed(&jobs);
    let parts = vec![
        ("state", title(&data.cluster.name, found.map(health).unwrap_or_default())),
        ("counts", counts(&nodes, &instances, active.len())),
        (
            "findings",
            loaded(&cached, problems::CHECKING, |found| problems::summary(visit, found, &instances)),
        ),
        ("pending", waiting(&pending)),
        ("map", map::render(&nodes, &instances, found.map_or(&[], |found| &found.findings))),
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
    let (all, instances, jobs) =
        tokio::try_join!(data.projects(), data.instances(), data.unsuccessful_jobs())?;
    let (active, failed) = active_and_failed(&jobs);
    let troubled = instances
        .into_iter()
        .filter(|it| matches!(status::of_instance(it).0, Severity::Bad | Severity::Warning));
    let troubled = Vec::from_iter(troubled.take(TROUBLED_MAX));
    let summaries = html! {
        @for project in all.iter().take(PROJECTS_MAX) { (projects::summary(visit, project)) }
        @if all.len() > PROJECTS_MAX { p { a href=(Tab::PROJECTS.path) { "Show all " (all.len()) " projects" } } }
    };
    let findings = html! {
        @if !troubled.is_empty() {
            @let all = html! { a href="/console/instances?status=problem" { "Show in the instance list" } };
            (section("Needs attention", all, status::instance_table(&troubled)))
        }
    };
    let parts = vec![
        ("state", title(&data.cluster.name, html! {})),
        ("projects", summaries),
        ("findings", findings),
        ("jobs", some_jobs("Jobs running or waiting", &active, ACTIVE_MAX)),
        ("failed", some_jobs("Failed in the last 24 hours", &failed, FAILED_MAX)),
    ];
    Ok(Page::live(&data.cluster.name, Tab::OVERVIEW, parts))
}

fn active_and_failed(jobs: &[Job]) -> (Vec<&Job>, Vec<&Job>) {
    let since = wall_clock_ms().saturating_sub(RECENT_MS);
    let failed = jobs.iter().filter(|job| job.status() == JobStatus::Error && job.ended_ms > Some(since));
    (jobs.iter().filter(|job| job.ended_ms.is_none()).collect(), failed.collect())
}

fn some_jobs(heading: &str, all: &[&Job], rows_max: usize) -> Markup {
    let more = html! { @if all.len() > rows_max { a href=(Tab::JOBS.path) { (all.len() - rows_max) " more in the job list" } } };
    html! { @if !all.is_empty() { (section(heading, more, jobs::rows(all.iter().copied().take(rows_max)))) } }
}

async fn pending(visit: &PageRequest) -> Result<Vec<PendingNode>, Refusal> {
    let list = |master: Master| async move { master.tokens().list_pending(ListPendingRequest {}).await };
    Ok(ask(&visit.data.master, list).await?.nodes)
}

fn health(found: &VerifyResponse) -> Markup {
    let errors = found.findings.iter().filter(|finding| finding.error).count();
    let warnings = found.findings.len() - errors;
    let (mood, text) = match (errors, warnings) {
        (0, 0) => (Severity::Good, "no problems found".to_owned()),
        (0, warnings) => (Severity::Warning, counted(warnings, "warning")),
        (errors, 0) => (Severity::Bad, counted(errors, "error")),
        (errors, warnings) => {
            (Severity::Bad, format!("{}, {}", counted(errors, "error"), counted(warnings, "warning")))
        }
    };
    badge(mood, &text)
}

fn counts(all_nodes: &[NodeInfo], all_instances: &[InstanceInfo], jobs: usize) -> Markup {
    let up = all_nodes.iter().filter(|node| matches!(status::of_node(node).0, Severity::Good)).count();
    let running = all_instances.iter().filter(|instance| instance.status == "running").count();
    let wrong =
        all_instances.iter().filter(|instance| status::of_instance(instance).0 == Severity::Bad).count();
    let paused = all_instances.iter().filter(|instance| fields::io_error(instance).is_some()).count();
    let restarting = all_instances.iter().filter(|instance| fields::restart_attempts(instance) > 0).count();
    let sum = |of: fn(&muster_proto::v1::NodeState) -> u64| -> u64 {
        all_nodes.iter().filter_map(|node| node.state.as_ref()).map(of).sum()
    };
    let memory = sum(|state| state.memory_total_mib);
    let spaces = || all_nodes.iter().filter_map(fields::disk_space);
    let disk: u64 = spaces().map(|space| space.total_mib).sum();
    let disk_free: u64 = spaces().map(|space| space.free_mib).sum();
    html! {
        div .tiles {
            a href="/console/nodes" { b { (up) } " of " (counted(all_nodes.len(), "node")) " up" }
            a href="/console/instances" {
                b { (running) } " of " (counted(all_instances.len(), "instance")) " running"
                @if wrong > 0 { ", " (wrong) " in error" }
                @if paused > 0 { ", " (paused) " paused by a disk problem" }
                @if restarting > 0 { ", " (restarting) " with recent restart attempts" }
            }
            a href="/console/jobs" { b { (jobs) } @if jobs == 1 { " job" } @else { " jobs" } " running or waiting" }
            div { "Host memory" (usage(memory.saturating_sub(sum(|state| state.memory_free_mib)), memory)) }
            div { "Host disks" (usage(disk.saturating_sub(disk_free), disk)) }
        }
    }
}

fn waiting(pending: &[PendingNode]) -> Markup {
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
