//! Removes the locks of dead restic processes.
//!
//! `restic unlock` tests whether the holder of a lock on this host is alive by sending SIGHUP to its PID. restic ignores that
//! signal, but after a crash of the host the PID may be that of a guest's QEMU, which exits on it.

use std::fs;

use muster_core::offsite::SnapshotId;
use muster_host::wall_clock_ms;
use serde::Deserialize;
use time::{OffsetDateTime, format_description::well_known::Rfc3339};

use super::restic::Restic;
use crate::backup::Result;

/// restic removes a lock of this age without testing its holder. Its limit is 30 minutes.
const EXPIRED_MS: i128 = 31 * 60_000;
/// Each lock takes one run of restic to read. They pile up only on a remote that denies their deletion.
const LOCKS_MAX: usize = 32;

#[derive(Deserialize)]
struct Lock {
    time: String,
    hostname: String,
    pid: u32,
}

impl Lock {
    /// Whether `restic unlock` would signal a process that is not restic.
    fn endangers_a_process(&self, restic: &Restic<'_>) -> bool {
        if self.hostname.as_bytes() != rustix::system::uname().nodename().to_bytes() {
            return false;
        }
        if let Ok(taken) = OffsetDateTime::parse(&self.time, &Rfc3339)
            && i128::from(wall_clock_ms()) - taken.unix_timestamp_nanos() / 1_000_000 > EXPIRED_MS
        {
            return false;
        }
        let Ok(name) = fs::read_to_string(format!("/proc/{}/comm", self.pid)) else { return false };
        let own = restic.workspace.program.file_name().unwrap_or_default().to_string_lossy();
        // The kernel shortens the name.
        !name.starts_with("restic") && !own.starts_with(name.trim_end())
    }
}

/// Runs `restic unlock` if that is harmless. Otherwise the locks stay until they expire.
pub(super) fn unlock(restic: &Restic<'_>) -> Result<()> {
    let names = restic.output(&["list", "--no-lock", "locks"], None)?;
    let ids = Vec::from_iter(names.lines().filter_map(|name| SnapshotId::try_from(name.to_owned()).ok()));
    if ids.len() > LOCKS_MAX {
        return Ok(());
    }
    for id in ids {
        // Its holder may have removed it since. The next attempt lists the locks again.
        let Ok(text) = restic.output(&["cat", "--no-lock", "lock", id.as_str()], None) else { return Ok(()) };
        match serde_json::from_str::<Lock>(&text) {
            Ok(lock) if !lock.endangers_a_process(restic) => {}
            Ok(_) | Err(_) => return Ok(()),
        }
    }
    restic.output(&["unlock"], None).map(drop)
}
