//! `RehearseHooks`: tries hook scripts on recorded cases in a sandbox on this node. Only one rehearsal runs at a time. It ends when
//! its caller disconnects, and leaves nothing behind.

use std::{
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use muster_core::{ops::is_master_only, rehearse::HookCase};
use muster_host::{error_chain, remove_dir};
use muster_node::{Access, Agent, Events, MasterContext};
use muster_proto::{
    transport::Peer,
    v1::{self, rehearse_input::Input, rehearse_report::Report},
};
use muster_rehearse::{DataDir, HookDirs, NodeCase, Overlay, SENT_BYTES_MAX, SentFile, Trial, TrialError};
use prost::Message;
use tokio::{
    sync::{Mutex, OwnedMutexGuard, mpsc},
    task::spawn_blocking,
    time::timeout,
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::{HookGrpc, invalid};

/// The caller says what it wants within this, and sends the next part.
const INPUT_LIMIT: Duration = Duration::from_secs(30);
/// A rehearsal that was broken off needs a moment to end.
const TURN_LIMIT: Duration = Duration::from_secs(5);
/// Recorded cases are held in memory: some kilobytes each.
const CASES_BYTES_MAX: usize = 64 * 1024 * 1024;
/// Reports on their way to the caller.
const REPORTS_WAITING_MAX: usize = 16;

/// Where this daemon keeps what comes along with a rehearsal.
pub(crate) fn rehearsal_dir(node_dir: &Path) -> PathBuf {
    node_dir.join("rehearsal")
}

/// The lock of a rehearsal, with a directory for the files that are sent. Dropping it removes the directory, which blocks.
struct RehearsalLock {
    dir: PathBuf,
    _held: OwnedMutexGuard<()>,
}

impl RehearsalLock {
    async fn take(agent: &Agent, turns: &Arc<Mutex<()>>) -> Result<Arc<Self>, Status> {
        let held = timeout(TURN_LIMIT, Arc::clone(turns).lock_owned()).await;
        let held =
            held.map_err(|_| Status::aborted("another rehearsal is running on the node; try again later"))?;
        Ok(Arc::new(RehearsalLock { dir: rehearsal_dir(&agent.config().node_dir()), _held: held }))
    }
}

impl Drop for RehearsalLock {
    fn drop(&mut self) {
        if let Err(error) = remove_dir(&self.dir) {
            tracing::warn!(
                error = error_chain(&error),
                "cannot remove the files of a rehearsal; they remain until the next start"
            );
        }
    }
}

/// Begins a rehearsal; it goes on in a task until the caller goes away.
///
/// # Errors
/// When the caller is refused, says something else, or another rehearsal goes on.
pub(super) async fn open(
    hooks: HookGrpc,
    peer: Peer,
    mut inputs: Streaming<v1::RehearseInput>,
) -> Result<Events<v1::RehearseReport>, Status> {
    let Some(Input::Begin(mut begin)) = next(&mut inputs).await? else {
        return Err(invalid("the first message must describe the rehearsal"));
    };
    let context = MasterContext::parse(begin.context.take())?;
    drop(hooks.agent.admit(&peer, context, Access::Write).await?);
    let turn = RehearsalLock::take(&hooks.agent, &hooks.rehearsals).await?;
    tracing::info!(user = begin.user, "rehearsing hook scripts");
    let (reports, receiver) = mpsc::channel(REPORTS_WAITING_MAX);
    tokio::spawn(async move {
        let end = tokio::select! {
            () = reports.closed() => Err(Status::cancelled("the caller disconnected")),
            () = hooks.agent.stopping().cancelled() => Err(Status::unavailable("the node daemon is stopping")),
            end = rehearse(&hooks, &turn, begin, inputs, &reports) => end,
        };
        tracing::info!(?end, "rehearsal finished");
        // Before the caller hears of the end, so that its next rehearsal finds nobody here.
        let _removed = spawn_blocking(move || drop(turn)).await;
        let done = v1::RehearseReport { report: Some(Report::Done(v1::RehearsalDone {})) };
        let _may_be_gone = reports.send(end.map(|()| done)).await;
    });
    Ok(ReceiverStream::new(receiver))
}

async fn next(inputs: &mut Streaming<v1::RehearseInput>) -> Result<Option<Input>, Status> {
    let next = timeout(INPUT_LIMIT, inputs.message()).await;
    let next = next.map_err(|_| Status::deadline_exceeded("timed out waiting for the next message"))??;
    next.map(|next| next.input.ok_or_else(|| invalid("a message is empty"))).transpose()
}

async fn rehearse(
    hooks: &HookGrpc,
    turn: &Arc<RehearsalLock>,
    begin: v1::RehearseBegin,
    mut inputs: Streaming<v1::RehearseInput>,
    reports: &mpsc::Sender<Result<v1::RehearseReport, Status>>,
) -> Result<(), Status> {
    let cases = receive(hooks, turn, &mut inputs).await?;
    // It stays while it is used.
    let sets = Arc::clone(&hooks.sets);
    let set = spawn_blocking(move || sets.hold_current()).await;
    let set = set.map_err(|error| Status::internal(error.to_string()))?;
    let set = set.map_err(|error| Status::internal(error_chain(&error)))?;
    let copies = Arc::clone(&hooks.copies);
    let copies = spawn_blocking(move || copies.hold()).await;
    let copies = copies.map_err(|error| Status::internal(error.to_string()))?;
    // An operation's own directory includes the copies only on the master's node (hook rule C2).
    let is_master = cases.iter().any(|on| on.case.env.get("MASTER") == Some(on.node.as_str()));
    let mut used = Vec::clone(&copies.scripts);
    used.retain(|copy| is_master || is_master_only(&copy.directory));
    let in_use = HookDirs {
        copies: used,
        own: hooks.supervisors.runner().hooks_dir().to_owned(),
        set: set.as_ref().map(|set| set.path().to_owned()),
    };
    let new = begin.with_set.then(|| HookDirs { set: Some(turn.dir.join("set")), ..in_use.clone() });
    let (hook_dirs, in_use) = match new {
        // Without a comparison, the scripts that the new set leaves unchanged are run too.
        Some(new) if begin.answers_only => (new, None),
        Some(new) => (new, Some(in_use)),
        None => (in_use, None),
    };
    let overlay = |number| Overlay { from: turn.dir.join(format!("over/{number}")), at: "/".into() };
    let trial = Trial {
        hooks: hook_dirs,
        in_use,
        only: begin.script,
        cases,
        data_dir: DataDir::Own(hooks.agent.facts().data_dir().to_owned()),
        overlays: (0..begin.overlays).map(overlay).collect(),
        ignored: begin.ignored.into_iter().map(PathBuf::from).collect(),
        answers_only: begin.answers_only,
        given_up: begin.given_up,
    };
    let mut trial = trial.start().await.map_err(failed)?;
    while let Some(report) = trial.next().await.map_err(failed)? {
        if reports.send(Ok(report.into())).await.is_err() {
            break;
        }
    }
    Ok(())
}

/// The cases; files that come along are written.
async fn receive(
    hooks: &HookGrpc,
    turn: &Arc<RehearsalLock>,
    inputs: &mut Streaming<v1::RehearseInput>,
) -> Result<Vec<NodeCase>, Status> {
    let node = hooks.agent.node_name();
    let (mut cases, mut case_bytes, mut file_bytes) = (Vec::new(), 0, 0);
    while let Some(input) = next(inputs).await? {
        match input {
            Input::HookCase(case) => {
                case_bytes += case.encoded_len();
                let case = HookCase::try_from(case).map_err(|error| invalid(error_chain(&error)))?;
                cases.push(NodeCase { case, node: node.clone() });
            }
            Input::File(v1::SentFile { path, mode, link, data }) => {
                file_bytes += data.len();
                let (file, turn) = (SentFile { path, mode, link, bytes: data }, Arc::clone(turn));
                let written = spawn_blocking(move || file.write(&turn.dir)).await;
                let written = written.map_err(|error| Status::internal(error.to_string()))?;
                written
                    .map_err(|error| invalid(format!("cannot store a file for the rehearsal: {error}")))?;
            }
            Input::Begin(_) => return Err(invalid("the rehearsal has already started")),
        }
        // Two directories may come: a set, and what is laid over the machine.
        if case_bytes > CASES_BYTES_MAX || file_bytes > 2 * SENT_BYTES_MAX {
            return Err(Status::resource_exhausted(
                "the cases or files exceed the size limit of a rehearsal",
            ));
        }
    }
    Ok(cases)
}

fn failed(error: TrialError) -> Status {
    if matches!(error, TrialError::NoScript(_)) {
        Status::not_found(error.to_string())
    } else {
        // What else can go wrong is a matter of this machine.
        Status::failed_precondition(error.to_string())
    }
}
