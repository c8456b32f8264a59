//! The process that thaws and resumes a guest if the daemon does not.

use std::{
    ffi::OsString,
    io,
    os::{fd::AsFd, unix::process::parent_id},
    path::Path,
    process::ExitCode,
    time::Duration,
};

use muster_host::{LogFormat, OpenFiles, init_logging, spawn_detached};
use tokio::time::{Instant, sleep};
use uuid::Uuid;

use super::undo;
use crate::{
    hypervisor::qemu::{
        guests::{Guests, agent::AgentClient, guest::Guest},
        state::{
            files::GuestFiles,
            run_state::{Reason, RunControl},
        },
    },
    qmp::Qmp,
};

const ARGUMENT: &str = "thaw-guard";
/// The longest that a daemon may keep a guest frozen or paused, beside the time for the flush of a large guest.
pub(super) const HOLD_LIMIT: Duration = Duration::from_secs(60);
const POLL_PERIOD: Duration = Duration::from_millis(50);

/// Starts the guard of a guest that is marked already. It exits when the marks are gone. Up to `flush` of a
/// freeze does not count: until it has returned, the guest's marker is empty.
pub(super) fn spawn(guests: &Guests, guest: &Guest, flush: Duration) -> io::Result<()> {
    let mut files = OpenFiles::default();
    files.add(undo::share_lock(&guest.files)?.file().try_clone()?);
    let arguments = [
        ARGUMENT.to_owned(),
        guests.state.display().to_string(),
        guests.run.display().to_string(),
        guest.instance.to_string(),
        std::process::id().to_string(),
        flush.as_secs().to_string(),
    ];
    spawn_detached("/proc/self/exe", &arguments, &files, &io::stderr().as_fd().try_clone_to_owned()?.into())
        .map(drop)
}

/// Runs as a guard, if the arguments say so.
pub fn thaw_guard_main(arguments: impl IntoIterator<Item = OsString>) -> Option<ExitCode> {
    let [word, state, run, instance, daemon, flush] =
        <[OsString; 6]>::try_from(Vec::from_iter(arguments)).ok()?;
    let daemon: u32 = daemon.to_str().filter(|_| word == ARGUMENT)?.parse().ok()?;
    let instance = instance.to_str()?.parse().ok()?;
    let flush = Duration::from_secs(flush.to_str()?.parse().ok()?);
    let files = GuestFiles::of(Path::new(&state), Path::new(&run), instance);
    let _only_a_name = std::fs::write("/proc/self/comm", ARGUMENT);
    let _without_log = init_logging(LogFormat::default(), None);
    let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_all().build() else {
        return Some(ExitCode::FAILURE);
    };
    runtime.block_on(guard(instance, &files, daemon, flush));
    Some(ExitCode::SUCCESS)
}

async fn guard(instance: Uuid, files: &GuestFiles, daemon: u32, flush: Duration) {
    let (begun, agent) = (Instant::now(), AgentClient::new(files.agent.clone()));
    let mut limit = HOLD_LIMIT;
    while undo::is_marked(files) && parent_id() == daemon && begun.elapsed() < limit {
        if files.frozen.metadata().is_ok_and(|marker| marker.len() == 0) {
            limit = HOLD_LIMIT + flush.min(begun.elapsed());
        }
        sleep(POLL_PERIOD).await;
    }
    let attempt = || async {
        if files.paused.exists() {
            // A person may have the one socket, and a daemon the other.
            let client = match Qmp::connect(&files.operator).await {
                Err(_) => Qmp::connect(&files.control).await?,
                Ok(client) => client,
            };
            RunControl::load(instance, files).release(&client, Reason::Capture).await?;
        }
        undo::thaw(files, &agent).await
    };
    undo::persist(files, attempt).await;
}
