//! Runs `problem-open-post.d` and `problem-close-post.d` on the master's node.

use muster_core::hooks::{Env, HookPhase, NodeAnswer};
use muster_proto::v1::ProblemState;

use super::message::Message;
use crate::leader::{
    cluster_handle::ClusterHandle,
    events::event_hooks::{self, Event},
};

/// Fails if the scripts may not have run. A script's own failure is only logged, as for every post hook.
pub(super) async fn send(handle: &ClusterHandle, message: &Message) -> Result<(), String> {
    let Some(problem) = &message.problem else { return Ok(()) };
    let prefix = if problem.state() == ProblemState::Closed { "problem-close" } else { "problem-open" };
    let finding = problem.finding.clone().unwrap_or_default();
    let env = Env::new()
        .set("EVENT_ID", &message.id)
        .set("PROBLEM_ID", &problem.id)
        .set("PROBLEM_CODE", &finding.code)
        .set("PROBLEM_SEVERITY", finding.severity())
        .set("PROBLEM_OBJECT", &finding.object)
        .set("PROBLEM_SUMMARY", &message.subject);
    let event = Event::new(prefix).env(env).file("EVENT_PATH", format!("{}\n", message.json));
    let failure = match event_hooks::run(handle, event).await {
        Some(NodeAnswer::Answered(result)) => return result.failure.map_or(Ok(()), Err),
        Some(NodeAnswer::NotReached { why, .. }) => why.reason,
        Some(NodeAnswer::Lost) | None => "the outcome of the run is unknown".to_owned(),
    };
    if handle.nodes.has_local_scripts(&HookPhase::Post.directory(prefix)).await {
        Err(failure)
    } else {
        Ok(())
    }
}
