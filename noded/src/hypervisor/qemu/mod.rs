//! The QEMU hypervisor. Each guest is a separate process that outlives this daemon and is found again by its command
//! line.

mod agent;
mod argv;
mod block_jobs;
mod disk_io;
mod disk_move;
mod disks;
mod files;
mod firmware;
mod graph;
mod guest;
mod guest_agents;

mod host_shutdown;
mod hotplug;
mod io_errors;
mod launch;
mod live_migration;
mod logs;
mod machine;
mod media;
mod migration;
mod mirror;
mod probe;
mod quiesce;
mod reboot;
mod record;
mod released;
mod resume;
mod run_state;
mod screen;
mod shutdown;
mod snapshot;
mod stack;
mod stats;
mod vnc;

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex, MutexGuard, PoisonError},
    time::Duration,
};

use muster_core::{calls::HotplugChange, spec::DiskSpec};
use muster_host::{FileError, error_chain};
use tokio::{
    runtime::Handle,
    time::{Instant, timeout, timeout_at},
};
use uuid::Uuid;

use self::{
    argv::StartMode,
    files::GuestFiles,
    guest::{Guest, State},
    logs::LogArchive,
    machine::MachineTypeCache,
    record::{Ended, Record},
};
use super::{
    Captures, Consoles, DiskMoves, GuestAgents, GuestLog, GuestReport, Hypervisor, HypervisorError,
    HypervisorKind, LiveMigration, Logs, Mirrors, RunState, Screens, StartRequest, all::HypervisorPaths,
};
use crate::{
    cancel::Cancel,
    guest_users::GuestUsers,
    program_log::tail,
    qmp::{Qmp, command::Command, reply::VmStatus},
    storage::{DiskStores, file_uuid, names},
};

pub use self::{agent::parse_agent_interfaces, quiesce::thaw_guard_main};

const PROGRAM: &str = "qemu-system-x86_64";
/// How long QEMU may take to serve its control socket: it opens the disks before.
const SERVE_LIMIT: Duration = Duration::from_secs(30);
/// How long guests that are found again may take to tell what they do, all together; those that take longer are taken to
/// run.
const FOUND_LIMIT: Duration = Duration::from_secs(5);
/// How long the mirrors of a guest that is stopped by force may take to end: long enough for a peer that hangs to be cut off.
const MIRRORS_LIMIT: Duration = Duration::from_secs(10);
/// The longest path of a socket: what its address has room for, without the NUL at the end.
const SOCKET_PATH_BYTES_MAX: usize = 107;

/// The QEMU hypervisor, with all its guests on this host.
pub(super) struct Qemu {
    /// Holds a directory for each guest.
    state: PathBuf,
    run: PathBuf,
    /// Leads to the certificates by which nodes know each other's data.
    certificates: PathBuf,
    disks: DiskStores,
    users: GuestUsers,
    runtime: Handle,
    machine_types: MachineTypeCache,
    guests: Mutex<BTreeMap<Uuid, Arc<Guest>>>,
    /// What is known of copies of its guests' disks.
    records: Arc<mirror::Records>,
    logs: LogArchive,
    changed: Arc<dyn Fn() + Send + Sync>,
}

fn file_error(doing: &'static str, path: &Path, source: io::Error) -> HypervisorError {
    HypervisorError::File { doing, path: path.to_owned(), source }
}

impl Qemu {
    /// Finds the guests that run, and those that ended while no daemon was there. `changed` is called at each change of
    /// a guest's state.
    pub(super) async fn open(
        places: &HypervisorPaths,
        disks: DiskStores,
        changed: Arc<dyn Fn() + Send + Sync>,
    ) -> Result<Self, HypervisorError> {
        let HypervisorPaths { run, certificates, users, .. } = places.clone();
        let state = places.state.join("qemu");
        for folder in [&state, &run] {
            fs::create_dir_all(folder).map_err(|source| file_error("create", folder, source))?;
        }
        let runtime = Handle::current();
        let records = Arc::new(mirror::Records::open(places.state.join("mirrors"), Arc::clone(&changed))?);
        let (machine_types, guests) = Default::default();
        let logs = LogArchive::open(places.state.join("logs"));
        let qemu = Qemu {
            state,
            run,
            certificates,
            disks,
            users,
            runtime,
            machine_types,
            guests,
            records,
            logs,
            changed,
        };
        for name in names(&qemu.state).map_err(|source| file_error("list", &qemu.state, source))? {
            if let Some(instance) = file_uuid(&name) {
                qemu.find(instance)?;
            }
        }
        let guests: Vec<Arc<Guest>> = qemu.lock().values().cloned().collect();
        let deadline = Instant::now() + FOUND_LIMIT;
        for guest in guests {
            if timeout_at(deadline, guest.known()).await.is_err() {
                tracing::warn!(guest = %guest.instance, "a guest did not report its state in time");
            }
        }
        Ok(qemu)
    }

    /// Takes a guest over from an earlier daemon.
    fn find(&self, instance: Uuid) -> Result<(), HypervisorError> {
        let files = self.files(instance);
        let record = match Record::read(&files, |old| self.upgrade_record(&files, &old)) {
            Ok(record) => record,
            // With the stand-in below, the master could have a healthy guest killed.
            Err(error) if !error.is_damage() => return Err(error.into()),
            Err(error) => {
                let error = error_chain(&error);
                tracing::error!(guest = %instance, error, "cannot read a guest's record");
                Some(Record::salvage(&files, instance))
            }
        };
        match record {
            Some(record) => snapshot::clear_leftovers(self.adopt(files, record), self.disks.clone()),
            // The daemon died before there was a process.
            None => self.forget(instance)?,
        }
        Ok(())
    }

    fn files(&self, instance: Uuid) -> GuestFiles {
        GuestFiles::of(&self.state, &self.run, instance)
    }

    fn lock(&self) -> MutexGuard<'_, BTreeMap<Uuid, Arc<Guest>>> {
        self.guests.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn adopt(&self, files: GuestFiles, record: Record) -> Arc<Guest> {
        let instance = record.instance;
        let guest = Guest::watch(files, record, Arc::clone(&self.records), Arc::clone(&self.changed));
        if !guest.has_ended() {
            tokio::spawn(hotplug::watch(Arc::clone(&guest), Arc::clone(&self.changed)));
            tokio::spawn(io_errors::auto_resume(Arc::clone(&guest), self.disks.clone()));
            tokio::spawn(stats::watch(Arc::clone(&guest)));
            quiesce::recover(&guest);
        }
        self.lock().insert(instance, Arc::clone(&guest));
        guest
    }

    fn guest(&self, instance: Uuid) -> Option<Arc<Guest>> {
        self.lock().get(&instance).cloned()
    }

    /// Waits until a guest that was started has told what it does.
    async fn serves(&self, guest: &Guest, cancel: &Cancel) -> Result<(), HypervisorError> {
        let instance = guest.instance;
        let failed = |words: String| HypervisorError::Start { instance, words };
        tokio::select! {
            served = timeout(SERVE_LIMIT, guest.qmp()) => match served {
                Ok(Some(_)) => Ok(()),
                Ok(None) => Err(failed(format!("{PROGRAM} exited{}", tail(&guest.files.log)))),
                Err(_) => {
                    let seconds = SERVE_LIMIT.as_secs();
                    let output = tail(&guest.files.log);
                    Err(failed(format!("it did not respond on its control socket within {seconds} s{output}")))
                }
            },
            () = cancel.told() => Err(HypervisorError::Cancelled(instance)),
        }
    }

    /// Whether a guest that was started before runs.
    async fn still_runs(&self, guest: &Guest, cancel: &Cancel) -> Result<bool, HypervisorError> {
        if guest.has_ended() {
            return Ok(false);
        }
        match self.serves(guest, cancel).await {
            Ok(()) => Ok(true),
            // It has shut down at this moment.
            Err(HypervisorError::Start { .. }) if guest.has_ended() => Ok(false),
            Err(error) => Err(error),
        }
    }

    /// Ends and forgets a guest.
    async fn end(&self, guest: &Guest) -> Result<(), HypervisorError> {
        Self::force(guest).await?;
        self.forget(guest.instance)
    }

    /// Launches a guest; one that does not start is forgotten.
    async fn launch_or_none(
        &self,
        request: &StartRequest,
        begin: StartMode,
        cancel: &Cancel,
    ) -> Result<(), HypervisorError> {
        let launched = self.launch(request, begin, cancel).await;
        if launched.is_err() {
            match self.guest(request.guest.uuid) {
                Some(guest) => self.end(&guest).await?,
                None => self.forget(request.guest.uuid)?,
            }
        }
        launched
    }

    /// Whether a guest that is up is the one that is to be: no earlier one, none that awaits another's state, and none
    /// that has just shut down.
    async fn is_current_generation(guest: &Guest, request: &StartRequest) -> Result<bool, HypervisorError> {
        if guest.generation < request.guest.generation {
            tracing::warn!(guest = %request.guest.uuid, "killing a stale guest before starting it again");
            return Ok(false);
        }
        let client = Self::control(guest).await?;
        let status = status(guest, &client).await?;
        if status == VmStatus::Shutdown {
            // Its mirrors are being ended in order.
            let _forced_where_late = timeout(MIRRORS_LIMIT, guest.ended()).await;
        }
        Ok(!matches!(status, VmStatus::Inmigrate | VmStatus::Shutdown))
    }

    /// The control connection of a guest that is up.
    async fn control(guest: &Guest) -> Result<Arc<Qmp>, HypervisorError> {
        let instance = guest.instance;
        let silent = |_| {
            let words =
                format!("it did not respond on its control socket within {} s", SERVE_LIMIT.as_secs());
            HypervisorError::Control { instance, words }
        };
        let client = timeout(SERVE_LIMIT, guest.qmp()).await.map_err(silent)?;
        client.ok_or(HypervisorError::NotRunning(instance))
    }

    /// Changes a guest that is up. Does nothing for one that is down, or that exits before the change is complete.
    fn if_up(
        &self,
        instance: Uuid,
        change: impl AsyncFnOnce(&Guest) -> Result<(), HypervisorError>,
    ) -> Result<(), HypervisorError> {
        let Some(guest) = self.guest(instance).filter(|guest| !guest.has_ended()) else { return Ok(()) };
        let changed = self.runtime.block_on(change(&guest));
        if guest.has_ended() { Ok(()) } else { changed }
    }

    /// Forgets a guest that is down, and archives its logs.
    fn forget(&self, instance: Uuid) -> Result<(), HypervisorError> {
        let files = self.files(instance);
        // A full disk must not keep a guest from being stopped.
        if let Err(error) = self.logs.save(instance, &files) {
            tracing::warn!(guest = %instance, error = error_chain(&error), "cannot archive a guest's logs");
        }
        for socket in files.sockets().into_iter().chain([&*files.capture]) {
            gone(fs::remove_file(socket)).map_err(|source| file_error("remove", socket, source))?;
        }
        gone(fs::remove_dir_all(&files.folder))
            .map_err(|source| file_error("remove", &files.folder, source))?;
        self.lock().remove(&instance);
        Ok(())
    }
}

/// Executes a command; what QEMU refuses is told as the guest's.
async fn ask<R>(guest: &Guest, client: &Qmp, command: Command<R>) -> Result<R, HypervisorError> {
    client.run(command).await.map_err(|error| guest.control_error(&error))
}

/// Queries a guest's run state.
async fn status(guest: &Guest, client: &Qmp) -> Result<VmStatus, HypervisorError> {
    run_state::query(client).await.map_err(|error| guest.control_error(&error))
}

fn gone(removed: io::Result<()>) -> io::Result<()> {
    match removed {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

impl Hypervisor for Qemu {
    fn kind(&self) -> HypervisorKind {
        HypervisorKind::Qemu
    }

    fn knows(&self, instance: Uuid) -> bool {
        self.lock().contains_key(&instance)
    }

    fn start(&self, request: &StartRequest, cancel: &Cancel) -> Result<(), HypervisorError> {
        let begin = if request.paused { StartMode::Paused } else { StartMode::Running };
        self.runtime.block_on(async {
            if let Some(guest) = self.guest(request.guest.uuid) {
                if self.still_runs(&guest, cancel).await?
                    && Self::is_current_generation(&guest, request).await?
                {
                    return if request.paused { Ok(()) } else { resume::for_start(&guest, cancel).await };
                }
                self.end(&guest).await?;
            }
            self.launch_or_none(request, begin, cancel).await
        })
    }

    fn resume(&self, instance: Uuid, cancel: &Cancel) -> Result<(), HypervisorError> {
        let guest = self.guest(instance).ok_or(HypervisorError::NotRunning(instance))?;
        self.runtime.block_on(resume::resume(&guest, cancel))
    }

    fn kill(&self, instance: Uuid) -> Result<(), HypervisorError> {
        let Some(guest) = self.guest(instance) else { return Ok(()) };
        self.runtime.block_on(Self::killed(&guest))?;
        // Its copies are what another node's guest has made of them.
        self.records.forget(|_, known| known.instance == instance)?;
        self.records.drop_guards(|of, _| of == instance);
        self.forget(instance)
    }

    fn stop(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<Vec<String>, HypervisorError> {
        let Some(guest) = self.guest(instance) else { return Ok(Vec::new()) };
        let unwritten = self.runtime.block_on(async {
            tokio::select! {
                stopped = Self::power_off(&guest, limit) => stopped,
                () = cancel.told() => Err(HypervisorError::Cancelled(instance)),
            }
        })?;
        let lost = |cause| {
            format!("the guest was forced off and its unwritten data is lost: it was paused by {cause}")
        };
        let warnings =
            live_migration::receiver_output(&guest).into_iter().chain(unwritten.map(lost)).collect();
        self.forget(instance)?;
        Ok(warnings)
    }

    fn stop_for_host(&self, instance: Uuid, limit: Duration) -> Result<bool, HypervisorError> {
        let Some(guest) = self.guest(instance).filter(|guest| !guest.has_ended()) else { return Ok(true) };
        self.runtime.block_on(self.shut_down_for_host(&guest, limit))
    }

    fn hotplug(
        &self,
        instance: Uuid,
        change: &HotplugChange,
        cancel: &Cancel,
    ) -> Result<(), HypervisorError> {
        self.if_up(instance, async |guest| self.change_devices(guest, change, cancel).await)
    }

    fn open_disk(&self, instance: Uuid, disk: &DiskSpec) -> Result<(), HypervisorError> {
        self.if_up(instance, async |guest| self.open_volume(guest, disk).await)
    }

    fn close_disk(&self, instance: Uuid, volume: Uuid) -> Result<(), HypervisorError> {
        self.if_up(instance, async |guest| self.close_volume(guest, volume).await)
    }

    fn reboot(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<(), HypervisorError> {
        let guest = self.guest(instance).filter(|guest| !guest.has_ended());
        let guest = guest.ok_or(HypervisorError::NotRunning(instance))?;
        self.runtime.block_on(reboot::reboot(&guest, limit, cancel))
    }

    fn states(&self) -> Result<Vec<GuestReport>, HypervisorError> {
        let report = |guest: &Arc<Guest>| {
            let io_error = guest.io_errors.cause().filter(|_| !guest.has_ended());
            let state = match guest.state() {
                // It runs for a moment at each retry.
                State::Unknown | State::Running if io_error.is_some() => RunState::Paused,
                State::Unknown | State::Running => RunState::Running,
                State::Paused => RunState::Paused,
                State::Ended(_) if host_shutdown::was_cause(guest) => RunState::HostShutdown,
                State::Ended(Ended::ShutDown) => RunState::ShutDown,
                State::Ended(Ended::Crashed) => RunState::Crashed,
            };
            let (instance, generation, spec) = (guest.instance, guest.generation, guest.spec());
            let (memory_mib, vcpus) = spec.as_ref().map_or((0, 0), |it| (it.be.memory_mib(), it.be.vcpus.0));
            let vnc_address = guest.vnc_address.clone().filter(|_| !guest.has_ended());
            let (stats, disk_io) = (stats::report(guest), guest.disk_io.clone());
            GuestReport {
                instance,
                state,
                memory_mib,
                vcpus,
                generation,
                spec,
                vnc_address,
                io_error,
                stats,
                disk_io,
            }
        };
        Ok(self.lock().values().map(report).collect())
    }

    fn consoles(&self) -> Option<&dyn Consoles> {
        Some(self)
    }

    fn screens(&self) -> Option<&dyn Screens> {
        Some(self)
    }

    fn logs(&self) -> Option<&dyn Logs> {
        Some(self)
    }

    fn agents(&self) -> Option<&dyn GuestAgents> {
        Some(self)
    }

    fn moves(&self) -> Result<&dyn LiveMigration, HypervisorError> {
        Ok(self)
    }

    fn captures(&self) -> Option<&dyn Captures> {
        Some(self)
    }

    fn disk_moves(&self) -> &dyn DiskMoves {
        self
    }

    fn mirrors(&self) -> Option<&dyn Mirrors> {
        Some(self)
    }
}

impl Logs for Qemu {
    fn log(&self, instance: Uuid) -> Result<GuestLog, FileError> {
        self.logs.read(instance, &self.files(instance))
    }
}

impl Consoles for Qemu {
    fn console(&self, instance: Uuid) -> Result<PathBuf, HypervisorError> {
        let guest = self.guest(instance).filter(|guest| !guest.has_ended());
        let guest = guest.ok_or(HypervisorError::NotRunning(instance))?;
        if guest.spec().is_some_and(|spec| !spec.hv.serial_console) {
            return Err(HypervisorError::NoSerialPort(instance));
        }
        Ok(guest.files.console.clone())
    }
}
