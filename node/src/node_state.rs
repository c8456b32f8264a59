//! Streams the node's state to the master: immediately, on each change, and at least every 10 s.

use std::{path::Path, sync::Arc, time::Duration};

use muster_host::{error_chain, wall_clock_ms};
use muster_proto::{convert::host::task_states, v1};
use time::OffsetDateTime;
use tokio::{sync::mpsc, time::sleep};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use crate::{Agent, Events, MasterContext, host, master_daemon::master_daemon};

/// The state is told at least this often.
const STATE_INTERVAL: Duration = Duration::from_secs(10);
/// With less room than this, a disk of state is as good as full.
const STATE_ROOM_MIN: u64 = 16 * 1024 * 1024;
/// Changes within this time are told as one.
const CHANGES_GATHERED: Duration = Duration::from_millis(100);

/// Gathers the state. Blocks.
fn gather(agent: &Agent) -> v1::NodeState {
    let mut state = v1::NodeState {
        // First of all: what happens from now on may be missing.
        number: agent.next_state(),
        now_ms: wall_clock_ms(),
        version: muster_host::VERSION.to_owned(),
        hooks_only: !agent.runs_guests(),
        epoch_seen: agent.membership().map_or(0, |member| member.epoch_seen),
        facts_serial: agent.facts().serial(),
        boot_id: muster_host::boot_id().unwrap_or_default(),
        tasks: task_states(),
        // The part that runs guests fills it in.
        load: agent
            .runs_guests()
            .then(|| v1::NodeLoad { simulated: agent.facts().simulates_load(), ..Default::default() }),
        ..v1::NodeState::default()
    };
    if let Some(tls) = agent.credentials().tls() {
        let now = OffsetDateTime::now_utc();
        state.certificate_days = tls.validity().days_left(now);
        state.certificate = Some(tls.validity().into());
        if agent.runs_guests() {
            let data = agent.credentials().data_validity();
            state.data_certificate_due = data.is_none_or(|validity| validity.renewal_due(now));
            state.data_certificate = data.map(Into::into);
        }
        state.certificate_fingerprint = tls.fingerprint().to_string();
    }
    host::report(&mut state);
    let config = agent.config();
    match master_daemon(&config.master_dir()) {
        Ok(daemon) => state.master_daemon = daemon,
        Err(error) => state.problems.push(error_chain(&error)),
    }
    state
        .problems
        .extend([config.node_dir(), config.master_dir()].iter().filter_map(|dir| lack_of_room(dir)));
    agent.space().report(&config, agent.runs_guests(), &mut state);
    state.host = agent.host().told();
    agent.parts().iter().for_each(|part| part.report(&mut state));
    state
}

/// What is wrong with the disk on which a daemon keeps what it must not lose.
fn lack_of_room(dir: &Path) -> Option<String> {
    let disk = rustix::fs::statvfs(dir).ok()?;
    let free = disk.f_bavail.saturating_mul(disk.f_frsize);
    (free < STATE_ROOM_MIN).then(|| {
        let (dir, free) = (dir.display(), free / 1024);
        format!("the disk of {dir} is full ({free} KiB left): jobs and hooks will fail until space is freed")
    })
}

/// Tells the state until the caller goes away, the daemon stops, or a newer master has called.
pub(crate) fn watch(agent: Arc<Agent>, context: MasterContext, refresh_host: bool) -> Events<v1::NodeState> {
    // One on its way: a caller that is slow gets the newest state next, not all those between.
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        tokio::select! {
            () = sender.closed() => {}
            () = agent.stopping().cancelled() => {
                drop(sender.try_send(Err(Status::unavailable("the node daemon is stopping"))));
            }
            () = async {
                if refresh_host {
                    agent.host().refresh().await;
                }
                tell(&agent, &context, &sender).await;
            } => {}
        }
    });
    ReceiverStream::new(receiver)
}

async fn tell(
    agent: &Arc<Agent>,
    context: &MasterContext,
    sender: &mpsc::Sender<Result<v1::NodeState, Status>>,
) {
    let mut changes = agent.changes();
    loop {
        if !agent.is_current(context) {
            drop(
                sender
                    .send(Err(Status::failed_precondition("epoch: a newer master has contacted this node")))
                    .await,
            );
            return;
        }
        // Marked before gathering: a change in between is told next.
        changes.mark_unchanged();
        // From the start: the master counts on the interval, however long a report takes.
        let (next, gathering) = (sleep(STATE_INTERVAL), Arc::clone(agent));
        let state = match tokio::task::spawn_blocking(move || gather(&gathering)).await {
            Ok(state) => Ok(state),
            Err(error) => Err(Status::internal(error.to_string())),
        };
        let failed = state.is_err();
        if sender.send(state).await.is_err() || failed {
            return;
        }
        sleep(CHANGES_GATHERED).await;
        tokio::select! {
            changed = changes.changed() => changed.expect("the agent holds the sender"),
            () = next => {}
        }
    }
}
