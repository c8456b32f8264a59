//! The QEMU hypervisor as the node sees it: builds its parts, and passes each call to one of them.

use std::{
    sync::{Arc, atomic::Ordering},
    time::Duration,
};

use muster_core::{calls::HotplugChange, spec::DiskSpec};
use muster_host::{FileError, lock, remove_file_durably};
use tokio::time::{Instant, timeout_at};
use uuid::Uuid;

use super::{
    argv::StartMode,
    block::{test_writes, volumes::Volumes},
    capture::Capturer,
    disk_move::DiskMover,
    disks,
    guests::{
        Guests,
        guest::{Guest, State},
    },
    host::machine::MachineTypeCache,
    hotplug,
    lifecycle::{
        host_shutdown,
        launch::{self, Launcher},
        reboot, shutdown,
    },
    migration::{self, Migrations},
    mirror::{Mirroring, carry_over},
    resume,
    state::{
        files::file_error,
        record::Ended,
        replicas::{
            Records,
            saved::{self, SavedBitmaps},
        },
    },
    stats,
};
use crate::{
    cancel::Cancel,
    disk_data::pattern::Block,
    hypervisor::{
        Captures, Consoles, DiskMoves, GuestAgents, GuestEnd, GuestReport, Hypervisor, HypervisorError,
        HypervisorKind, HypervisorPaths, LiveMigration, Logs, MirrorReport, Mirrors, RunState, Screens,
        StartRequest, Stopped,
    },
    storage::{DiskStores, file_uuid, names},
};

/// How long guests that are found again may take to tell what they do, all together; those that take longer are taken to
/// run.
const FOUND_LIMIT: Duration = Duration::from_secs(5);

/// The QEMU hypervisor, with all its guests on this host.
pub(in crate::hypervisor) struct Qemu {
    guests: Arc<Guests>,
    volumes: Volumes,
    records: Arc<Records>,
    launcher: Arc<Launcher>,
    mirroring: Mirroring,
    migrations: Migrations,
    disk_mover: DiskMover,
    capturer: Capturer,
}

impl Qemu {
    /// Finds the guests that run, and those that ended while no daemon was there. `changed` is called at each change of
    /// a guest's state.
    pub(in crate::hypervisor) async fn open(
        places: &HypervisorPaths,
        disks: DiskStores,
        changed: Arc<dyn Fn() + Send + Sync>,
    ) -> Result<Self, HypervisorError> {
        let guests = Arc::new(Guests::open(places)?);
        let records = Arc::new(Records::open(places.state.join("mirrors"), Arc::clone(&changed))?);
        let folder = guests.files(saved::DIRECTORY).folder;
        let saved = Arc::new(SavedBitmaps { folder, stores: disks.clone() });
        let volumes = Volumes { stores: disks, users: places.users.clone(), images: places.images.clone() };
        let launcher = Arc::new(Launcher {
            guests: Arc::clone(&guests),
            volumes: volumes.clone(),
            records: Arc::clone(&records),
            saved: Arc::clone(&saved),
            machine_types: MachineTypeCache::default(),
            images: places.images.clone(),
            changed,
        });
        for name in names(&guests.state).map_err(|source| file_error("list", &guests.state, source))? {
            if let Some(instance) = file_uuid(&name).filter(|it| *it != saved::DIRECTORY) {
                launcher.find(instance)?;
            }
        }
        let deadline = Instant::now() + FOUND_LIMIT;
        for guest in guests.map(Arc::clone) {
            if timeout_at(deadline, guest.known()).await.is_err() {
                tracing::warn!(guest = %guest.instance, "a guest did not report its state in time");
            }
        }
        Ok(Qemu {
            mirroring: Mirroring {
                saved,
                guests: Arc::clone(&guests),
                records: Arc::clone(&records),
                volumes: volumes.clone(),
                certificates: places.certificates.clone(),
            },
            migrations: Migrations {
                guests: Arc::clone(&guests),
                launcher: Arc::clone(&launcher),
                users: places.users.clone(),
                certificates: places.certificates.clone(),
            },
            disk_mover: DiskMover { guests: Arc::clone(&guests), volumes: volumes.clone() },
            capturer: Capturer { guests: Arc::clone(&guests), volumes: volumes.clone() },
            guests,
            volumes,
            records,
            launcher,
        })
    }

    /// Records that a guest that is up is being shut down for its host.
    pub(in crate::hypervisor) fn begin_host_shutdown(&self, instance: Uuid) {
        if let Some(guest) = self.guests.get_up(instance) {
            host_shutdown::mark(&guest);
        }
    }

    /// Removes that record of a guest that is still up.
    pub(in crate::hypervisor) fn abandon_host_shutdown(&self, instance: Uuid) -> Result<(), FileError> {
        let guest =
            self.guests.get(instance).filter(|guest| !guest.has_ended() && host_shutdown::was_cause(guest));
        guest.map_or(Ok(()), |guest| remove_file_durably(&guest.files.host_shutdown))
    }

    pub(in crate::hypervisor) fn has_halted(&self, instance: Uuid) -> bool {
        self.guests.get(instance).is_some_and(|guest| guest.has_halted.load(Ordering::SeqCst))
    }

    pub(in crate::hypervisor) fn recorded_replicas(&self) -> Vec<MirrorReport> {
        self.records.report_all()
    }

    /// Starts a guest that is down. One with saved dirty bitmaps gets them before it can write.
    async fn launch(&self, request: &StartRequest, cancel: &Cancel) -> Result<(), HypervisorError> {
        let mut lags = Vec::new();
        for disk in &request.guest.disks {
            lags.extend(self.launcher.saved.take(disk.volume.name)?);
        }
        let begin = if request.paused || !lags.is_empty() { StartMode::Paused } else { StartMode::Running };
        self.launcher.launch_or_none(request, begin, cancel).await?;
        if lags.is_empty() {
            return Ok(());
        }
        let guest = self.guests.require_up(request.guest.uuid)?;
        carry_over::load(&guest, &lags).await;
        if request.paused { Ok(()) } else { resume::resume(&guest, cancel).await }
    }
}

impl Hypervisor for Qemu {
    fn kind(&self) -> HypervisorKind {
        HypervisorKind::Qemu
    }

    fn knows(&self, instance: Uuid) -> bool {
        self.guests.get(instance).is_some()
    }

    fn start(&self, request: &StartRequest, cancel: &Cancel) -> Result<(), HypervisorError> {
        self.guests.runtime.block_on(async {
            if let Some(guest) = self.guests.get(request.guest.uuid) {
                if launch::still_runs(&guest, cancel).await?
                    && launch::is_current_generation(&guest, request).await?
                {
                    return if request.paused { Ok(()) } else { resume::for_start(&guest, cancel).await };
                }
                shutdown::remove(&self.guests, &guest).await?;
            }
            self.launch(request, cancel).await
        })
    }

    fn check_restart(&self, request: &StartRequest) -> Result<(), HypervisorError> {
        let Some(running) = self.guests.get_up(request.guest.uuid).and_then(|guest| guest.spec()) else {
            return Ok(());
        };
        self.guests.runtime.block_on(self.launcher.check_restart(request, &running))
    }

    fn resume(&self, instance: Uuid, cancel: &Cancel) -> Result<(), HypervisorError> {
        let guest = self.guests.get(instance).ok_or(HypervisorError::NotRunning(instance))?;
        self.guests.runtime.block_on(resume::resume(&guest, cancel))
    }

    fn kill(&self, instance: Uuid) -> Result<(), HypervisorError> {
        let Some(guest) = self.guests.get(instance) else { return Ok(()) };
        self.guests.runtime.block_on(shutdown::killed(&guest))?;
        // Its copies are what another node's guest has made of them.
        self.records.forget(|_, known| known.instance == instance)?;
        self.records.drop_guards(|of, _| of == instance);
        self.guests.forget(instance)
    }

    fn stop(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<Stopped, HypervisorError> {
        let Some(guest) = self.guests.get(instance) else {
            return Ok(Stopped { end: GuestEnd::Absent, warnings: Vec::new() });
        };
        let (end, unwritten) = self.guests.runtime.block_on(async {
            tokio::select! {
                stopped = shutdown::power_off(&guest, limit) => stopped,
                () = cancel.told() => Err(HypervisorError::Cancelled(instance)),
            }
        })?;
        let lost = |cause| {
            format!("the guest was forced off and its unwritten data is lost: it was paused by {cause}")
        };
        let warnings = migration::receiver_output(&guest).into_iter().chain(unwritten.map(lost)).collect();
        self.guests.forget(instance)?;
        Ok(Stopped { end, warnings })
    }

    fn shut_down(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<(), HypervisorError> {
        self.guests.if_up(instance, async |guest| {
            tokio::select! {
                ended = shutdown::without_force(guest, limit) => ended,
                () = cancel.told() => Err(HypervisorError::Cancelled(instance)),
            }
        })
    }

    fn stop_for_host(&self, instance: Uuid, limit: Duration) -> Result<bool, HypervisorError> {
        let Some(guest) = self.guests.get_up(instance) else { return Ok(true) };
        self.guests.runtime.block_on(host_shutdown::shut_down(&guest, limit))
    }

    fn hotplug(
        &self,
        instance: Uuid,
        change: &HotplugChange,
        cancel: &Cancel,
    ) -> Result<(), HypervisorError> {
        self.guests.if_up(instance, async |guest| {
            hotplug::change_devices(&self.volumes, guest, change, cancel).await
        })
    }

    fn open_disk(&self, instance: Uuid, disk: &DiskSpec) -> Result<(), HypervisorError> {
        self.guests.if_up(instance, async |guest| disks::open_volume(&self.volumes, guest, disk).await)
    }

    fn close_disk(&self, instance: Uuid, volume: Uuid) -> Result<(), HypervisorError> {
        self.guests.if_up(instance, async |guest| disks::close_volume(guest, volume).await)
    }

    fn reboot(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<bool, HypervisorError> {
        let guest = self.guests.require_up(instance)?;
        self.guests.runtime.block_on(reboot::reboot(&guest, limit, cancel))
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
                memory_mib: lock(&guest.sample.balloon_mib).map_or(memory_mib, |mib| mib.min(memory_mib)),
                vcpus,
                generation,
                spec,
                vnc_address,
                io_error,
                stats,
                disk_io,
                crash_cause: guest.crash_cause(),
            }
        };
        Ok(self.guests.map(report))
    }

    fn consoles(&self) -> Option<&dyn Consoles> {
        Some(&*self.guests)
    }

    fn write_blocks(
        &self,
        instance: Uuid,
        disk: Uuid,
        blocks: &[Block],
    ) -> Result<Duration, HypervisorError> {
        let guest = self.guests.require_up(instance)?;
        self.guests.runtime.block_on(test_writes::write(&guest, disk, blocks))
    }

    fn screens(&self) -> Option<&dyn Screens> {
        Some(&*self.guests)
    }

    fn logs(&self) -> Option<&dyn Logs> {
        Some(&*self.guests)
    }

    fn agents(&self) -> Option<&dyn GuestAgents> {
        Some(&*self.guests)
    }

    fn moves(&self) -> Result<&dyn LiveMigration, HypervisorError> {
        Ok(&self.migrations)
    }

    fn captures(&self) -> Option<&dyn Captures> {
        Some(&self.capturer)
    }

    fn disk_moves(&self) -> &dyn DiskMoves {
        &self.disk_mover
    }

    fn mirrors(&self) -> Option<&dyn Mirrors> {
        Some(&self.mirroring)
    }
}
