//! The subcommands that act on one daemon of an existing cluster, and `status`.

use rustix::process::Signal;

use crate::error::DevclusterError;
use crate::layout::{Daemon, Layout};
use crate::process::{SIGNAL_LIMIT, ended, running, signal, stopped, wait_until};
use crate::start;

fn known(layout: &Layout, daemon: Daemon) -> Result<(), DevclusterError> {
    let found = layout.record()?.daemons().contains(&daemon);
    if found { Ok(()) } else { Err(DevclusterError::NoDaemon(daemon)) }
}

/// Kills a daemon (SIGKILL) and waits until it is gone.
pub(super) fn kill(layout: &Layout, daemon: Daemon) -> Result<(), DevclusterError> {
    known(layout, daemon)?;
    let pid = signal(layout, daemon, Signal::KILL)?;
    settle(daemon, "is still running", || ended(pid))
}

/// Stops a daemon (SIGSTOP): it keeps its connections and answers nothing.
pub(super) fn pause(layout: &Layout, daemon: Daemon) -> Result<(), DevclusterError> {
    known(layout, daemon)?;
    let pid = signal(layout, daemon, Signal::STOP)?;
    settle(daemon, "has not paused", || stopped(pid) || ended(pid))
}

/// Lets a paused daemon go on.
pub(super) fn resume(layout: &Layout, daemon: Daemon) -> Result<(), DevclusterError> {
    known(layout, daemon)?;
    let pid = signal(layout, daemon, Signal::CONT)?;
    settle(daemon, "is still paused", || !stopped(pid))
}

/// Starts a daemon that was killed.
pub(super) fn start_again(layout: &Layout, daemon: Daemon) -> Result<(), DevclusterError> {
    known(layout, daemon)?;
    start::wait(layout, start::start(layout, daemon)?)
}

/// A line for each daemon: name, process, state.
pub(super) fn status(layout: &Layout) -> Result<String, DevclusterError> {
    let record = layout.record()?;
    let lines = record.daemons().into_iter().map(|daemon| match running(layout, daemon) {
        Some(pid) if stopped(pid) => format!("{daemon}\t{}\tpaused\n", pid.as_raw_nonzero()),
        Some(pid) => format!("{daemon}\t{}\trunning\n", pid.as_raw_nonzero()),
        None => format!("{daemon}\t-\tdown\n"),
    });
    Ok(lines.collect())
}

fn settle(daemon: Daemon, what: &str, reached: impl FnMut() -> bool) -> Result<(), DevclusterError> {
    if wait_until(SIGNAL_LIMIT, reached) {
        return Ok(());
    }
    Err(DevclusterError::SurvivedKill { what: format!("{daemon} {what}"), limit: SIGNAL_LIMIT })
}
