//! Starts daemons and waits until they are ready.

use std::fs;
use std::process::Child;
use std::time::{Duration, Instant};

use crate::error::DevclusterError;
use crate::layout::{Daemon, Layout};
use crate::process::{SIGNAL_LIMIT, dying, ended, log_tail, pause, running, spawn, wait_until};
use crate::rpc;

/// A daemon serves within this; a master first hears its nodes, and a busy machine may be ten times slower than a free one.
const SERVE_LIMIT: Duration = Duration::from_secs(60);
/// The daemons that start at the same time.
const AT_ONCE_MAX: usize = 32;
/// In a larger cluster, the master daemons get a higher CPU priority than the nodes.
const NODES_AT_EQUAL_PRIORITY_MAX: u32 = 100;
/// One look at a daemon's health.
const LOOK_LIMIT: Duration = Duration::from_secs(3);

/// A daemon that was started but is not yet known to be ready.
pub(super) struct Started {
    daemon: Daemon,
    child: Child,
}

pub(super) fn start(layout: &Layout, daemon: Daemon) -> Result<Started, DevclusterError> {
    if running(layout, daemon).is_some() {
        return Err(DevclusterError::Running(daemon));
    }
    if let Some(pid) = dying(layout, daemon)
        && !wait_until(SIGNAL_LIMIT, || ended(pid))
    {
        let what = format!("threads of the previous {daemon} process are still running");
        return Err(DevclusterError::SurvivedKill { what, limit: SIGNAL_LIMIT });
    }
    // A socket left by a killed daemon would only tell that nobody listens, but a fresh start looks the same every time.
    let socket = layout.socket(daemon);
    if socket.exists() {
        fs::remove_file(&socket).map_err(DevclusterError::file("remove", socket))?;
    }
    let child = spawn(layout, daemon)?;
    if matches!(daemon, Daemon::Master(_)) && layout.record()?.nodes > NODES_AT_EQUAL_PRIORITY_MAX {
        prefer(&child);
    }
    Ok(Started { daemon, child })
}

/// Raises a master daemon's CPU priority, which needs root. The scripts of 1,000 nodes on one machine would otherwise
/// starve its heartbeats, and cause elections.
fn prefer(master: &Child) {
    const NICE: i32 = -20;
    let _needs_root =
        rustix::process::setpriority_process(Some(rustix::process::Pid::from_child(master)), NICE);
    // With autogroups, the scheduler weighs sessions instead.
    let _may_be_absent = fs::write(format!("/proc/{}/autogroup", master.id()), NICE.to_string());
}

/// Starts daemons, some at a time, and waits until all serve.
pub(super) fn all(layout: &Layout, daemons: &[Daemon]) -> Result<(), DevclusterError> {
    for some in daemons.chunks(AT_ONCE_MAX) {
        let started: Result<Vec<_>, _> = some.iter().map(|daemon| start(layout, *daemon)).collect();
        started?.into_iter().try_for_each(|one| wait(layout, one))?;
    }
    Ok(())
}

/// Waits until a started daemon serves.
pub(super) fn wait(layout: &Layout, mut started: Started) -> Result<(), DevclusterError> {
    let daemon = started.daemon;
    let began = Instant::now();
    let socket = layout.socket(daemon);
    loop {
        let asked = Instant::now();
        if socket.exists() && rpc::serves(&socket, LOOK_LIMIT) {
            return Ok(());
        }
        if let Ok(Some(status)) = started.child.try_wait() {
            let (log, tail) = (layout.log(daemon), log_tail(layout, daemon));
            return Err(DevclusterError::Ended { daemon, status: status.to_string(), log, tail });
        }
        if began.elapsed() >= SERVE_LIMIT {
            let (log, tail) = (layout.log(daemon), log_tail(layout, daemon));
            return Err(DevclusterError::NotServing { daemon, limit: SERVE_LIMIT, log, tail });
        }
        std::thread::sleep(pause(began, asked));
    }
}
