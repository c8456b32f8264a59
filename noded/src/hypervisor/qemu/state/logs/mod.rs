//! Keeps the console log and QEMU's log of a guest beyond its run, within limits on size, age and count.
//!
//! A guest writes to its own directory. Before that is removed, the end of each log is appended to the file of the same
//! name in `logs/UUID/`, which only the daemon's user can read. A marker line with the start time precedes each run.

mod live;
#[cfg(test)]
mod tests;

use std::{
    cmp::Reverse,
    fs,
    path::{Path, PathBuf},
    sync::Mutex,
    time::{Duration, UNIX_EPOCH},
};

use muster_core::hooks::timestamp;
use muster_host::{FileError, MODE_PRIVATE, failed, lock, make_private_dir, remove_dir, write_whole};
use uuid::Uuid;

use self::live::{LiveLog, read_tail};
use super::files::GuestFiles;
use crate::{
    hypervisor::GuestLog,
    storage::{file_uuid, names},
};

/// The size of one log over all runs. Both logs together stay far below the limit of a message.
const LOG_BYTES_MAX: u32 = 512 * 1024;
/// The time for which an instance's logs are kept after its last run. A node is not told when an instance is removed.
const AGE_MAX: Duration = Duration::from_secs(30 * 24 * 3600);
/// The number of instances whose logs are kept: more than a node runs, and at most 500 MiB.
const INSTANCES_MAX: usize = 500;
/// The line that stands for the dropped start of a run's output.
const CUT_MARKER: &str = "--- muster: earlier output was dropped ---\n";

#[derive(Clone, Copy)]
enum Kind {
    Console,
    Qemu,
}

impl Kind {
    const ALL: [Kind; 2] = [Kind::Console, Kind::Qemu];

    fn live(self, files: &GuestFiles) -> LiveLog {
        LiveLog::at(match self {
            Kind::Console => &files.console_log,
            Kind::Qemu => &files.log,
        })
    }

    fn file_name(self) -> &'static str {
        match self {
            Kind::Console => "console.log",
            Kind::Qemu => "qemu.log",
        }
    }

    /// Returns whether a run without output gets a marker: silence is a symptom on the console, and normal for QEMU.
    fn marks_silence(self) -> bool {
        match self {
            Kind::Console => true,
            Kind::Qemu => false,
        }
    }
}

/// Limits the size of a running guest's logs.
pub(crate) fn rotate(files: &GuestFiles) -> Result<(), FileError> {
    Kind::Console.live(files).rotate().and(Kind::Qemu.live(files).rotate())
}

/// The logs of guests' finished runs.
pub(crate) struct LogArchive {
    folder: PathBuf,
    /// Keeps a reader from seeing a run twice, or not at all, while it is archived.
    in_use: Mutex<()>,
}

impl LogArchive {
    /// Opens the archive, whose directory is created on first use, and removes expired logs.
    pub(crate) fn open(folder: PathBuf) -> Self {
        let archive = LogArchive { folder, in_use: Mutex::default() };
        if archive.folder.exists()
            && let Err(error) = archive.prune()
        {
            tracing::warn!(error = muster_host::error_chain(&error), "cannot remove old guest logs");
        }
        archive
    }

    /// Moves the logs of a guest that is down into the archive. Does nothing if it has none.
    pub(crate) fn save(&self, instance: Uuid, files: &GuestFiles) -> Result<(), FileError> {
        let _in_use = lock(&self.in_use);
        if !has_run(files) {
            return Ok(());
        }
        let folder = self.folder.join(instance.to_string());
        make_private_dir(&folder)?;
        let logs = Kind::ALL.map(|kind| self.joined(instance, files, kind));
        for (kind, log) in Kind::ALL.into_iter().zip(logs) {
            write_whole(&folder.join(kind.file_name()), &log?, MODE_PRIVATE)?;
            kind.live(files).remove()?;
        }
        self.prune()
    }

    pub(crate) fn remove(&self, instance: Uuid) -> Result<(), FileError> {
        let _in_use = lock(&self.in_use);
        remove_dir(&self.folder.join(instance.to_string()))
    }

    /// Reads a guest's archived runs, followed by its current one.
    pub(crate) fn read(&self, instance: Uuid, files: &GuestFiles) -> Result<GuestLog, FileError> {
        let _in_use = lock(&self.in_use);
        let joined = |kind| self.joined(instance, files, kind);
        Ok(GuestLog { console: joined(Kind::Console)?, hypervisor: joined(Kind::Qemu)? })
    }

    fn joined(&self, instance: Uuid, files: &GuestFiles, kind: Kind) -> Result<Vec<u8>, FileError> {
        let path = self.folder.join(instance.to_string()).join(kind.file_name());
        let mut log = read_tail(&path, LOG_BYTES_MAX.into())?.bytes;
        let run = kind.live(files).read()?;
        if !run.bytes.is_empty() || (kind.marks_silence() && has_run(files)) {
            if !log.is_empty() && !log.ends_with(b"\n") {
                log.push(b'\n');
            }
            log.extend(start_marker(files).bytes());
            if run.is_cut {
                log.extend(CUT_MARKER.bytes());
            }
            log.extend(run.bytes);
        }
        let excess = log.len().saturating_sub(usize::try_from(LOG_BYTES_MAX).unwrap_or(usize::MAX));
        if excess > 0 {
            log.splice(..excess + CUT_MARKER.len(), CUT_MARKER.bytes());
        }
        Ok(log)
    }

    /// Removes the logs that are too old, and the oldest of too many.
    fn prune(&self) -> Result<(), FileError> {
        let names = names(&self.folder).map_err(failed("list", &self.folder))?;
        let folders =
            names.iter().filter(|name| file_uuid(name).is_some()).map(|name| self.folder.join(name));
        let mut folders: Vec<_> = folders.filter_map(|folder| Some((modified(&folder)?, folder))).collect();
        folders.sort_by_key(|(saved, _)| Reverse(*saved));
        let now = Duration::from_millis(muster_host::wall_clock_ms());
        for (rank, (saved, folder)) in folders.iter().enumerate() {
            if rank >= INSTANCES_MAX || now.saturating_sub(*saved) > AGE_MAX {
                remove_dir(folder)?;
            }
        }
        Ok(())
    }
}

/// Returns whether a guest has the logs of a run. QEMU's log is created just before its process.
fn has_run(files: &GuestFiles) -> bool {
    fs::symlink_metadata(&files.log).is_ok()
}

/// Formats the line that precedes a run. QEMU writes its PID file once, when it starts.
fn start_marker(files: &GuestFiles) -> String {
    let started = modified(&files.pid).or_else(|| modified(&files.record));
    let started_ms = started.and_then(|time| u64::try_from(time.as_millis()).ok());
    format!(
        "--- muster: guest started at {} ---\n",
        started_ms.map_or("an unknown time".to_owned(), timestamp)
    )
}

/// Returns a file's modification time, since 1970.
fn modified(path: &Path) -> Option<Duration> {
    fs::symlink_metadata(path).ok()?.modified().ok()?.duration_since(UNIX_EPOCH).ok()
}
