//! Dispatch to a node's hypervisors: a start names its hypervisor, and every other call goes to the one that has the
//! guest.

use std::{os::unix::net::UnixStream, path::PathBuf, sync::Arc};

use muster_host::FileError;
use uuid::Uuid;

use super::{
    GuestLog, GuestReport, Hypervisor, HypervisorError, HypervisorKind, Mirrors, fake::Fake, qemu::Qemu,
};
use crate::{guest_users::GuestUsers, storage::DiskStores};

/// The directories in which hypervisors store their files.
#[derive(Debug, Clone)]
pub struct HypervisorPaths {
    /// What must survive a restart.
    pub state: PathBuf,
    pub run: PathBuf,
    /// The link to the directory that has the node's data certificate; there may be none.
    pub certificates: PathBuf,
    /// The directory of uploaded images.
    pub images: PathBuf,
    pub users: GuestUsers,
    /// The host's root directory, and the devices there that guests can get.
    pub host_root: PathBuf,
    pub pci_devices: muster_host::PciMap,
}

/// The hypervisors of this node.
pub struct Hypervisors {
    fake: Fake,
    qemu: Qemu,
}

impl Hypervisors {
    /// Whether a guest has a volume open; `None` if the record of some guest is lost.
    pub(crate) fn has_open(&self, volume: Uuid) -> Option<bool> {
        let (mut guests, problems) = self.states();
        guests.retain(GuestReport::is_up);
        let is_open = guests
            .iter()
            .flat_map(|guest| &guest.spec)
            .any(|spec| spec.disks.iter().any(|disk| disk.volume.name == volume))
            || guests.iter().any(|guest| self.move_targets(guest.instance).contains(&volume));
        (is_open || (problems.is_empty() && guests.iter().all(|guest| guest.spec.is_some())))
            .then_some(is_open)
    }

    /// Opens them all and finds the guests that run; `changed` is called whenever a guest's state changes by itself.
    ///
    /// # Errors
    /// When a directory can't be made or read.
    pub async fn open(
        places: &HypervisorPaths,
        disks: &DiskStores,
        changed: Arc<dyn Fn() + Send + Sync>,
    ) -> Result<Self, HypervisorError> {
        let fake = Fake::open(places.state.join("guests"), disks.clone())?;
        let qemu = Qemu::open(places, disks.clone(), changed).await?;
        Ok(Hypervisors { fake, qemu })
    }

    /// The hypervisor of a kind: for guests that are started.
    pub fn of_kind(&self, kind: HypervisorKind) -> &dyn Hypervisor {
        match kind {
            HypervisorKind::Fake => &self.fake,
            HypervisorKind::Qemu => &self.qemu,
        }
    }

    fn all(&self) -> impl Iterator<Item = &dyn Hypervisor> {
        HypervisorKind::ALL.into_iter().map(|kind| self.of_kind(kind))
    }

    pub(crate) fn remove_logs(&self, instance: Uuid) -> Result<(), muster_host::FileError> {
        self.all().filter_map(Hypervisor::logs).try_for_each(|logs| logs.remove(instance))
    }

    /// Returns the hypervisor that has a guest, up or ended. `None` if it was stopped or never ran here: each caller
    /// decides what that means for its call.
    pub fn of_guest(&self, instance: Uuid) -> Option<&dyn Hypervisor> {
        self.all().find(|hypervisor| hypervisor.knows(instance))
    }

    /// Returns the hypervisor of a guest, for a call that cannot succeed without the guest.
    ///
    /// # Errors
    /// When no hypervisor has it.
    pub fn require_guest(&self, instance: Uuid) -> Result<&dyn Hypervisor, HypervisorError> {
        self.of_guest(instance).ok_or(HypervisorError::NotRunning(instance))
    }

    /// Lists the new volumes of a guest's disk move that has not ended.
    pub(crate) fn move_targets(&self, instance: Uuid) -> Vec<Uuid> {
        self.of_guest(instance).map(|it| it.disk_moves().targets(instance)).unwrap_or_default()
    }

    /// What mirrors guests' disks. (A guest that is down is not known any more, and its copies are.)
    ///
    /// # Errors
    /// When nothing here does.
    pub fn mirrors(&self) -> Result<&dyn Mirrors, HypervisorError> {
        self.all().find_map(Hypervisor::mirrors).ok_or(HypervisorError::NoMirrors)
    }

    /// Lists the recorded states of the replicas of all disks, including those of stopped guests.
    pub(crate) fn recorded_replicas(&self) -> Vec<super::MirrorReport> {
        self.qemu.recorded_replicas()
    }

    /// Kills and forgets the guests of the past: those of a lower generation than an instance has now.
    ///
    /// # Errors
    /// The first failure, when all were tried.
    pub fn kill_past(&self, present: &[(Uuid, u64)]) -> Result<(), HypervisorError> {
        let (guests, _) = self.states();
        let mut killed = Ok(());
        for GuestReport { instance, generation, .. } in guests {
            if present.iter().any(|(of, now)| *of == instance && generation < *now)
                && let Some(hypervisor) = self.of_guest(instance)
            {
                tracing::warn!(guest = %instance, generation, "killing a stale guest");
                killed = killed.and(hypervisor.kill(instance));
            }
        }
        killed
    }

    /// Makes a guest that is up count as shut down for its host, however it ends from now on. A fake guest needs no notice,
    /// because it never ends by itself.
    pub fn begin_host_shutdown(&self, instance: Uuid) {
        self.qemu.begin_host_shutdown(instance);
    }

    /// Reverts [`Hypervisors::begin_host_shutdown`] for a guest that is still up.
    ///
    /// # Errors
    /// When its marker cannot be removed.
    pub fn abandon_host_shutdown(&self, instance: Uuid) -> Result<(), FileError> {
        self.qemu.abandon_host_shutdown(instance)
    }

    /// Whether a guest has halted and is about to exit. Its mirrors are being ended and look broken, so it must not be
    /// reported as running, or the master would mark its replicas stale.
    pub fn has_halted(&self, instance: Uuid) -> bool {
        self.qemu.has_halted(instance)
    }

    /// The guests of all hypervisors, by uuid; those of one that can't tell are left out, and why is told beside.
    pub fn states(&self) -> (Vec<GuestReport>, Vec<HypervisorError>) {
        let (mut guests, mut problems) = (Vec::new(), Vec::new());
        for hypervisor in self.all() {
            match hypervisor.states() {
                Ok(states) => guests.extend(states),
                Err(error) => problems.push(error),
            }
        }
        guests.sort_by_key(|guest| guest.instance);
        (guests, problems)
    }

    /// Whether a guest has its memory and its disks.
    pub fn is_up(&self, instance: Uuid) -> bool {
        self.states().0.iter().any(|guest| guest.instance == instance && guest.is_up())
    }

    /// The socket of a guest's console.
    ///
    /// # Errors
    /// When the guest does not run, or can't have one.
    pub fn console(&self, instance: Uuid) -> Result<PathBuf, HypervisorError> {
        if !self.is_up(instance) {
            return Err(HypervisorError::NotRunning(instance));
        }
        let hypervisor = self.require_guest(instance)?;
        match hypervisor.consoles() {
            Some(consoles) => consoles.console(instance),
            None => Err(HypervisorError::NoConsole(hypervisor.kind())),
        }
    }

    /// Opens a connection to a guest's screen. Blocks.
    ///
    /// # Errors
    /// When the guest does not run, or has no screen.
    pub fn screen(&self, instance: Uuid) -> Result<UnixStream, HypervisorError> {
        if !self.is_up(instance) {
            return Err(HypervisorError::NotRunning(instance));
        }
        let hypervisor = self.require_guest(instance)?;
        hypervisor.screens().ok_or(HypervisorError::NoScreen(hypervisor.kind()))?.screen(instance)
    }

    /// Reads a guest's logs from every hypervisor that keeps some, since none knows a guest that was stopped. Blocks.
    ///
    /// # Errors
    /// When a log exists and cannot be read.
    pub fn log(&self, instance: Uuid) -> Result<GuestLog, FileError> {
        let mut all = GuestLog::default();
        for logs in self.all().filter_map(Hypervisor::logs) {
            let GuestLog { console, hypervisor } = logs.log(instance)?;
            all.console.extend(console);
            all.hypervisor.extend(hypervisor);
        }
        Ok(all)
    }
}
