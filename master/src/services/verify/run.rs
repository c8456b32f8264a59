//! One verification: collects the state of the nodes and runs every check on it.

use std::collections::BTreeSet;

use muster_core::{model::InstancesByNode, verify::VerifyCode};
use muster_host::wall_clock_ms;
use muster_proto::{convert::host::task_states, v1};
use tonic::Status;

use super::{
    backlog::backlog_findings,
    backups::backup_findings,
    busy::Busy,
    capacity::capacity_findings,
    cluster::{advice, cluster_findings},
    exports::ExportReports,
    findings::Findings,
    guest_advice::guest_advice,
    hook_sets::hook_set_findings,
    hooks::hooks_findings,
    host_failures::host_failure_findings,
    instances::instance_findings,
    nodes::node_findings,
    pools::PoolReports,
    recovery::{restart_advice, watcher_findings},
    tasks::task_findings,
};
use crate::{
    leader::{hookset, state::LeaderState},
    services::{
        images::image_findings,
        query::{RunningGuests, node_hooks},
    },
};

/// Checks everything; asks all nodes, one wait in all.
///
/// # Errors
/// When there is no cluster here, or it is destroyed meanwhile.
pub(crate) async fn verify(term: &LeaderState) -> Result<v1::VerifyResponse, Status> {
    crate::leader::comparison::confirm_now(&term.handle).await?;
    let before = term.handle.cluster()?;
    let busy = Busy::begin(&term.handle.view);
    let online: Vec<_> = before.nodes.values().filter(|node| !node.offline).collect();
    let names: Vec<_> = online.iter().map(|node| node.name.clone()).collect();
    // Those that are silent are waited for here, and not again.
    let live = term.handle.nodes.refresh_live(&names).await;
    term.forget_old_keys().await;
    let reached: BTreeSet<_> =
        live.into_iter().filter(|(_, answer)| answer.is_ok()).map(|(name, _)| name).collect();
    let asked = online.iter().filter(|node| reached.contains(&node.name));
    let hooks = futures::future::join_all(asked.map(|node| node_hooks(&term.handle, node))).await;
    let sets = hookset::compare(&term.hook_sets, &before, Some(&reached)).await;
    let images = image_findings(&term.handle, &reached).await;
    let exports = ExportReports::collect(&term.handle, &before, &reached).await;
    let pools = PoolReports::collect(term, &before, &reached).await;
    let cluster = term.handle.cluster()?;
    let mut finished = Vec::new();
    for id in busy.finished_since(&term.handle.view) {
        finished.extend(term.handle.finished_job(id).await?);
    }
    let busy = busy.end(&term.handle.view, finished, &before, &cluster);
    let mut findings = Findings::default();
    cluster_findings(term, &cluster, &mut findings);
    task_findings(&cluster.master, "master", &task_states(), &mut findings);
    watcher_findings(&cluster, term.watcher.paused_for(), &mut findings);
    host_failure_findings(term, &cluster, &mut findings);
    backup_findings(term, &cluster, &mut findings);
    hook_set_findings(&cluster, &sets, &mut findings);
    backlog_findings(&term.handle.view.backlog(), wall_clock_ms(), &mut findings);
    for node in cluster.nodes.values().filter(|node| node.offline && node.mode().is_none()) {
        let text = "is marked offline: it is not checked, and its hooks are not run".to_owned();
        findings.warning("node", &node.name, VerifyCode::NodeOffline, text);
    }
    capacity_findings(&cluster, &term.hosts(), &mut findings);
    let online = cluster.nodes.values().filter(|node| names.contains(&node.name) && !node.offline);
    let index = InstancesByNode::new(&cluster);
    for node in online {
        node_findings(term, &cluster, node, index.on(&node.name), &busy, &mut findings);
    }
    exports.findings(&term.handle, &cluster, &busy, &mut findings);
    pools.findings(&cluster, &busy, &mut findings);
    for hooks in &hooks {
        hooks_findings(hooks, &mut findings);
    }
    let running = RunningGuests::new(&term.handle, &cluster);
    instance_findings(term, &cluster, &running, &busy, &mut findings);
    findings.0.extend(images);
    findings.0.sort_by_key(|finding| !finding.error);
    let of_cluster = advice(term, &cluster).into_iter().chain(restart_advice(&cluster));
    Ok(v1::VerifyResponse {
        findings: findings.0,
        advice: of_cluster.chain(guest_advice(&cluster, &running)).collect(),
        nodes_checked: u32::try_from(names.len()).unwrap_or(u32::MAX),
        instances_checked: u32::try_from(cluster.instances.len()).unwrap_or(u32::MAX),
    })
}
