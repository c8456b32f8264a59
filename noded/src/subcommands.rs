//! The subcommands that run beside the daemon: `stop-guests` and `allow-guests` for muster-guests.service, and
//! `release-guests`.

use std::{
    collections::BTreeSet,
    io::{self, Write},
    sync::{Arc, Mutex},
    time::Duration,
};

use muster_host::{Config, error_chain, lock};
use muster_node::{AgentError, Memberships, NodeLock, PartError, Subcommands};
use muster_proto::{
    transport::{connect_unix, describe},
    v1::{self, host_shutdown_service_client::HostShutdownServiceClient},
};
use tokio::{
    runtime::Runtime,
    task::spawn_blocking,
    time::{Instant, sleep, timeout, timeout_at},
};
use tonic::{Code, Status, transport::Channel};

use crate::{
    host_shutdown::{GuestCalls, OVERRUN_MAX, StoppingMarker, TIMEOUT_MAX, stop_guests},
    node::open_hypervisors,
};

/// The pause before the next attempt while a daemon holds the node lock but does not answer.
const RETRY_PAUSE: Duration = Duration::from_millis(200);
/// The time that the daemon gets to acknowledge `allow-guests`.
const ANSWER_LIMIT: Duration = Duration::from_secs(10);

/// The subcommands of a node daemon that runs guests.
#[derive(Debug, clap::Subcommand)]
pub enum GuestCommand {
    /// Shut down all guests on this host, and refuse new ones until `allow-guests` or the next boot.
    StopGuests {
        /// Force off the guests that are still running after this time.
        #[arg(long, value_name = "DURATION", default_value = "120s", value_parser = parse_timeout)]
        timeout: Duration,
        /// Add this much to the timeout for each running guest, because they share the host's disks.
        #[arg(long, value_name = "DURATION", value_parser = parse_timeout)]
        per_guest: Option<Duration>,
    },
    /// Accept guests again after `stop-guests`.
    AllowGuests,
    /// Let guests that reach neither their secondary nor a master continue without their replicas.
    ///
    /// First make sure that they have not been started on another node. Until this node reaches a master again, a failover
    /// would lose their new writes.
    ReleaseGuests {
        /// The full names of the instances.
        #[arg(value_name = "INSTANCE", required_unless_present = "all")]
        instances: Vec<String>,
        /// Release every guest that waits on this node.
        #[arg(long, conflicts_with = "instances")]
        all: bool,
    },
}

fn parse_timeout(text: &str) -> Result<Duration, String> {
    let timeout = muster_core::duration::parse_ms(text).map_err(|error| error.to_string())?;
    let timeout = Some(Duration::from_millis(timeout)).filter(|timeout| *timeout <= TIMEOUT_MAX);
    timeout.ok_or_else(|| format!("it must be at most {}h", TIMEOUT_MAX.as_secs() / 3600))
}

impl Subcommands for GuestCommand {
    fn run(self, config: &Config) -> Result<(), PartError> {
        let runtime = Runtime::new()?;
        let ended = match self {
            GuestCommand::StopGuests { timeout, per_guest } => {
                let more = per_guest.unwrap_or_default().saturating_mul(running_guests(config));
                runtime.block_on(stop(config, timeout.saturating_add(more).min(TIMEOUT_MAX)))
            }
            GuestCommand::AllowGuests => runtime.block_on(allow(config)),
            GuestCommand::ReleaseGuests { instances, all } => {
                runtime.block_on(release(config, instances, all))
            }
        };
        // A thread may hang on a guest's storage.
        runtime.shutdown_background();
        ended
    }
}

/// Counts the running QEMU guests, without a daemon.
fn running_guests(config: &Config) -> u32 {
    let folders = std::fs::read_dir(config.node_dir().join("qemu")).into_iter().flatten().flatten();
    let running = folders.filter(|folder| crate::system::process::find(&folder.path().join("pid")).is_some());
    running.count().try_into().unwrap_or(u32::MAX)
}

/// Prints a line. A closed terminal must not interrupt a shutdown.
fn print(line: &str) {
    drop(writeln!(io::stdout(), "{line}"));
}

/// The guests reported so far, over all attempts.
#[derive(Default)]
struct Reports {
    stopped: usize,
    failed: BTreeSet<String>,
}

impl Reports {
    fn add(&mut self, guest: v1::StoppedGuest) {
        print(&format!("{}: {}", guest.name, guest.outcome));
        if guest.failed {
            self.failed.insert(guest.name);
        } else {
            self.stopped += 1;
            self.failed.remove(&guest.name);
        }
    }
}

async fn stop(config: &Config, timeout: Duration) -> Result<(), PartError> {
    let deadline = Instant::now() + timeout;
    let reports = Arc::new(Mutex::new(Reports::default()));
    let stopped = timeout_at(deadline + OVERRUN_MAX, stop_with_retries(config, deadline, &reports)).await;
    stopped.map_err(|_| {
        format!(
            "guests may still be running {} s after the timeout: the node daemon or their storage does not respond",
            OVERRUN_MAX.as_secs()
        )
    })??;
    let reports = lock(&reports);
    if !reports.failed.is_empty() {
        let names: Vec<&str> = reports.failed.iter().map(String::as_str).collect();
        return Err(format!("could not stop {}", names.join(", ")).into());
    }
    if reports.stopped == 0 {
        print("no guests are running");
    }
    Ok(())
}

/// Asks the daemon, or takes its place. The daemon may exit or start at any moment.
async fn stop_with_retries(
    config: &Config,
    deadline: Instant,
    reports: &Arc<Mutex<Reports>>,
) -> Result<(), PartError> {
    loop {
        if let Ok(channel) = connect_unix(&config.node_socket()).await {
            match stop_by_daemon(channel, deadline, reports).await {
                Ok(()) => return Ok(()),
                Err(status) if status.code() == Code::Unimplemented => {
                    return Err("the running daemon cannot stop guests: it is muster-hooksrv".into());
                }
                Err(status) if matches!(status.code(), Code::PermissionDenied | Code::InvalidArgument) => {
                    return Err(format!("the node daemon refused: {}", describe(&status)).into());
                }
                Err(status) => {
                    tracing::warn!(error = describe(&status), "lost the node daemon; trying again")
                }
            }
        }
        match NodeLock::acquire(config) {
            Ok(_held) => return stop_without_daemon(config, deadline, Arc::clone(reports)).await,
            Err(AgentError::InUse(_)) => sleep(RETRY_PAUSE).await,
            Err(error) => return Err(error.into()),
        }
    }
}

async fn stop_by_daemon(channel: Channel, deadline: Instant, reports: &Mutex<Reports>) -> Result<(), Status> {
    let timeout_ms = u64::try_from((deadline - Instant::now()).as_millis()).unwrap_or(u64::MAX);
    let mut client = HostShutdownServiceClient::new(channel);
    let mut stream = client.stop_guests(v1::StopGuestsRequest { timeout_ms }).await?.into_inner();
    while let Some(guest) = stream.message().await? {
        lock(reports).add(guest);
    }
    Ok(())
}

/// Does the daemon's work. The caller holds the node lock.
async fn stop_without_daemon(
    config: &Config,
    deadline: Instant,
    reports: Arc<Mutex<Reports>>,
) -> Result<(), PartError> {
    // As at the daemon's start, this saves the state of an earlier release before it changes.
    if let Err(error) = Memberships::open_upgraded(config.node_dir().join("node.json")) {
        tracing::warn!(error = error_chain(&error), "cannot read this node's membership");
    }
    let hypervisors = open_hypervisors(config).await?;
    let calls = GuestCalls::new(StoppingMarker::new(&config.run_dir));
    let report = move |guest| lock(&reports).add(guest);
    let timeout = deadline - Instant::now();
    Ok(spawn_blocking(move || stop_guests(&hypervisors, &calls, timeout, &|| (), &report)).await?)
}

/// Clears the marker itself, because at boot the daemon may not be serving yet. The daemon reads the marker for every report,
/// so the call only saves the wait for the next one.
async fn allow(config: &Config) -> Result<(), PartError> {
    let marker = StoppingMarker::new(&config.run_dir);
    let was_stopping = marker.is_set();
    marker.clear()?;
    if was_stopping && let Ok(channel) = connect_unix(&config.node_socket()).await {
        let mut client = HostShutdownServiceClient::new(channel);
        let answer = timeout(ANSWER_LIMIT, client.allow_guests(v1::AllowGuestsRequest {})).await;
        if let Err(status) = answer.unwrap_or_else(|_| Err(Status::deadline_exceeded("no answer"))) {
            tracing::warn!(error = describe(&status), "cannot notify the node daemon");
        }
    }
    print("this node accepts guests");
    Ok(())
}

async fn release(config: &Config, mut instances: Vec<String>, all: bool) -> Result<(), PartError> {
    let channel = connect_unix(&config.node_socket()).await.map_err(|error| {
        format!("cannot reach the node daemon: {}; start muster-noded first", error_chain(&error))
    })?;
    let request = v1::ReleaseGuestsRequest { instances: instances.clone(), all };
    let answer = HostShutdownServiceClient::new(channel).release_guests(request).await;
    let released = answer
        .map_err(|status| format!("cannot release guests: {}", describe(&status)))?
        .into_inner()
        .released;
    for name in &released {
        print(&format!(
            "{name}: continues without its replicas; do not fail it over until they are in sync again"
        ));
    }
    instances.retain(|name| !released.contains(name));
    if !instances.is_empty() {
        return Err(format!("not waiting for a degrade permit on this node: {}", instances.join(", ")).into());
    }
    if released.is_empty() {
        print("no guests are waiting");
    }
    Ok(())
}
