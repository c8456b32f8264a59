//! `down`: terminates every process of a cluster, including paused daemons, scripts and guests.

use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};

use crate::error::DevclusterError;
use crate::layout::{Layout, Record};
use crate::process::{SIGNAL_LIMIT, ended, running, wait_until};
use crate::{holder, leftovers};

/// Time for daemons to end by themselves before they are killed.
const TERM_LIMIT: Duration = Duration::from_secs(3);

/// Ends the cluster. One that is down already is fine.
pub(super) fn down(layout: &Layout) -> Result<(), DevclusterError> {
    let record = layout.record()?;
    let holder = holder::running(layout);
    end_all(layout, &record, holder)?;
    detach_backups(layout);
    if let Some(pid) = holder {
        // The holder goes last: until here the addresses were ours.
        let _ = kill_process(pid, Signal::KILL);
        if !wait_until(SIGNAL_LIMIT, || ended(pid)) {
            let what = "the process that reserves the addresses is still running".to_owned();
            return Err(DevclusterError::SurvivedKill { what, limit: SIGNAL_LIMIT });
        }
    }
    Ok(())
}

/// Removes the mounts of backups that were being read. Only a node's next daemon would do that.
fn detach_backups(layout: &Layout) {
    let mounts = std::fs::read_to_string("/proc/self/mounts").unwrap_or_default();
    let paths = mounts.lines().filter_map(|line| line.split(' ').nth(1)).map(std::path::Path::new);
    for path in paths.filter(|it| it.starts_with(layout.dir()) && it.ends_with("disks")) {
        let _a_removal_reports_it = std::process::Command::new("fusermount3").arg("-uz").arg(path).status();
    }
}

/// Ends all of the cluster's processes but the caller and `spare`.
pub(super) fn end_all(layout: &Layout, record: &Record, spare: Option<Pid>) -> Result<(), DevclusterError> {
    let mut pids: Vec<Pid> =
        record.daemons().into_iter().filter_map(|daemon| running(layout, daemon)).collect();
    for pid in &pids {
        // Errors mean that it is gone. A stopped process sees TERM only once it goes on.
        let _ = kill_process(*pid, Signal::TERM);
        let _ = kill_process(*pid, Signal::CONT);
    }
    wait_until(TERM_LIMIT, || {
        pids.retain(|pid| !ended(*pid));
        pids.is_empty()
    });
    for pid in &pids {
        let _ = kill_process(*pid, Signal::KILL);
    }
    leftovers::kill_all(layout.dir(), spare)
}
