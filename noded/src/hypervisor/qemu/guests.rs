//! The registry of this host's QEMU guests, with their files and logs.

pub(super) mod agent;
pub(super) mod guest;
pub(super) mod guest_agents;
pub(super) mod io_retry;
pub(super) mod migration_state;
pub(super) mod sending;

use std::{
    collections::BTreeMap,
    fs,
    path::PathBuf,
    sync::{Arc, Mutex, MutexGuard, PoisonError},
};

use muster_host::{FileError, error_chain};
use tokio::runtime::Handle;
use uuid::Uuid;

use super::{
    guests::guest::Guest,
    host::vfio::Vfio,
    state::{
        files::{GuestFiles, file_error, gone},
        logs::LogArchive,
    },
};
use crate::hypervisor::{Consoles, GuestLog, HypervisorError, HypervisorPaths, Logs};

/// The guests that were started and not stopped since.
pub(super) struct Guests {
    /// Holds a directory for each guest.
    pub(super) state: PathBuf,
    /// Holds their sockets.
    pub(super) run: PathBuf,
    pub(super) runtime: Handle,
    pub(super) vfio: Vfio,
    listed: Mutex<BTreeMap<Uuid, Arc<Guest>>>,
    logs: LogArchive,
}

impl Guests {
    /// Creates the directories, and returns an empty registry.
    pub(super) fn open(paths: &HypervisorPaths) -> Result<Self, HypervisorError> {
        let (state, run) = (paths.state.join("qemu"), paths.run.clone());
        for folder in [&state, &run] {
            fs::create_dir_all(folder).map_err(|source| file_error("create", folder, source))?;
        }
        let logs = LogArchive::open(paths.state.join("logs"));
        let vfio = Vfio::new(paths.pci_devices.clone(), paths.host_root.clone());
        Ok(Guests { state, run, vfio, runtime: Handle::current(), listed: Mutex::default(), logs })
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Uuid, Arc<Guest>>> {
        self.listed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(super) fn files(&self, instance: Uuid) -> GuestFiles {
        GuestFiles::of(&self.state, &self.run, instance)
    }

    pub(super) fn get(&self, instance: Uuid) -> Option<Arc<Guest>> {
        self.lock().get(&instance).cloned()
    }

    pub(super) fn get_up(&self, instance: Uuid) -> Option<Arc<Guest>> {
        self.get(instance).filter(|guest| !guest.has_ended())
    }

    pub(super) fn require_up(&self, instance: Uuid) -> Result<Arc<Guest>, HypervisorError> {
        self.get_up(instance).ok_or(HypervisorError::NotRunning(instance))
    }

    /// Applies a function to each guest. None is unlisted meanwhile.
    pub(super) fn map<T>(&self, each: impl Fn(&Arc<Guest>) -> T) -> Vec<T> {
        self.lock().values().map(each).collect()
    }

    pub(super) fn insert(&self, guest: Arc<Guest>) {
        self.lock().insert(guest.instance, guest);
    }

    /// Stops reporting a guest, and leaves its files.
    pub(super) fn unlist(&self, instance: Uuid) {
        self.lock().remove(&instance);
    }

    /// Changes a guest that is up. Does nothing for one that is down, or that exits before the change is complete.
    pub(super) fn if_up(
        &self,
        instance: Uuid,
        change: impl AsyncFnOnce(&Guest) -> Result<(), HypervisorError>,
    ) -> Result<(), HypervisorError> {
        let Some(guest) = self.get_up(instance) else { return Ok(()) };
        let changed = self.runtime.block_on(change(&guest));
        if guest.has_ended() { Ok(()) } else { changed }
    }

    /// Returns the PCI devices of a guest once it has ended, because nobody may ever stop it.
    pub(super) async fn release_devices(self: Arc<Self>, guest: Arc<Guest>) {
        guest.ended().await;
        let (vfio, folder, instance) = (self.vfio.clone(), guest.files.folder.clone(), guest.instance);
        let is_replaced = move || self.get(instance).is_none_or(|listed| !Arc::ptr_eq(&listed, &guest));
        if let Ok(Err(error)) = tokio::task::spawn_blocking(move || vfio.release(&folder, is_replaced)).await
        {
            tracing::error!(guest = %instance, %error, "cannot return a guest's PCI devices to the host");
        }
    }

    /// Forgets a guest that is down, and archives its logs.
    pub(super) fn forget(&self, instance: Uuid) -> Result<(), HypervisorError> {
        let files = self.files(instance);
        // The devices stay free for other guests even if the host's driver does not take them.
        if let Err(error) = self.vfio.release(&files.folder, || false) {
            tracing::error!(guest = %instance, %error, "cannot return a guest's PCI devices to the host");
        }
        // A full disk must not keep a guest from being stopped.
        if let Err(error) = self.logs.save(instance, &files) {
            tracing::warn!(guest = %instance, error = error_chain(&error), "cannot archive a guest's logs");
        }
        for socket in files.sockets().into_iter().chain([&*files.capture]) {
            gone(fs::remove_file(socket)).map_err(|source| file_error("remove", socket, source))?;
        }
        // The TPM's emulator may save its state once more after QEMU has exited.
        gone(fs::remove_dir_all(&files.folder).or_else(|_| fs::remove_dir_all(&files.folder)))
            .map_err(|source| file_error("remove", &files.folder, source))?;
        self.unlist(instance);
        Ok(())
    }
}

impl Logs for Guests {
    fn remove(&self, instance: Uuid) -> Result<(), muster_host::FileError> {
        self.logs.remove(instance)
    }

    fn log(&self, instance: Uuid) -> Result<GuestLog, FileError> {
        self.logs.read(instance, &self.files(instance))
    }
}

impl Consoles for Guests {
    fn console(&self, instance: Uuid) -> Result<PathBuf, HypervisorError> {
        let guest = self.require_up(instance)?;
        if guest.spec().is_some_and(|spec| !spec.hv.serial_console) {
            return Err(HypervisorError::NoSerialPort(instance));
        }
        Ok(guest.files.console.clone())
    }
}
