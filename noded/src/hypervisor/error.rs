//! The errors of hypervisor operations, and the I/O errors for which guests are paused.

use std::{fmt, path::PathBuf};

use muster_core::hypervisor::HypervisorKind;
use uuid::Uuid;

use super::hotplug_rules::HotplugError;
use crate::{cancel::ENDED, guest_users::GuestUserError, network::NetworkError, storage::StorageError};

/// The I/O error for which a guest is paused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IoError {
    /// `None` if it is not known.
    pub volume: Option<Uuid>,
    /// Whether the storage is full, rather than failing.
    pub no_space: bool,
    pub reason: String,
}

impl IoError {
    fn remedy(&self) -> &'static str {
        match self.no_space {
            true => "it resumes by itself when space is freed",
            false => "it resumes by itself when the storage works again",
        }
    }
}

impl fmt::Display for IoError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.volume {
            Some(volume) => write!(f, "an I/O error on disk {volume}: {}", self.reason),
            None => write!(f, "an I/O error: {}", self.reason),
        }
    }
}

/// An error of a hypervisor operation.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum HypervisorError {
    /// A disk of the guest can't be opened.
    #[error("could not open a disk of guest {instance}")]
    Disk {
        instance: Uuid,
        #[source]
        source: StorageError,
    },
    /// A file of the hypervisor could not be used.
    #[error("could not {doing} {path}")]
    File {
        doing: &'static str,
        path: PathBuf,
        #[source]
        source: std::io::Error,
    },
    /// A state file can't be read, is damaged, or is of a newer release.
    #[error(transparent)]
    Format(#[from] muster_host::FormatError),
    /// The hypervisor's program can't be executed.
    #[error("could not execute {program}")]
    Program {
        program: &'static str,
        #[source]
        source: std::io::Error,
    },
    /// The guest's user can't have what it needs.
    #[error(transparent)]
    User(#[from] GuestUserError),
    /// A NIC cannot be connected on this node.
    #[error(transparent)]
    Network(#[from] NetworkError),
    /// The volume cannot be closed, because the guest has a device for it.
    #[error("cannot detach disk {volume}: the guest uses it; shut the instance down first")]
    DiskInUse { volume: Uuid },
    #[error(transparent)]
    Hotplug(#[from] HotplugError),
    /// The guest was started and is down again.
    #[error("cannot start guest {instance}: {words}")]
    Start { instance: Uuid, words: String },
    /// A path of a socket is longer than a socket's address.
    #[error(
        "the path of socket {path} has {bytes} bytes, and at most {bytes_max} are allowed: choose a shorter run_dir",
        bytes = path.as_os_str().len()
    )]
    SocketPath {
        path: PathBuf,
        /// The capacity of a socket address.
        bytes_max: usize,
    },
    /// Its copies do not follow, or are not known to be the same.
    #[error("guest {instance} has no mirror in sync: {why}")]
    Mirror { instance: Uuid, why: String },
    /// The guest is down or unknown.
    #[error("guest {0} is not running on this node")]
    NotRunning(Uuid),
    /// The guest's hypervisor has no consoles.
    #[error("a guest of the {} hypervisor has no console", .0.as_str())]
    NoConsole(HypervisorKind),
    /// The guest was started without a serial port.
    #[error(
        "guest {0} has no console, because it was started with serial_console=false: change that hypervisor parameter \
         and restart the instance"
    )]
    NoSerialPort(Uuid),
    /// The guest's hypervisor has no screens.
    #[error("a guest of the {} hypervisor has no screen", .0.as_str())]
    NoScreen(HypervisorKind),
    /// The guest was started without a display adapter.
    #[error(
        "guest {0} has no screen, because it was started with vga=none or by release 0.1.0: check that hypervisor \
         parameter, and restart the instance with `gnt-instance reboot --type full`"
    )]
    NoDisplay(Uuid),
    /// The guest did not do what its hypervisor was asked for.
    #[error("cannot control guest {instance}: {words}")]
    Control { instance: Uuid, words: String },
    /// A request to a disk has failed, also when it was retried.
    #[error("guest {instance} is paused by {cause}; {}", cause.remedy())]
    PausedByIoError { instance: Uuid, cause: IoError },
    /// A point-in-time copy of the guest's disks has failed.
    #[error("cannot copy the disks of guest {instance}: {why}")]
    Snapshot { instance: Uuid, why: String },
    #[error(
        "the guest did not shut down within {seconds} s, and was not forced off: specify --noshutdown, a longer \
         --shutdown-timeout or --force-stop"
    )]
    NotShutDown { seconds: u64 },
    /// The guest's process outlives being killed.
    #[error("the process of guest {instance} still exists {seconds} s after it was killed")]
    SurvivedKill {
        instance: Uuid,
        /// How long it was awaited.
        seconds: u64,
    },
    /// No hypervisor of this node mirrors disks.
    #[error("no hypervisor on this node can mirror disks")]
    NoMirrors,
    /// The guest can't be moved or copied as it is.
    #[error("cannot move guest {instance}: {why}")]
    Move { instance: Uuid, why: String },
    /// The guest's hypervisor moves no guests.
    #[error("a guest of the {} hypervisor cannot be moved or copied while it is running", .0.as_str())]
    NoMoves(HypervisorKind),
    /// The call was told to end before the guest had followed.
    #[error("{ENDED}: guest {0} is left in its current state")]
    Cancelled(Uuid),
}
