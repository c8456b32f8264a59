//! Hook directories that the node daemon runs on its own initiative. No caller waits for their results, so they are
//! logged.

use std::sync::Arc;

use muster_core::hooks::{Class, HookResult};
use muster_node::{Agent, CallId, CallItem, RequestDigest, call_status};
use muster_proto::v1;
use tonic::Status;
use uuid::Uuid;

use super::complete;
use crate::{HookCalls, HookRequest, HookSupervisors, run_hooks};

/// Such a run belongs to no job, so that no greeting ends it.
const NO_JOB: u64 = 0;

/// Runs a directory to its end.
pub(crate) async fn run_own(
    agent: &Agent,
    supervisors: &Arc<HookSupervisors>,
    calls: &HookCalls,
    run: v1::RunHooksRequest,
) {
    let prefix = run.prefix.clone();
    match try_run(agent, supervisors, calls, run).await {
        Ok(Some(failure)) => tracing::warn!(prefix, failure, "hooks were not run"),
        Ok(None) => {}
        Err(status) => tracing::warn!(prefix, failure = status.message(), "hooks were not run"),
    }
}

async fn try_run(
    agent: &Agent,
    supervisors: &Arc<HookSupervisors>,
    calls: &HookCalls,
    run: v1::RunHooksRequest,
) -> Result<Option<String>, Status> {
    let mut request = HookRequest::try_from(run)?;
    request.env = complete(agent, request.env);
    let (directory, policy) = (request.directory.as_str().to_owned(), request.policy.clone());
    let id = CallId::parse(&format!("own/{}", Uuid::new_v4())).expect("a word and a uuid are a call id");
    let digest = RequestDigest::of(id.as_str().as_bytes());
    let stream = run_hooks(supervisors, calls, id, digest, NO_JOB, request).await;
    let CallItem::Answer(HookResult { scripts, failure, .. }) =
        stream.map_err(|error| call_status(&error))?.end().await
    else {
        return Ok(Some("the run was lost".to_owned()));
    };
    for script in &scripts {
        let line = script.line(agent.node_name());
        match policy.class(&script.outcome) {
            Class::Success => tracing::info!(directory, "{line}"),
            Class::Warning | Class::Deferred | Class::Error => {
                let said = script.stderr.visible();
                tracing::warn!(directory, said = said.trim_end(), "{line}");
            }
        }
    }
    Ok(failure)
}
