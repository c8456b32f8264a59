//! Runs `backup-drill.d` on the node of a drill. Unlike for pre hooks, a node that does not answer is a failure.

use muster_core::{
    calls::Output,
    engine::{DirectoryRun, Input},
    hooks::{DRILL_DIRECTORY, DRILL_PREFIX, Env, NodeAnswer, Objection, ScriptOutcome},
    names::NodeName,
    text::visible_line,
};
use muster_host::wall_clock_ms;

use crate::{leader::cluster_handle::ClusterHandle, nodes::RunHooks};

/// Carries out [`muster_core::calls::OffsiteCall::RunDrillScripts`].
pub(crate) async fn run_drill_scripts(
    handle: &ClusterHandle,
    job: u64,
    node: NodeName,
    env: Env,
) -> Result<Output, String> {
    let run = handle.view.job(job).and_then(|it| RunHooks::as_step(&it.job, "drill", DRILL_PREFIX));
    let (mut run, started_ms) = (run.ok_or("its job has ended")?, wall_clock_ms());
    run.env = run.env.with(env);
    let report = handle.nodes.run_hooks(&node, &run, None).await;
    let ran = DirectoryRun::new(DRILL_DIRECTORY, started_ms, run.policy, vec![report.clone()]);
    handle.answer(Input::DirectoryRan(job, Box::new(ran))).await;
    let NodeAnswer::Answered(result) = report.answer else {
        return Err("the node has not reported the result of the scripts".to_owned());
    };
    match result.scripts.into_iter().find(|script| script.outcome != ScriptOutcome::Passed) {
        Some(script) => Err(visible_line(&Objection { node, script: Some(script), reason: None }.line())),
        None => result.failure.map_or(Ok(Output::default()), Err),
    }
}
