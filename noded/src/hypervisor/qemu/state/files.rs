//! The files of a guest: everything that outlives the daemon is found by the instance's uuid.

use std::{
    io,
    path::{Path, PathBuf},
};

use uuid::Uuid;

use crate::hypervisor::HypervisorError;

/// The paths of a guest's files. Names hold uuids only, never a name from outside.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct GuestFiles {
    /// Its directory, which holds all files that are no sockets.
    pub(crate) folder: PathBuf,
    /// What the daemon knows of it.
    pub(crate) record: PathBuf,
    pub(crate) pid: PathBuf,
    /// There while the guest is to start anew when it has shut down.
    pub(crate) rebooting: PathBuf,
    /// There while the guest awaits, or has, the state of another, and was not resumed since.
    pub(crate) incoming: PathBuf,
    /// Identifies Ganeti's process, if the guest was migrated from one.
    pub(crate) sender: PathBuf,
    /// There while the guest is sent to another host.
    pub(crate) sending: PathBuf,
    /// There while its disks are moved to other volumes.
    pub(crate) moving: PathBuf,
    /// The devices of the volumes to which disks were moved.
    pub(crate) moved: PathBuf,
    /// There once the node has begun to shut the guest down for its host.
    pub(crate) host_shutdown: PathBuf,
    /// The NICs that the guest was asked to release.
    pub(crate) nic_requests: PathBuf,
    /// There while a capture may have frozen the guest's file systems, and paused the guest.
    pub(crate) frozen: PathBuf,
    pub(crate) paused: PathBuf,
    /// Locked by whoever may still undo either.
    pub(crate) thaw_lock: PathBuf,
    /// There once the guest is being forced off.
    pub(crate) powering_off: PathBuf,
    /// There if the last operation that needed a pause found the guest paused for an unknown reason.
    pub(crate) found_paused: PathBuf,
    /// There while the size limit of a disk may be lifted.
    pub(crate) growing: PathBuf,
    /// Says why QEMU could not continue the guest.
    pub(crate) crash_cause: PathBuf,
    /// The socket of a capture's NBD server.
    pub(crate) capture: PathBuf,
    pub(crate) log: PathBuf,
    /// What the guest wrote to its serial console.
    pub(crate) console_log: PathBuf,
    /// The daemon's control socket.
    pub(crate) control: PathBuf,
    /// A second control socket, for people.
    pub(crate) operator: PathBuf,
    pub(crate) console: PathBuf,
    /// The socket of the guest agent's port.
    pub(crate) agent: PathBuf,
    /// Holds `ADDRESS:PORT` if the guest has a VNC port.
    pub(crate) vnc_address: PathBuf,
    /// The cloud-init seed.
    pub(crate) seed: PathBuf,
    /// The UEFI variables of a guest that has no volume for them.
    pub(crate) efivars: PathBuf,
    /// The directory with the working copy of its TPM's state.
    pub(crate) tpm: PathBuf,
}

impl GuestFiles {
    /// The files of a guest, below a directory for state and one for sockets.
    pub(crate) fn of(state: &Path, run: &Path, guest: Uuid) -> Self {
        let folder = state.join(guest.to_string());
        let socket = |kind: &str| run.join(format!("{guest}.{kind}"));
        GuestFiles {
            record: folder.join("guest.json"),
            pid: folder.join("pid"),
            rebooting: folder.join("rebooting"),
            incoming: folder.join("incoming.json"),
            sender: folder.join("sender.json"),
            sending: folder.join("sending.json"),
            moving: folder.join("moving.json"),
            moved: folder.join("moved.json"),
            host_shutdown: folder.join("host_shutdown"),
            nic_requests: folder.join("nic_requests.json"),
            frozen: folder.join("frozen"),
            paused: folder.join("paused"),
            thaw_lock: folder.join("thaw_lock"),
            powering_off: folder.join("powering_off"),
            found_paused: folder.join("found_paused"),
            growing: folder.join("growing.json"),
            crash_cause: folder.join("crash_cause"),
            capture: socket("n"),
            log: folder.join("qemu.log"),
            console_log: folder.join("console.log"),
            control: socket("q"),
            operator: socket("o"),
            console: socket("c"),
            agent: socket("a"),
            vnc_address: folder.join("vnc_address"),
            seed: folder.join("seed.img"),
            efivars: folder.join("efivars.fd"),
            tpm: folder.join("tpm"),
            folder,
        }
    }

    /// All sockets; each path must fit into an address.
    pub(crate) fn sockets(&self) -> [&Path; 4] {
        [&self.control, &self.operator, &self.console, &self.agent]
    }
}

pub(crate) fn file_error(doing: &'static str, path: &Path, source: io::Error) -> HypervisorError {
    HypervisorError::File { doing, path: path.to_owned(), source }
}

pub(crate) fn gone(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}
