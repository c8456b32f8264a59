//! Asks the guards before a notification target or a silence changes, or files are read from a backup (hook rule A4).

use muster_core::{access::Caller, engine::DirectChange, hooks::NodeAnswer, text::visible_line};
use muster_host::wall_clock_ms;
use muster_proto::transport::denied_by_hooks;
use tokio::sync::Semaphore;
use tonic::Status;
use uuid::Uuid;

use super::{ClientRequest, console_hooks::denial_text};
use crate::nodes::RunHooks;

/// Requests whose scripts run at once.
const RUNS_MAX: usize = 32;
static RUNS: Semaphore = Semaphore::const_new(RUNS_MAX);

/// Runs `global-pre.d` and the directories of the change's effects on the master's node.
///
/// # Errors
/// When a script denies, or there are scripts that cannot be run.
pub(crate) async fn ask(call: &ClientRequest, change: &DirectChange) -> Result<(), Status> {
    ask_as(call, &Caller { role: call.who.rights.cluster, ..call.who.caller.clone() }, change).await
}

/// Does the same for a caller with the role that allows the request.
pub(crate) async fn ask_as(
    call: &ClientRequest,
    caller: &Caller,
    change: &DirectChange,
) -> Result<(), Status> {
    let handle = call.term.handle.clone();
    let cluster = handle.cluster()?;
    let action = change.effects.last().map_or("make the change", |effect| &effect.text);
    let failed = |why: &str| format!("cannot {action}: {why}");
    let permit = RUNS.try_acquire().map_err(|_| {
        Status::resource_exhausted(failed("too many requests are waiting for their hooks; try again later"))
    })?;
    let hooks = change.call(&cluster, caller, wall_clock_ms());
    let mut run = RunHooks::of(format!("change-{}/pre/1", Uuid::new_v4().simple()), hooks);
    let mut has_guards = false;
    for (directory, _) in Vec::from_iter(run.global.iter().flat_map(|global| global.directories())) {
        has_guards |= handle.nodes.has_local_scripts(&directory).await;
    }
    // Alarms are silenced while things are broken, so a site without guards does not wait for a dead daemon.
    run.probe = !has_guards;
    // The scripts outlive a client that hangs up, and so must the permit.
    let report = tokio::spawn(async move {
        let _permit = permit;
        handle.nodes.run_hooks(handle.nodes.local().name(), &run, None).await
    });
    let mut report = report.await.map_err(|error| Status::unavailable(failed(&error.to_string())))?;
    if let NodeAnswer::Answered(result) = &mut report.answer
        && !has_guards
        && result.scripts.is_empty()
    {
        // For example, its disk is full.
        result.failure = None;
    }
    let verdict = change.verdict(&cluster, &report);
    for warning in &verdict.warnings {
        tracing::warn!(op_id = change.op_id, "{}", visible_line(warning));
    }
    if verdict.objections.is_empty() {
        return Ok(());
    }
    let why = format!("denied by hooks on {}", denial_text(&verdict.objections));
    Err(denied_by_hooks(failed(&why), &verdict.objections))
}
