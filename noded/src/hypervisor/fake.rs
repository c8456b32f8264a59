//! A fake hypervisor for tests and demonstrations, whose guests are state files and execute nothing.
//!
//! `guests/<uuid>.json` marks a guest as running, and survives a restart of the daemon as a real guest does. A stopped
//! guest has no file. The file can be edited to simulate a guest: `"state"` may be `"crashed"`, `"shut_down"` (by the guest
//! itself) or `"stopped"` (gone without a trace), and `"shutdown_ms": 5000` makes it take that long to shut down.

use std::{
    collections::BTreeMap,
    fs, io,
    path::{Path, PathBuf},
    sync::{Arc, Mutex},
    time::Duration,
};

use muster_core::{
    calls::HotplugChange,
    spec::{DiskSpec, GuestSpec},
};
use muster_host::{FileError, JsonFormat, lock};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Consoles, GuestAgents, GuestReport, Hypervisor, HypervisorError, HypervisorKind, LiveMigration, Logs,
    Mirrors, RunState, Screens, StartRequest,
};
use crate::{
    cancel::Cancel,
    storage::{DiskStores, file_uuid, names, sync_dir},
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
    /// Missing if a release before 0.2.0 started the guest.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    spec: Option<GuestSpec>,
}

impl GuestFile {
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
        let opened = self.disks.of_volume(&disk.volume).and_then(|store| store.open_write(disk.volume.name));
        opened.map(drop).map_err(|source| HypervisorError::Disk { instance, source })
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

impl Hypervisor for Fake {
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
        // PLACEHOLDER: refuse what a real guest refuses
        if let Some(spec) = &mut kept.spec {
            change.apply(spec);
            kept.disks =
                spec.disks.iter().filter(|disk| disk.slot.is_some()).map(|disk| disk.volume.name).collect();
        }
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

    fn stop(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<Vec<String>, HypervisorError> {
        // One whose file can't be read is stopped as well as one can.
        if let Ok(Some(GuestFile { state: FileState::Running, shutdown_ms, .. })) =
            self.read(&self.path(instance))
        {
            let needed = Duration::from_millis(shutdown_ms).min(limit);
            cancel.wait(needed).map_err(|_| HypervisorError::Cancelled(instance))?;
        }
        self.forget(instance).map(|()| Vec::new())
    }

    fn reboot(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<(), HypervisorError> {
        let kept = self.read_up(instance)?.ok_or(HypervisorError::NotRunning(instance))?;
        let needed = Duration::from_millis(kept.shutdown_ms).min(limit);
        cancel.wait(needed).map_err(|_| HypervisorError::Cancelled(instance))?;
        if kept.state == FileState::Paused { self.resume(instance, cancel) } else { Ok(()) }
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

    fn mirrors(&self) -> Option<&dyn Mirrors> {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{samples, storage::file_disks};

    const DISK: Uuid = Uuid::from_u128(2);

    struct Bench {
        folder: tempfile::TempDir,
        disks: DiskStores,
        guest: StartRequest,
    }

    impl Bench {
        fn new() -> Self {
            let folder = tempfile::tempdir().unwrap();
            let disks = DiskStores::new(file_disks(&folder.path().join("storage")).unwrap());
            let guest = StartRequest { guest: samples::guest("none"), boot: None, paused: false };
            disks.own().create(DISK, 1).unwrap();
            Self { folder, disks, guest }
        }

        /// A hypervisor as a newly started daemon makes it.
        fn hypervisor(&self) -> Arc<dyn Hypervisor> {
            Arc::new(Fake::open(self.folder.path().join("guests"), self.disks.clone()).unwrap())
        }
    }

    #[test]
    fn each_call_may_come_twice() {
        let bench = Bench::new();
        let fake = bench.hypervisor();
        let (instance, state) = (bench.guest.guest.uuid, RunState::Running);
        let (memory_mib, vcpus, generation, spec) = (512, 2, 3, Some(Arc::new(bench.guest.guest.clone())));
        let running = GuestReport {
            instance,
            state,
            memory_mib,
            vcpus,
            generation,
            spec,
            vnc_address: None,
            io_error: None,
            stats: None,
            disk_io: None,
        };
        for _ in 0..2 {
            fake.start(&bench.guest, &Cancel::default()).unwrap();
            assert_eq!(fake.states().unwrap(), vec![running.clone()]);
        }
        fake.reboot(instance, Duration::ZERO, &Cancel::default()).unwrap();
        for _ in 0..2 {
            fake.stop(bench.guest.guest.uuid, Duration::ZERO, &Cancel::default()).unwrap();
            assert_eq!(fake.states().unwrap(), vec![]);
        }
        let refused = fake.reboot(instance, Duration::ZERO, &Cancel::default());
        assert!(matches!(refused, Err(HypervisorError::NotRunning(of)) if of == instance));
    }

    #[test]
    fn a_guest_may_begin_paused_and_one_of_the_past_ends() {
        let bench = Bench::new();
        let (fake, cancel) = (bench.hypervisor(), Cancel::default());
        let instance = bench.guest.guest.uuid;
        let paused = StartRequest { paused: true, ..bench.guest.clone() };
        fake.start(&paused, &cancel).unwrap();
        assert_eq!(fake.states().unwrap()[0].state, RunState::Paused);
        for _ in 0..2 {
            fake.resume(instance, &cancel).unwrap();
            assert_eq!(fake.states().unwrap()[0].state, RunState::Running);
        }
        fake.start(&paused, &cancel).unwrap();
        assert_eq!(fake.states().unwrap()[0].state, RunState::Running, "it is there already");
        let later = GuestSpec { generation: 4, ..paused.guest.clone() };
        fake.start(&StartRequest { guest: later, ..paused }, &cancel).unwrap();
        let report = fake.states().unwrap().remove(0);
        assert_eq!((report.state, report.generation), (RunState::Paused, 4), "that was another one");
        for _ in 0..2 {
            fake.kill(instance).unwrap();
            assert_eq!(fake.states().unwrap(), vec![]);
        }
        assert!(matches!(fake.resume(instance, &cancel), Err(HypervisorError::NotRunning(_))));
    }

    #[test]
    fn a_running_guest_keeps_its_specification() {
        let bench = Bench::new();
        let (fake, cancel, guest) = (bench.hypervisor(), Cancel::default(), &bench.guest.guest);
        fake.start(&bench.guest, &cancel).unwrap();
        let mut changed = bench.guest.clone();
        changed.guest.nics.push(samples::nic(4, &[("mode", "bridged"), ("link", "absent0")]));
        fake.start(&changed, &cancel).unwrap();
        fake.reboot(guest.uuid, Duration::ZERO, &cancel).unwrap();
        assert_eq!(bench.hypervisor().states().unwrap()[0].spec.as_deref(), Some(guest));
        fake.stop(guest.uuid, Duration::ZERO, &cancel).unwrap();
        fake.start(&changed, &cancel).unwrap();
        assert_eq!(fake.states().unwrap()[0].spec.as_deref(), Some(&changed.guest));
    }

    #[test]
    fn only_a_disk_without_a_device_can_be_closed() {
        let bench = Bench::new();
        let (fake, guest, added) = (bench.hypervisor(), &bench.guest.guest, samples::disk(3, None));
        let disks = || fake.states().unwrap()[0].spec.as_ref().unwrap().disks.clone();
        fake.open_disk(guest.uuid, &added).unwrap();
        fake.close_disk(guest.uuid, DISK).unwrap();
        assert_eq!(fake.states().unwrap(), vec![], "a guest that is down stays down");
        fake.start(&bench.guest, &Cancel::default()).unwrap();
        assert!(matches!(fake.open_disk(guest.uuid, &added), Err(HypervisorError::Disk { .. })));
        bench.disks.own().create(added.volume.name, 2).unwrap();
        for disk in [&added, &added, &guest.disks[0]] {
            fake.open_disk(guest.uuid, disk).unwrap();
            assert_eq!(disks(), [guest.disks[0].clone(), DiskSpec { slot: None, ..added.clone() }]);
        }
        assert!(matches!(
            fake.close_disk(guest.uuid, DISK),
            Err(HypervisorError::DiskInUse { volume: DISK })
        ));
        for _ in 0..2 {
            fake.close_disk(guest.uuid, added.volume.name).unwrap();
            assert_eq!(disks(), guest.disks);
        }
    }

    #[test]
    fn a_guest_of_an_older_release_has_no_specification() {
        let bench = Bench::new();
        let (fake, instance) = (bench.hypervisor(), bench.guest.guest.uuid);
        let record = serde_json::json!({
            "version": 1, "state": "running", "name": "web1", "memory_mib": 256, "vcpus": 4, "disks": [DISK],
            "ip": null, "mac": "aa:00:00:00:00:01", "os": "none", "generation": 3, "shutdown_ms": 0,
        });
        fs::write(bench.folder.path().join(format!("guests/{instance}.json")), record.to_string()).unwrap();
        fake.start(&bench.guest, &Cancel::default()).unwrap();
        let state = RunState::Running;
        let report = GuestReport {
            instance,
            state,
            memory_mib: 256,
            vcpus: 4,
            generation: 3,
            spec: None,
            vnc_address: None,
            disk_io: Default::default(),
            io_error: Default::default(),
            stats: Default::default(),
        };
        assert_eq!(fake.states().unwrap(), [report]);
        assert!(matches!(fake.close_disk(instance, DISK), Err(HypervisorError::DiskInUse { .. })));
    }

    #[test]
    fn guests_outlive_the_daemon() {
        let bench = Bench::new();
        bench.hypervisor().start(&bench.guest, &Cancel::default()).unwrap();
        assert_eq!(bench.hypervisor().states().unwrap().len(), 1);
    }

    #[test]
    fn a_guest_without_its_disk_does_not_start() {
        let bench = Bench::new();
        bench.disks.remove(DISK).unwrap();
        let fake = bench.hypervisor();
        assert!(matches!(fake.start(&bench.guest, &Cancel::default()), Err(HypervisorError::Disk { .. })));
        assert_eq!(fake.states().unwrap(), vec![]);
    }

    #[test]
    fn a_guest_that_ended_by_itself_is_reported_and_can_be_started() {
        let bench = Bench::new();
        let fake = bench.hypervisor();
        fake.start(&bench.guest, &Cancel::default()).unwrap();
        let path = bench.folder.path().join(format!("guests/{}.json", bench.guest.guest.uuid));
        fs::write(&path, fs::read_to_string(&path).unwrap().replace("running", "stopped")).unwrap();
        assert_eq!(fake.states().unwrap()[0].state, RunState::Stopped);
        fake.start(&bench.guest, &Cancel::default()).unwrap();
        assert!(fake.states().unwrap()[0].is_up());
        fs::write(&path, "{").unwrap();
        assert!(matches!(fake.states(), Err(HypervisorError::Format(error)) if error.is_damage()));
    }

    #[test]
    fn a_guest_that_shuts_down_slowly_is_stopped_by_force_at_the_limit_or_left_when_it_is_cancelled() {
        let bench = Bench::new();
        let fake = bench.hypervisor();
        let (instance, cancel) = (bench.guest.guest.uuid, Cancel::default());
        fake.start(&bench.guest, &cancel).unwrap();
        let path = bench.folder.path().join(format!("guests/{instance}.json"));
        let slow =
            fs::read_to_string(&path).unwrap().replace("\"shutdown_ms\": 0", "\"shutdown_ms\": 3600000");
        fs::write(&path, slow).unwrap();
        let stopping = std::thread::spawn({
            let (fake, cancel) = (fake.clone(), cancel.clone());
            move || fake.stop(instance, Duration::from_secs(3600), &cancel)
        });
        cancel.cancel();
        assert!(matches!(stopping.join().unwrap(), Err(HypervisorError::Cancelled(of)) if of == instance));
        assert!(fake.states().unwrap()[0].is_up());
        fake.stop(instance, Duration::from_millis(2), &Cancel::default()).unwrap();
        assert_eq!(fake.states().unwrap(), vec![]);
    }
}
