//! Sends the post run of a job's effects to its node (hook rules O2 and O3).

use std::time::{Duration, Instant};

use muster_core::{
    engine::{CallId, Input},
    hooks::{DELAY_VARIABLE, HookResult, NodeAnswer, NodeReport, ScriptOutcome, ScriptResult},
    names::NodeName,
};

use crate::{
    leader::{cluster_handle::ClusterHandle, events::event_hooks},
    nodes::RunHooks,
};

/// All later runs wait while the node of a former master is asked for the result of the one that it has begun.
const FORMER_MASTER_PATIENCE: Duration = Duration::from_secs(20);
const PAUSE: Duration = Duration::from_secs(1);

pub(super) async fn run(handle: ClusterHandle, id: CallId, node: NodeName, run: RunHooks) {
    let report = {
        let _turn = handle.nodes.post_turn().lock().await;
        deliver(&handle, node, &run).await
    };
    if let Some(report) = report.as_ref().filter(|_| run.env.get(DELAY_VARIABLE).is_some()) {
        let what = format!("post hooks of the effects of job {}", id.job);
        event_hooks::log_report(&what, report, |outcome| run.policy.class(outcome));
    }
    handle.answer(Input::EffectHooksAnswered(id, report)).await;
}

/// Returns `None` if the call was not sent.
async fn deliver(handle: &ClusterHandle, node: NodeName, run: &RunHooks) -> Option<NodeReport> {
    let local = handle.nodes.local();
    let is_local = node == *local.name();
    if is_local {
        local.hello(true).await.ok()?;
    }
    let began = Instant::now();
    let mut report = handle.nodes.run_hooks(&node, run, None).await;
    while !is_local
        && matches!(report.answer, NodeAnswer::NotReached { .. })
        && began.elapsed() < FORMER_MASTER_PATIENCE
    {
        tokio::time::sleep(PAUSE).await;
        report = handle.nodes.run_hooks(&node, run, None).await;
    }
    let failure = match &report.answer {
        NodeAnswer::Answered(HookResult { failure: None, .. }) => return Some(report),
        NodeAnswer::NotReached { .. } if is_local => return Some(report),
        NodeAnswer::Answered(HookResult { failure: Some(failure), .. }) => failure.clone(),
        NodeAnswer::NotReached { .. } => {
            format!("it was sent to the former master {node}, and the result is unknown")
        }
        NodeAnswer::Lost => format!("{node} has lost track of it, and the result is unknown"),
    };
    // Each script that has no result must be repeated or dismissed.
    let listed = local.list_hooks().await.ok()?;
    let mut scripts = report.scripts().to_vec();
    let mut is_readable = listed.failure.is_none();
    for (directory, _) in run.global.iter().flat_map(|global| global.directories()) {
        let Some(found) = listed.directories.iter().find(|it| it.name == directory) else { continue };
        is_readable &= found.failure.is_none();
        for name in found.scripts.iter().map(|script| format!("{directory}/{}", script.name)) {
            if scripts.iter().all(|script| script.name != name) {
                scripts.push(ScriptResult::without_output(name, ScriptOutcome::Lost));
            }
        }
    }
    let is_missed = !is_readable || scripts.iter().any(|script| script.outcome == ScriptOutcome::Lost);
    let result = HookResult { scripts, failure: is_missed.then_some(failure), ..HookResult::default() };
    Some(NodeReport { answer: NodeAnswer::Answered(result), ..report })
}
