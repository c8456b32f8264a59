//! A hook run as a call: the directory is scanned once, the call is journaled if any script runs, and results are
//! reported script by script (hook rule R3).

use std::sync::Arc;

use muster_core::hooks::{HookResult, ScriptResult};
use muster_node::{Call, CallError, CallId, CallStream, OnLost, RequestDigest};

use crate::{
    run::{HookRequest, Plan, ScriptUnavailable},
    supervisor::{HookCalls, HookSupervisors},
};

/// The result of looking up a call for a hook run.
pub(crate) enum HookCall {
    /// It is known, or no script would run: then it leaves no trace in the journal, and needs no supervisor.
    Answered(Box<CallStream<ScriptResult, HookResult>>),
    /// Scripts are to be run.
    New(Box<NewRun>),
}

/// A planned hook run that has not started yet.
pub(crate) struct NewRun {
    call: Call,
    plan: Plan,
    request: HookRequest,
}

impl NewRun {
    /// The scripts, in the order in which they run.
    pub(crate) fn scripts(&self) -> Vec<String> {
        self.plan.scripts()
    }

    /// Begins the run.
    ///
    /// # Errors
    /// As [`muster_node::CallRegistry::start_or_join`].
    pub(crate) async fn start(
        self,
        supervisors: &Arc<HookSupervisors>,
        calls: &HookCalls,
    ) -> Result<CallStream<ScriptResult, HookResult>, CallError> {
        calls.start_or_join_work(self.call, supervisors.work(self.plan, self.request)).await
    }
}

/// Looks up a call for a directory: joins its run, gives its first answer, or reads what is to be run.
///
/// # Errors
/// As [`muster_node::CallRegistry::join`].
pub(crate) async fn look_up(
    supervisors: &Arc<HookSupervisors>,
    calls: &HookCalls,
    id: CallId,
    digest: RequestDigest,
    job: u64,
    request: HookRequest,
) -> Result<HookCall, CallError> {
    let call = call_of(supervisors, id, digest, job);
    if let Some(stream) = calls.join(&call).await? {
        return Ok(HookCall::Answered(Box::new(stream)));
    }
    Ok(match supervisors.runner().plan(&request).await.result_or_scripts() {
        Ok(result) => HookCall::Answered(Box::new(CallStream::answered(result))),
        Err(plan) => HookCall::New(Box::new(NewRun { call, plan: *plan, request })),
    })
}

/// Runs a directory under a call id, or joins that run, or gives its first answer.
///
/// # Errors
/// As [`muster_node::CallRegistry::start_or_join`].
pub async fn run_hooks(
    supervisors: &Arc<HookSupervisors>,
    calls: &HookCalls,
    id: CallId,
    digest: RequestDigest,
    job: u64,
    request: HookRequest,
) -> Result<CallStream<ScriptResult, HookResult>, CallError> {
    match look_up(supervisors, calls, id, digest, job, request).await? {
        HookCall::Answered(stream) => Ok(*stream),
        HookCall::New(run) => run.start(supervisors, calls).await,
    }
}

/// Runs one script of a directory, in the same manner.
///
/// # Errors
/// The outer one when the script would not be run, the inner one as for a directory.
pub(crate) async fn run_script(
    supervisors: &Arc<HookSupervisors>,
    calls: &HookCalls,
    id: CallId,
    digest: RequestDigest,
    job: u64,
    request: HookRequest,
    script: &str,
) -> Result<Result<CallStream<ScriptResult, HookResult>, CallError>, ScriptUnavailable> {
    let call = call_of(supervisors, id, digest, job);
    match calls.join(&call).await {
        Ok(None) => {}
        Ok(Some(stream)) => return Ok(Ok(stream)),
        Err(error) => return Ok(Err(error)),
    }
    let plan = supervisors.runner().plan(&request).await.only(request.directory.as_str(), script)?;
    Ok(calls.start_or_join_work(call, supervisors.work(plan, request)).await)
}

fn call_of(supervisors: &HookSupervisors, id: CallId, digest: RequestDigest, job: u64) -> Call {
    let output_dir = Some(supervisors.runner().output_dir(&id));
    Call { id, digest, job, output_dir, on_lost: OnLost::Tell }
}
