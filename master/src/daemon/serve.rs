//! The daemon's main loop: it waits as a standby, may become the master once, and restarts when it loses leadership.
//!
//! ```text
//! no cluster on this host --> master without a cluster: init creates one, with this host as its first candidate
//! a store replica, or a node's host --> standby --elected--> master --another leader, or a failed commit--> restart
//!                                       standby --no longer a candidate, or the only one--> change the store, restart
//! ```

use std::{os::unix::net::UnixListener, sync::Arc, time::Duration};

use muster_host::{
    Config, error_chain, lock, make_dir,
    systemd::notify_ready,
    tasks::{self, Task},
};
use tokio::{signal::unix, sync::watch, task::block_in_place};
use tokio_util::sync::CancellationToken;

use super::{
    background,
    listeners::Listeners,
    local_socket::LocalSocket,
    promotion::Promotion,
    start_error::{StartError, system},
    upgrade::{self, UpgradeError},
};
use crate::{
    candidate::{Candidate, PARTING_LIMIT, active_routes::MasterStatus, node_membership, standby},
    driver::failpoint::Failpoints,
    leader::{hosts::hookset::HookSource, master::Master, state::LeaderState},
    nodes::stale_master::{StaleStore, is_refused},
    services,
    store::{MasterStore, Store, keys},
};

/// Why a daemon ends that did not fail.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum End {
    /// It was told to.
    Stopped,
    /// What it was is over.
    BeginsAnew,
}

/// How often a host without a cluster looks whether it has joined one.
const LOOK_PERIOD: Duration = Duration::from_millis(500);

/// A standby reports to systemd that it is ready when it knows the master, or after this time.
const ELECTION_LIMIT: Duration = Duration::from_secs(5);

/// Serves until a signal or an error ends it, or it has to begin anew. `left` is the local socket of the daemon before. Gives the socket if a new process has to take this one's place.
///
/// # Errors
/// When it can't begin to serve, or can't go on.
pub fn run(
    runtime: &tokio::runtime::Runtime,
    config: Config,
    hook_source: watch::Receiver<HookSource>,
    left: Option<UnixListener>,
    failpoints: Failpoints,
) -> Result<Option<LocalSocket>, StartError> {
    // A future is compiled in the crate that polls it. If `main` did, an optimised build would compile most
    // of the daemon there, on one core and after everything else.
    runtime.block_on(run_daemon(config, hook_source, left, failpoints))
}

async fn run_daemon(
    config: Config,
    hook_source: watch::Receiver<HookSource>,
    left: Option<UnixListener>,
    failpoints: Failpoints,
) -> Result<Option<LocalSocket>, StartError> {
    make_dir(&config.state_dir, 0o755)?;
    make_dir(&config.run_dir, 0o755)?;
    node_membership::check_format(&config.state_dir).map_err(UpgradeError::from)?;
    block_in_place(|| upgrade::run(&config))?;
    let _supervision = tasks::supervise(config.state_dir.join("tasks/master"));
    let stop = CancellationToken::new();
    let candidate = Candidate::open(&config).await?;
    let socket = LocalSocket::open(&config, left)?;
    let doors = Listeners::open(&config, &socket, &candidate, &stop).await?;
    tokio::spawn(stop_at(end_signal()?, stop.clone()));
    let daemon = Daemon {
        config: &config,
        hook_source,
        candidate: &candidate,
        doors: &doors,
        stop: &stop,
        failpoints,
    };
    let end = tokio::select! {
        biased;
        why = candidate.failed() => Err(StartError::Fatal(why)),
        () = candidate.ended() => Ok(End::BeginsAnew),
        end = daemon.live() => end,
    };
    stop.cancel();
    let left = if let Ok(End::BeginsAnew) = end {
        tokio::time::timeout(PARTING_LIMIT, doors.close()).await.unwrap_or_default();
        Some(socket)
    } else {
        doors.close().await;
        socket.remove();
        None
    };
    if let Some(replica) = candidate.replica() {
        replica.close().await;
    }
    end.map(|_| left)
}

async fn stop_at(signal: impl Future<Output = ()>, stop: CancellationToken) {
    signal.await;
    stop.cancel();
}

struct Daemon<'a> {
    config: &'a Config,
    hook_source: watch::Receiver<HookSource>,
    candidate: &'a Arc<Candidate>,
    doors: &'a Listeners,
    stop: &'a CancellationToken,
    failpoints: Failpoints,
}

impl Daemon<'_> {
    async fn live(self) -> Result<End, StartError> {
        let (term, store) = match self.candidate.replica() {
            None => (0, None),
            Some(_) => {
                self.doors.port.open().await?;
                let term = tokio::select! {
                    term = self.candidate.elected() => term,
                    () = self.waits() => return Ok(End::Stopped),
                };
                let store = self.candidate.open_store(term)?;
                if store.record(keys::CLUSTER)?.is_none() {
                    // It was destroyed, or never came to be.
                    self.candidate.forget().await?;
                    return Ok(End::BeginsAnew);
                }
                let store: Box<dyn Store + Send> = Box::new(store);
                (term, Some(store))
            }
        };
        let begin = Promotion {
            config: self.config,
            hook_source: &self.hook_source,
            candidate: self.candidate,
            doors: self.doors,
            stop: self.stop,
            failpoints: self.failpoints,
            term,
        };
        let store = MasterStore::new(self.candidate.founder(), store);
        let begun = tokio::select! {
            begun = begin.run(store) => begun,
            () = self.stop.cancelled() => return Ok(End::Stopped),
            () = self.candidate.deposed() => return Ok(End::BeginsAnew),
        };
        let master = match begun {
            // Another one was elected in the middle of it.
            Err(error) if term != 0 && self.candidate.state().leads != Some(term) => {
                tracing::warn!(error = error_chain(&error), "this host has not become the master");
                return Ok(End::BeginsAnew);
            }
            // It was away while a backup was restored on another host.
            Err(StartError::StaleStore(StaleStore::Epoch { epoch, .. }))
                if node_membership::obeys_another(self.config, epoch) =>
            {
                give_way(self.candidate).await;
                return Ok(End::BeginsAnew);
            }
            begun => begun?,
        };
        background::start(&master);
        self.doors.become_master(&master.term.accepted, services::routes(&master), status_of(&master.term));
        self.doors.ready().await;
        notify_ready();
        tracing::info!(version = muster_host::VERSION, node = %self.config.name, epoch = master.term.epoch(), "this is the master");
        let end = tokio::select! {
            () = self.stop.cancelled() => End::Stopped,
            () = self.candidate.deposed() => End::BeginsAnew,
            () = master.lost.cancelled() => End::BeginsAnew,
            () = joined_elsewhere(&master) => End::BeginsAnew,
            () = replaced(&master) => End::BeginsAnew,
        };
        tracing::info!(?end, "this is no longer the master");
        if end == End::Stopped {
            background::note_alive(master.term.clone()).await;
        }
        let job_log = master.job_log.clone();
        tokio::task::spawn_blocking(move || job_log.close()).await.unwrap_or_default();
        match lock(&master.fatal).take() {
            Some(reason) => Err(StartError::Fatal(reason)),
            None => Ok(end),
        }
    }

    /// What a candidate does that is not the master, until the daemon's end.
    async fn waits(&self) {
        let certified = standby::run_certificate_renewal(self.candidate, &self.doors.port);
        tokio::select! {
            () = self.stop.cancelled() => {}
            () = Task::optional("standby-certificate").run(certified) => {}
            () = async {
                self.candidate.replaced().await;
                give_way(self.candidate).await;
            } => {}
            () = async {
                // Without a quorum there is no election, and the host must still finish booting.
                drop(tokio::time::timeout(ELECTION_LIMIT, standby::settled(self.candidate)).await);
                notify_ready();
                standby::settled(self.candidate).await;
                self.doors.ready().await;
                std::future::pending::<()>().await;
            } => {}
        }
    }
}

fn status_of(term: &Arc<LeaderState>) -> MasterStatus {
    let (trouble, term) = (term.handle.no_majority.clone(), term.clone());
    MasterStatus { trouble, hosts_to_upgrade: Box::new(move || term.hosts_to_upgrade()) }
}

/// Returns when this host's node is in a cluster that was not made here.
async fn joined_elsewhere(master: &Master) {
    let handle = &master.term.handle;
    loop {
        tokio::time::sleep(LOOK_PERIOD).await;
        let is_idle = || handle.view.jobs().iter().all(|view| view.job.over());
        if !handle.has_cluster()
            && node_membership::node_cluster(&master.config.state_dir).is_some()
            && is_idle()
        {
            return;
        }
    }
}

/// Returns when the cluster was continued without this host, and most nodes obey that master.
async fn replaced(master: &Master) {
    let LeaderState { candidate, handle, .. } = &*master.term;
    candidate.replaced().await;
    let is_refused = || handle.view.cluster().is_some_and(|cluster| is_refused(&handle.nodes, &cluster));
    while !is_refused() {
        tokio::time::sleep(LOOK_PERIOD).await;
    }
    give_way(candidate).await;
}

/// Has this daemon begin anew without its copy; never returns.
async fn give_way(candidate: &Candidate) {
    while let Err(error) = candidate.give_way() {
        tracing::error!(
            error = error_chain(&error),
            "the cluster continued without this host, whose store could not be moved aside"
        );
        tokio::time::sleep(LOOK_PERIOD).await;
    }
    std::future::pending().await
}

fn end_signal() -> Result<impl Future<Output = ()>, StartError> {
    let signal = |kind| unix::signal(kind).map_err(|error| system("listen for signals", error));
    let mut terminate = signal(unix::SignalKind::terminate())?;
    let mut interrupt = signal(unix::SignalKind::interrupt())?;
    Ok(async move {
        tokio::select! {
            _ = terminate.recv() => {}
            _ = interrupt.recv() => {}
        }
    })
}
