//! A run's directory: the output of its scripts and, while the run is in progress, its report, whose lock identifies
//! the run's owner.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use muster_host::{FileError, NewerFormat, failed, remove_file};
use rustix::fs::{FlockOperation, fcntl_lock};
use rustix::io::Errno;
use rustix::process::{Flock, FlockType, PidfdFlags, fcntl_getlk, pidfd_open};

/// A lock is either free or held by a process that can be named; in between lies the end of its holder.
const LOOK_MAX: Duration = Duration::from_secs(5);
const LOOK_AGAIN: Duration = Duration::from_millis(5);

/// An error supervising a run.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SupervisorError {
    /// A file or directory of a run.
    #[error(transparent)]
    File(#[from] FileError),
    /// A record is damaged, or has no form as text.
    #[error("a record of {} is damaged", .path.display())]
    Record {
        path: PathBuf,
        #[source]
        source: serde_json::Error,
    },
    /// A newer release wrote it.
    #[error(transparent)]
    Newer(#[from] NewerFormat),
    /// The supervisor's process could not be started.
    #[error("could not start {} as a hook supervisor", .program.display())]
    Start {
        program: PathBuf,
        #[source]
        source: io::Error,
    },
    /// The lock is held, and its holder can't be told.
    #[error("cannot determine which process holds the lock on {}", .path.display())]
    Owner { path: PathBuf },
}

/// A run's directory.
#[derive(Debug, Clone)]
pub(super) struct RunDir {
    dir: PathBuf,
}

/// A report whose lock this process holds until the value is dropped, or any other handle of the same file is closed.
#[derive(Debug)]
pub(super) struct LockedReport(pub(super) File);

/// The owner of a run.
#[derive(Debug)]
pub(super) enum RunOwner {
    /// It has no report: it never began, or was answered or given up.
    Nothing,
    /// Nobody, and this process has it now.
    Free(LockedReport),
    Supervisor(OwnedFd),
}

impl RunDir {
    pub(super) fn new(dir: PathBuf) -> Self {
        RunDir { dir }
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(super) fn report_path(&self) -> PathBuf {
        self.dir.join("report")
    }

    /// Makes the report of a run that is to begin.
    pub(super) fn make_report(&self) -> Result<(), SupervisorError> {
        let path = self.report_path();
        let made = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&path);
        Ok(made.map(drop).map_err(failed("create", &path))?)
    }

    /// Removes the report: the run was answered or given up, and a supervisor that comes to it later runs nothing.
    pub(super) fn remove_report(&self) -> Result<(), SupervisorError> {
        Ok(remove_file(&self.report_path())?)
    }

    /// The report for a run's supervisor; `None` if another has the run or had it, or it was given up.
    pub(super) fn take(&self) -> Result<Option<LockedReport>, SupervisorError> {
        let path = self.report_path();
        let file = match open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(failed("open", &path)(error).into()),
        };
        if !try_lock(&file).map_err(failed("lock", &path))? {
            return Ok(None);
        }
        let found = file.metadata().map_err(failed("read", &path))?;
        Ok((found.nlink() > 0 && found.len() == 0).then_some(LockedReport(file)))
    }

    /// Looks who has the run, and takes it if nobody does. Blocks for an instant.
    pub(super) fn look(&self) -> Result<RunOwner, SupervisorError> {
        let path = self.report_path();
        let file = match open(&path) {
            Ok(file) => file,
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(RunOwner::Nothing),
            Err(error) => return Err(failed("open", &path)(error).into()),
        };
        let deadline = Instant::now() + LOOK_MAX;
        while Instant::now() < deadline {
            if try_lock(&file).map_err(failed("lock", &path))? {
                return Ok(RunOwner::Free(LockedReport(file)));
            }
            if let Some(supervisor) = holder(&file).map_err(failed("inspect", &path))? {
                return Ok(RunOwner::Supervisor(supervisor));
            }
            std::thread::sleep(LOOK_AGAIN);
        }
        Err(SupervisorError::Owner { path })
    }
}

fn open(path: &Path) -> io::Result<File> {
    OpenOptions::new().read(true).append(true).open(path)
}

fn try_lock(file: &File) -> io::Result<bool> {
    match fcntl_lock(file, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(true),
        Err(Errno::AGAIN | Errno::ACCESS) => Ok(false),
        Err(error) => Err(error.into()),
    }
}

/// The process that holds the lock. Asked for again once the process is at hand: what holds it then is no later process
/// with the same number.
fn holder(file: &File) -> Result<Option<OwnedFd>, Errno> {
    let holder_now =
        || Ok::<_, Errno>(fcntl_getlk(file, &Flock::from(FlockType::WriteLock))?.and_then(|lock| lock.pid));
    let Some(pid) = holder_now()? else {
        return Ok(None);
    };
    match pidfd_open(pid, PidfdFlags::empty()) {
        Ok(process) => Ok((holder_now()? == Some(pid)).then_some(process)),
        Err(Errno::SRCH) => Ok(None),
        Err(error) => Err(error),
    }
}
