//! The overview page: the health of the cluster, with problems and their remedies first.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use maud::{Markup, html};
use muster_client::{
    Master, ask, fields,
    words::text::{counted, visible},
};
use muster_host::wall_clock_ms;
use muster_proto::{
    transport::Role,
    v1::{
        ClusterInfo, InstanceInfo, Job, JobStatus, ListPendingRequest, NodeInfo, PendingNode, VerifyFinding,
        VerifyRequest, VerifyResponse,
    },
};
use tokio::{
    sync::{Semaphore, watch},
    time::timeout,
};

use super::{
    instances, jobs, nodes,
    page::{Page, Severity, Tab, badge, link, usage},
    request::{PageRequest, address},
};
use crate::answer::Refusal;

/// A check of the whole cluster asks every node: for all who look, it is done no more often than this.
const CHECK_PERIOD: Duration = Duration::from_secs(30);

/// Jobs that failed are shown for a day, the last ones of them.
const RECENT_MS: u64 = 24 * 3600 * 1000;
const FAILED_MAX: usize = 5;
/// Jobs that are not over; the list of jobs has the others.
const GOING_MAX: usize = 20;

/// A page is not kept waiting longer for a node that does not answer.
const CHECK_PATIENCE: Duration = Duration::from_secs(2);

type Found = Option<(Instant, VerifyResponse)>;

/// The cached result of the last cluster verification.
pub(crate) struct Health {
    last: Arc<watch::Sender<Found>>,
    turn: Arc<Semaphore>,
}

impl Default for Health {
    fn default() -> Self {
        Self { last: Arc::new(watch::Sender::new(None)), turn: Arc::new(Semaphore::new(1)) }
    }
}

impl Health {
    /// What was found last, after a new check if that takes no longer than somebody waits; `None` before the first one has ended.
    async fn check(&self, master: &Master) -> Option<VerifyResponse> {
        let is_new = |found: &Found| found.as_ref().is_some_and(|(when, _)| when.elapsed() < CHECK_PERIOD);
        let mut last = self.last.subscribe();
        if !is_new(&last.borrow())
            && let Ok(turn) = self.turn.clone().try_acquire_owned()
        {
            let (last, master) = (self.last.clone(), master.clone());
            tokio::spawn(async move {
                let verify = |master: Master| async move { master.queries().verify(VerifyRequest {}).await };
                if let Ok(found) = ask(&master, verify).await {
                    last.send_replace(Some((Instant::now(), found)));
                }
                drop(turn);
            });
        }
        // Out of time, the last one is better than none.
        drop(timeout(CHECK_PATIENCE, last.wait_for(is_new)).await);
        let found = last.borrow();
        found.as_ref().map(|(_, found)| found.clone())
    }
}

pub(crate) async fn page(visit: &PageRequest, health: &Health) -> Result<Page, Refusal> {
    let (cluster, nodes, instances, jobs) =
        tokio::try_join!(visit.cluster(), visit.nodes(&[]), visit.instances(&[]), visit.jobs(false))?;
    let found = health.check(&visit.master).await;
    let pending = if visit.role >= Role::Operator { pending(visit).await? } else { Vec::new() };
    let going: Vec<_> = jobs.iter().filter(|job| job.ended_ms.is_none()).collect();
    let since = wall_clock_ms().saturating_sub(RECENT_MS);
    let is_recent =
        |job: &&Job| job.status() == JobStatus::Error && job.ended_ms.is_some_and(|end| end > since);
    let failed: Vec<_> = jobs.iter().filter(is_recent).take(FAILED_MAX).collect();
    let parts = vec![
        ("state", head(&cluster, found.as_ref())),
        ("counts", counts(&nodes, &instances, going.len())),
        ("findings", findings(&found.unwrap_or_default())),
        ("pending", waiting(&pending)),
        (
            "jobs",
            html! { @if !going.is_empty() { h2 { "Jobs running or waiting" } (jobs::rows(&going[..going.len().min(GOING_MAX)]))
            @if going.len() > GOING_MAX { p { a href="/console/jobs" { "All jobs" } } } } },
        ),
        (
            "failed",
            html! { @if !failed.is_empty() { h2 { "Failed in the last 24 hours" } (jobs::rows(&failed)) } },
        ),
    ];
    Ok(Page::live(cluster.name, Tab::Overview, parts))
}

async fn pending(visit: &PageRequest) -> Result<Vec<PendingNode>, Refusal> {
    let list = |master: Master| async move { master.tokens().list_pending(ListPendingRequest {}).await };
    Ok(ask(&visit.master, list).await?.nodes)
}

fn head(cluster: &ClusterInfo, found: Option<&VerifyResponse>) -> Markup {
    let Some(found) = found else {
        return html! { div .title { h1 { (cluster.name) } (badge(Severity::Busy, "checking")) } };
    };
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
    html! {
        div .title { h1 { (cluster.name) } (badge(mood, &text)) }
    }
}

fn counts(all_nodes: &[NodeInfo], all_instances: &[InstanceInfo], jobs: usize) -> Markup {
    let up = all_nodes.iter().filter(|node| matches!(nodes::words(node).0, Severity::Good)).count();
    let running = all_instances.iter().filter(|instance| instance.status == "running").count();
    let wrong = all_instances.iter().filter(|instance| instances::words(instance).0 == Severity::Bad).count();
    let paused = all_instances.iter().filter(|instance| fields::io_error(instance).is_some()).count();
    let restarting = all_instances.iter().filter(|instance| fields::restart_attempts(instance) > 0).count();
    let sum = |of: fn(&muster_proto::v1::NodeState) -> u64| -> u64 {
        all_nodes.iter().filter_map(|node| node.state.as_ref()).map(of).sum()
    };
    let (memory, disk) = (sum(|state| state.memory_total_mib), sum(|state| state.disk_total_mib));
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
            div { "Memory" (usage(memory.saturating_sub(sum(|state| state.memory_free_mib)), memory)) }
            div { "Disk" (usage(disk.saturating_sub(sum(|state| state.disk_free_mib)), disk)) }
        }
    }
}

fn findings(found: &VerifyResponse) -> Markup {
    html! {
        @if !found.findings.is_empty() || !found.advice.is_empty() {
            h2 { "Needs attention" }
            ul .findings {
                @for finding in &found.findings { (one(finding)) }
                @for advice in &found.advice { li { (badge(Severity::Off, "advice")) p { (visible(advice)) } } }
            }
        }
    }
}

/// The master sends errors first, and says of each what to do.
fn one(finding: &VerifyFinding) -> Markup {
    let (mood, word) = if finding.error { (Severity::Bad, "error") } else { (Severity::Warning, "warning") };
    html! {
        li {
            (badge(mood, word))
            p {
                @match finding.object_type.as_str() {
                    "node" => (link("nodes", &finding.object)),
                    "instance" => (link("instances", &finding.object)),
                    _ => (finding.object),
                }
                ": " (visible(&finding.text))
            }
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
