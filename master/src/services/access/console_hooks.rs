//! Runs `instance-console-pre.d` before a console, screen or log is opened (hook rules A1-A3).
//!
//! It is not a job, because a console is needed most while the queue is drained or a job holds the instance.

use std::collections::{BTreeMap, BTreeSet};

use futures::future::join_all;
use muster_core::{
    access::Caller,
    hooks::{HookPhase, HookPolicy, NodeAnswer, NodeReport, Objection, Rules, fold_pre},
    model::{Cluster, Instance},
    names::NodeName,
    ops::{CONSOLE_PREFIX, console_env},
    text::{clipped, visible_line},
};
use muster_proto::transport::denied_by_hooks;
use tokio::sync::Semaphore;
use tonic::Status;
use uuid::Uuid;

use crate::{leader::cluster_handle::ClusterHandle, nodes::RunHooks};

/// Requests whose scripts run at once: enough to open all consoles and screens together.
const RUNS_MAX: usize = 160;
static RUNS: Semaphore = Semaphore::const_new(RUNS_MAX);
/// Bounds of a denial, which travels percent-encoded in an HTTP/2 header.
const OUTPUT_CHARS_MAX: usize = 300;
const DENIAL_CHARS_MAX: usize = 1000;
const NO_JOB: u64 = 0;

/// Asks the scripts on the master's node and on the primary. `kind` is `console`, `screen` or `log`.
///
/// # Errors
/// When a script denies, or those on the master's node cannot run.
pub(crate) async fn ask(
    handle: &ClusterHandle,
    cluster: &Cluster,
    instance: &Instance,
    caller: &Caller,
    kind: &'static str,
    reason: &str,
) -> Result<(), Status> {
    let failed = |why: &str| format!("cannot open the {kind} of {}: {why}", instance.name);
    let permit = RUNS.try_acquire().map_err(|_| {
        Status::resource_exhausted(failed("too many requests are waiting for their hooks; try again later"))
    })?;
    let directory = HookPhase::Pre.directory(CONSOLE_PREFIX);
    let run = RunHooks {
        call_id: format!("console-{}/pre/1", Uuid::new_v4().simple()),
        job: NO_JOB,
        phase: HookPhase::Pre,
        prefix: CONSOLE_PREFIX.to_owned(),
        env: console_env(cluster, instance, caller, kind, reason),
        policy: HookPolicy { defer: false, ..cluster.hooks.of(&directory) },
        probe: false,
        global: None,
        files: BTreeMap::new(),
    };
    let rules = Rules::new(&run.policy, &directory);
    let is_guarded =
        cluster.hooks.fails_closed(&directory) || handle.nodes.has_local_scripts(&directory).await;
    let is_online = cluster.nodes.get(&instance.primary).is_some_and(|node| !node.offline);
    let mut nodes = BTreeSet::from([cluster.master.clone()]);
    nodes.extend(is_online.then(|| instance.primary.clone()));
    let running = handle.clone();
    // The scripts outlive a client that hangs up, and so must the permit.
    let reports = tokio::spawn(async move {
        let _permit = permit;
        join_all(nodes.iter().map(|node| run_on(&running, node, &run, is_guarded))).await
    });
    let reports = reports.await.map_err(|error| Status::unavailable(failed(&error.to_string())))?;
    let reports = Vec::from_iter(reports.into_iter().flatten());
    let verdict = fold_pre(&rules, &cluster.master, &reports);
    for warning in &verdict.warnings {
        tracing::warn!(instance = %instance.name, directory, "{}", visible_line(warning));
    }
    if !verdict.objections.is_empty() {
        let why = format!("denied by {directory} on {}", denial_text(&verdict.objections));
        return Err(denied_by_hooks(failed(&why), &verdict.objections));
    }
    verdict.master_unasked.map_or(Ok(()), |why| Err(Status::failed_precondition(failed(&why))))
}

/// Runs the directory on a node. Returns no report if the node is in trouble, but known to have no scripts.
async fn run_on(
    handle: &ClusterHandle,
    node: &NodeName,
    run: &RunHooks,
    is_guarded: bool,
) -> Option<NodeReport> {
    let may_be_down = !is_guarded && node == handle.nodes.local().name();
    let report = handle.nodes.run_hooks(node, &RunHooks { probe: may_be_down, ..run.clone() }, None).await;
    let is_excused = match &report.answer {
        _ if is_guarded || !report.scripts().is_empty() => false,
        NodeAnswer::NotReached { .. } => may_be_down,
        // For example, its disk is full.
        NodeAnswer::Answered(result) => result.failure.is_some() && lacks_directory(handle, node).await,
        NodeAnswer::Lost => false,
    };
    (!is_excused).then_some(report)
}

async fn lacks_directory(handle: &ClusterHandle, node: &NodeName) -> bool {
    let Ok(node) = handle.nodes.node(node) else { return false };
    let directory = HookPhase::Pre.directory(CONSOLE_PREFIX);
    node.list_hooks().await.is_ok_and(|listed| {
        listed.failure.is_none() && listed.directories.iter().all(|it| it.name != directory)
    })
}

/// Names the nodes and scripts that have denied, briefly enough for a status.
pub(super) fn denial_text(objections: &[Objection]) -> String {
    clipped(&Vec::from_iter(objections.iter().map(objection_text)).join("; "), DENIAL_CHARS_MAX)
}

fn objection_text(objection: &Objection) -> String {
    let mut parts = vec![objection.node.to_string()];
    if let Some(script) = &objection.script {
        let output = format!("{} {}", script.stderr.text(), script.stdout.text());
        let output = Vec::from_iter(output.split_whitespace()).join(" ");
        let name = match &script.origin {
            Some(origin) => format!("{} (copy from {origin})", script.name),
            None => script.name.clone(),
        };
        parts.extend([name, script.outcome.text(), clipped(&output, OUTPUT_CHARS_MAX)]);
    }
    parts.extend(objection.reason.clone());
    parts.retain(|part| !part.is_empty());
    visible_line(&parts.join(": "))
}
