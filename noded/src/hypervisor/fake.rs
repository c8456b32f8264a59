//! A fake hypervisor for tests and demonstrations, whose guests are state files and execute nothing.
//!
//! `guests/<uuid>.json` marks a guest as running, and survives a restart of the daemon as a real guest does. A stopped
//! guest has no file. The file can be edited to simulate a guest: `"state"` may be `"crashed"`, `"shut_down"` (by the guest
//! itself) or `"stopped"` (gone without a trace), and `"shutdown_ms": 5000` makes it take that long to shut down. With
//! `"keeps_devices": true` it does not release the devices that are to be unplugged.

#[cfg(test)]
mod tests;

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use muster_core::{
    calls::{DiskMove, HotplugChange},
    params::DiskType,
    spec::{DiskSpec, GuestSpec},
};
use muster_host::{FileError, JsonFormat, lock};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Consoles, DiskMoves, GuestAgents, GuestEnd, GuestReport, HotplugError, Hypervisor, HypervisorError,
    HypervisorKind, LiveMigration, Logs, Mirrors, MoveEnd, RunState, Screens, StartRequest, Stopped,
    hotplug_rules::{Action, disk_label, nic_label},
};
use crate::{
    cancel::Cancel,
    disk_data::pattern::Block,
    hypervisor::Captures,
    progress::ProgressFn,
    storage::{DiskStores, StorageError, file_uuid, names, sync_dir},
};

/// Version 2 adds `spec`.
const FORMAT: JsonFormat = JsonFormat { version: 2 };

/// The state file's content.
#[derive(Serialize, Deserialize)]
struct GuestFile {
    state: FileState,
    name: String,
    memory_mib: u64,
    vcpus: u32,
    /// The volumes for which the guest has a device.
    disks: Vec<Uuid>,
    ip: Option<String>,
    mac: String,
    os: String,
    generation: u64,
    shutdown_ms: u64,
    #[serde(default)]
    keeps_devices: bool,
    /// Missing if a release before 0.2.0 started the guest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    spec: Option<GuestSpec>,
}

impl GuestFile {
    /// Waits as long as a shutdown takes, and returns whether that was within the limit.
    fn shuts_down(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<bool, HypervisorError> {
        let needed = Duration::from_millis(self.shutdown_ms);
        cancel.wait(needed.min(limit)).map_err(|_| HypervisorError::Cancelled(instance))?;
        Ok(needed < limit)
    }

    fn into_report(self, instance: Uuid) -> GuestReport {
        let state = match self.state {
            FileState::Running => RunState::Running,
            FileState::Paused => RunState::Paused,
            FileState::Stopped => RunState::Stopped,
            FileState::Crashed => RunState::Crashed,
            FileState::ShutDown => RunState::ShutDown,
            FileState::HostShutdown => RunState::HostShutdown,
        };
        let GuestFile { memory_mib, vcpus, generation, spec, .. } = self;
        GuestReport {
            instance,
            state,
            memory_mib,
            vcpus,
            generation,
            spec: spec.map(Arc::new),
            vnc_address: None,
            io_error: None,
            stats: None,
            disk_io: None,
            crash_cause: None,
        }
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum FileState {
    Running,
    Paused,
    Stopped,
    Crashed,
    ShutDown,
    HostShutdown,
}

impl FileState {
    fn is_up(self) -> bool {
        match self {
            FileState::Running | FileState::Paused => true,
            FileState::Stopped | FileState::Crashed | FileState::ShutDown | FileState::HostShutdown => false,
        }
    }
}

/// The fake hypervisor.
pub(super) struct Fake {
    folder: PathBuf,
    disks: DiskStores,
    /// The last content of each file with its report, so that a report parses only the files that have changed.
    parsed: Mutex<BTreeMap<Uuid, (Vec<u8>, GuestReport)>>,
}

impl Fake {
    pub(super) fn open(folder: PathBuf, disks: DiskStores) -> Result<Self, HypervisorError> {
        fs::create_dir_all(&folder).map_err(|source| file_error("create", &folder, source))?;
        Ok(Self { folder, disks, parsed: Mutex::default() })
    }

    fn path(&self, instance: Uuid) -> PathBuf {
        self.folder.join(format!("{instance}.json"))
    }

    fn read(&self, path: &Path) -> Result<Option<GuestFile>, HypervisorError> {
        Ok(FORMAT.read(path)?)
    }

    /// Reads the file of a guest, if it is up.
    fn read_up(&self, instance: Uuid) -> Result<Option<GuestFile>, HypervisorError> {
        Ok(self.read(&self.path(instance))?.filter(|kept| kept.state.is_up()))
    }

    /// Fails unless a real guest could open the disk.
    fn check_disk(&self, instance: Uuid, disk: &DiskSpec) -> Result<(), HypervisorError> {
        let opened = self.disks.of_volume(&disk.volume).and_then(|volume| match volume.directory() {
            Some(_) => volume.open_write().map(drop),
            None => volume.address().map(drop),
        });
        opened.map_err(|source| HypervisorError::Disk { instance, source })
    }

    fn write(&self, instance: Uuid, kept: &GuestFile) -> Result<(), HypervisorError> {
        let path = self.path(instance);
        FORMAT.write(&path, kept).map_err(|error| write_error(error, &path))
    }

    fn forget(&self, instance: Uuid) -> Result<(), HypervisorError> {
        let path = self.path(instance);
        match fs::remove_file(&path) {
            Ok(()) => sync_dir(&self.folder).map_err(|source| file_error("sync", &self.folder, source)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            Err(source) => Err(file_error("remove", &path, source)),
        }
    }
}

fn file_error(doing: &'static str, path: &Path, source: io::Error) -> HypervisorError {
    HypervisorError::File { doing, path: path.to_owned(), source }
}

fn write_error(error: FileError, path: &Path) -> HypervisorError {
    file_error("write", path, io::Error::other(error))
}

/// Names the device that the guest's system must release for an action, if any.
fn device_to_release(guest: &GuestSpec, action: Action<'_>) -> Option<String> {
    match action {
        Action::UnplugDisk(disk) => (guest.hv.disk_type != DiskType::ScsiHd).then(|| disk_label(disk)),
        Action::UnplugNic(nic) | Action::ReplaceNic { old: nic, .. } => Some(nic_label(nic)),
        Action::Record
        | Action::Adjust(_)
        | Action::PlugDisk(_)
        | Action::GrowDisk { .. }
        | Action::PlugNic { .. }
        | Action::RewireNic { .. } => None,
    }
}

/// Its guests write nothing, so the master copies their disks.
impl DiskMoves for Fake {
    fn start_move(
        &self,
        disks: &DiskMove,
        _: &dyn Fn() -> Result<(), StorageError>,
        _: u32,
        _: ProgressFn<'_>,
        _: &Cancel,
    ) -> Result<(), HypervisorError> {
        self.read_up(disks.instance)?.map(drop).ok_or(HypervisorError::NotRunning(disks.instance))
    }

    fn end_move(&self, disks: &DiskMove, end: MoveEnd) -> Result<(), HypervisorError> {
        let Some(mut kept) = self.read_up(disks.instance)?.filter(|_| end == MoveEnd::Commit) else {
            return Ok(());
        };
        for (old, new) in &disks.volumes {
            kept.disks.iter_mut().filter(|name| *name == old).for_each(|name| *name = new.name);
        }
        if let Some(spec) = &mut kept.spec {
            disks.apply(spec);
            spec.disks.iter().try_for_each(|disk| self.check_disk(disks.instance, disk))?;
        }
        self.write(disks.instance, &kept)
    }

    fn targets(&self, _instance: Uuid) -> Vec<Uuid> {
        Vec::new()
    }
}

impl Hypervisor for Fake {
    fn check_restart(&self, _: &StartRequest) -> Result<(), HypervisorError> {
        Ok(())
    }

    fn kind(&self) -> HypervisorKind {
        HypervisorKind::Fake
    }

    fn knows(&self, instance: Uuid) -> bool {
        self.path(instance).exists()
    }

    fn start(&self, request: &StartRequest, cancel: &Cancel) -> Result<(), HypervisorError> {
        let guest = &request.guest;
        if let Some(kept) = self.read_up(guest.uuid)?.filter(|kept| kept.generation >= guest.generation) {
            let stays = request.paused || kept.state == FileState::Running;
            return if stays { Ok(()) } else { self.resume(guest.uuid, cancel) };
        }
        guest.disks.iter().try_for_each(|disk| self.check_disk(guest.uuid, disk))?;
        let nic = guest.nics.first();
        let kept = GuestFile {
            state: if request.paused { FileState::Paused } else { FileState::Running },
            name: guest.name.to_string(),
            memory_mib: guest.be.memory_mib(),
            vcpus: guest.be.vcpus.0,
            disks: guest
                .disks
                .iter()
                .filter(|disk| disk.slot.is_some())
                .map(|disk| disk.volume.name)
                .collect(),
            ip: nic.and_then(|nic| nic.ip).map(|ip| ip.to_string()),
            mac: nic.map(|nic| nic.mac.to_string()).unwrap_or_default(),
            os: guest.os.to_string(),
            generation: guest.generation,
            shutdown_ms: 0,
            keeps_devices: false,
            spec: Some(guest.clone()),
        };
        self.write(guest.uuid, &kept)
    }

    fn resume(&self, instance: Uuid, _cancel: &Cancel) -> Result<(), HypervisorError> {
        let kept = self.read_up(instance)?.ok_or(HypervisorError::NotRunning(instance))?;
        self.write(instance, &GuestFile { state: FileState::Running, ..kept })
    }

    fn stop_for_host(&self, instance: Uuid, limit: Duration) -> Result<bool, HypervisorError> {
        let Some(kept) = self.read_up(instance)? else { return Ok(true) };
        let needed = Duration::from_millis(kept.shutdown_ms);
        std::thread::sleep(needed.min(limit));
        self.write(instance, &GuestFile { state: FileState::HostShutdown, ..kept })?;
        Ok(needed <= limit)
    }

    fn hotplug(
        &self,
        instance: Uuid,
        change: &HotplugChange,
        _cancel: &Cancel,
    ) -> Result<(), HypervisorError> {
        let Some(mut kept) = self.read_up(instance)? else { return Ok(()) };
        let mut spec = kept.spec.take().ok_or(HotplugError::NoRecord)?;
        let action = Action::of(&spec, change)?;
        if action.involves_guest() && kept.state == FileState::Paused {
            return Err(HotplugError::Paused.into());
        }
        if let Some(device) = device_to_release(&spec, action).filter(|_| kept.keeps_devices) {
            return Err(HotplugError::NotReleased { device }.into());
        }
        let had_mib = spec.be.memory_mib();
        change.apply(&mut spec);
        (kept.memory_mib, kept.vcpus) = (kept.memory_mib + spec.be.memory_mib() - had_mib, spec.be.vcpus.0);
        if let HotplugChange::Adjust { adjustment: muster_core::calls::Adjustment::Balloon(mib) } = change {
            kept.memory_mib = *mib;
        }
        kept.disks =
            spec.disks.iter().filter(|disk| disk.slot.is_some()).map(|disk| disk.volume.name).collect();
        kept.spec = Some(spec);
        self.write(instance, &kept)
    }

    fn open_disk(&self, instance: Uuid, disk: &DiskSpec) -> Result<(), HypervisorError> {
        let Some(mut kept) = self.read_up(instance)? else { return Ok(()) };
        self.check_disk(instance, disk)?;
        let Some(spec) = &mut kept.spec else { return Ok(()) };
        if spec.disks.iter().any(|open| open.volume.name == disk.volume.name) {
            return Ok(());
        }
        spec.disks.push(DiskSpec { slot: None, ..disk.clone() });
        self.write(instance, &kept)
    }

    fn close_disk(&self, instance: Uuid, volume: Uuid) -> Result<(), HypervisorError> {
        let Some(mut kept) = self.read_up(instance)? else { return Ok(()) };
        if kept.disks.contains(&volume) {
            return Err(HypervisorError::DiskInUse { volume });
        }
        let Some(spec) = &mut kept.spec else { return Ok(()) };
        spec.disks.retain(|open| open.volume.name != volume);
        self.write(instance, &kept)
    }

    fn kill(&self, instance: Uuid) -> Result<(), HypervisorError> {
        self.forget(instance)
    }

    fn stop(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<Stopped, HypervisorError> {
        let end = match self.read(&self.path(instance)) {
            Ok(None) => GuestEnd::Absent,
            Ok(Some(kept)) => match kept.state {
                FileState::Running if kept.shuts_down(instance, limit, cancel)? => GuestEnd::ShutDown,
                FileState::Running | FileState::Paused => GuestEnd::Forced,
                FileState::ShutDown => GuestEnd::ShutDown,
                FileState::Crashed => GuestEnd::Crashed,
                FileState::Stopped | FileState::HostShutdown => GuestEnd::Absent,
            },
            // One whose file can't be read is stopped as well as one can.
            Err(_) => GuestEnd::Forced,
        };
        self.forget(instance).map(|()| Stopped { end, warnings: Vec::new() })
    }

    fn shut_down(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<(), HypervisorError> {
        let Some(kept) = self.read_up(instance)? else { return Ok(()) };
        if kept.state == FileState::Paused || !kept.shuts_down(instance, limit, cancel)? {
            return Err(HypervisorError::NotShutDown { seconds: limit.as_secs() });
        }
        self.write(instance, &GuestFile { state: FileState::ShutDown, ..kept })
    }

    fn reboot(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<bool, HypervisorError> {
        let kept = self.read_up(instance)?.ok_or(HypervisorError::NotRunning(instance))?;
        let has_shut_down = kept.shuts_down(instance, limit, cancel)?;
        if kept.state == FileState::Paused {
            self.resume(instance, cancel)?;
        }
        Ok(has_shut_down)
    }

    fn states(&self) -> Result<Vec<GuestReport>, HypervisorError> {
        let mut parsed = lock(&self.parsed);
        let mut before = std::mem::take(&mut *parsed);
        for name in names(&self.folder).map_err(|source| file_error("list", &self.folder, source))? {
            let Some(instance) = name.strip_suffix(".json").and_then(file_uuid) else { continue };
            let path = self.path(instance);
            let content = match fs::read(&path) {
                // The guest was stopped since the listing.
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                content => content.map_err(|source| file_error("read", &path, source))?,
            };
            let report = match before.remove(&instance).filter(|(known, _)| *known == content) {
                Some((_, report)) => report,
                None => FORMAT.decode::<GuestFile>(path.display(), &content)?.into_report(instance),
            };
            parsed.insert(instance, (content, report));
        }
        Ok(parsed.values().map(|(_, report)| report.clone()).collect())
    }

    fn consoles(&self) -> Option<&dyn Consoles> {
        None
    }

    fn screens(&self) -> Option<&dyn Screens> {
        None
    }

    fn logs(&self) -> Option<&dyn Logs> {
        None
    }

    fn agents(&self) -> Option<&dyn GuestAgents> {
        None
    }

    fn moves(&self) -> Result<&dyn LiveMigration, HypervisorError> {
        Err(HypervisorError::NoMoves(self.kind()))
    }

    fn captures(&self) -> Option<&dyn Captures> {
        None
    }

    fn disk_moves(&self) -> &dyn DiskMoves {
        self
    }

    fn write_blocks(
        &self,
        instance: Uuid,
        _disk: Uuid,
        _blocks: &[Block],
    ) -> Result<Duration, HypervisorError> {
        Err(HypervisorError::Control { instance, words: "a fake guest cannot write to its disks".to_owned() })
    }

    fn mirrors(&self) -> Option<&dyn Mirrors> {
        None
    }
}
