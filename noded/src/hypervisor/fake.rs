//! A fake hypervisor for tests and demonstrations, whose guests are state files and execute nothing.
//!
//! `guests/<uuid>.json` marks a guest as running, and survives a restart of the daemon as a real guest does. A stopped
//! guest has no file. Writing `"state": "stopped"` into the file simulates a guest that exited by itself, and
//! `"shutdown_ms": 5000` one that takes that long to shut down.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::Duration,
};

use muster_host::{FileError, JsonFormat};
use serde::{Deserialize, Serialize};
use uuid::Uuid;

use super::{
    Consoles, GuestReport, GuestSpec, Hypervisor, HypervisorError, HypervisorKind, LiveMigration, Mirrors,
    RunState,
};
use crate::{
    cancel::Cancel,
    storage::{DiskStores, file_uuid, names, sync_dir},
};

const FORMAT: JsonFormat = JsonFormat { version: 1 };

/// The state file's content.
#[derive(Serialize, Deserialize)]
struct GuestFile {
    state: FileState,
    name: String,
    memory_mib: u64,
    vcpus: u32,
    disks: Vec<Uuid>,
    ip: Option<String>,
    mac: String,
    os: String,
    generation: u64,
    shutdown_ms: u64,
}

#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum FileState {
    Running,
    Paused,
    Stopped,
}

impl FileState {
    fn is_up(self) -> bool {
        match self {
            FileState::Running | FileState::Paused => true,
            FileState::Stopped => false,
        }
    }
}

/// The fake hypervisor.
pub(super) struct Fake {
    folder: PathBuf,
    disks: DiskStores,
}

impl Fake {
    pub(super) fn open(folder: PathBuf, disks: DiskStores) -> Result<Self, HypervisorError> {
        fs::create_dir_all(&folder).map_err(|source| file_error("create", &folder, source))?;
        Ok(Self { folder, disks })
    }

    fn path(&self, instance: Uuid) -> PathBuf {
        self.folder.join(format!("{instance}.json"))
    }

    fn read(&self, path: &Path) -> Result<Option<GuestFile>, HypervisorError> {
        Ok(FORMAT.read(path)?)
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

    fn start(&self, spec: &GuestSpec, _cancel: &Cancel) -> Result<(), HypervisorError> {
        let guest = &spec.guest;
        let is_current = |kept: &GuestFile| kept.state.is_up() && kept.generation >= guest.generation;
        if self.read(&self.path(guest.uuid))?.as_ref().is_some_and(is_current) {
            return Ok(());
        }
        for (_, disk, _) in &guest.disks {
            let failed = |source| HypervisorError::Disk { instance: guest.uuid, source };
            self.disks.of(*disk).open_write(*disk).map_err(failed)?;
        }
        let kept = GuestFile {
            state: if spec.paused { FileState::Paused } else { FileState::Running },
            name: guest.name.to_string(),
            memory_mib: guest.memory_mib,
            vcpus: guest.vcpus,
            disks: guest.disks.iter().map(|(_, disk, _)| *disk).collect(),
            ip: guest.ip.map(|ip| ip.to_string()),
            mac: guest.mac.clone(),
            os: guest.os.to_string(),
            generation: guest.generation,
            shutdown_ms: 0,
        };
        self.write(guest.uuid, &kept)
    }

    fn resume(&self, instance: Uuid, _cancel: &Cancel) -> Result<(), HypervisorError> {
        let kept = self.read(&self.path(instance))?.filter(|kept| kept.state.is_up());
        let kept = kept.ok_or(HypervisorError::NotRunning(instance))?;
        self.write(instance, &GuestFile { state: FileState::Running, ..kept })
    }

    fn kill(&self, instance: Uuid) -> Result<(), HypervisorError> {
        self.forget(instance)
    }

    fn stop(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<(), HypervisorError> {
        // One whose file can't be read is stopped as well as one can.
        if let Ok(Some(GuestFile { state: FileState::Running, shutdown_ms, .. })) =
            self.read(&self.path(instance))
        {
            let needed = Duration::from_millis(shutdown_ms).min(limit);
            cancel.wait(needed).map_err(|_| HypervisorError::Cancelled(instance))?;
        }
        self.forget(instance)
    }

    fn reboot(&self, instance: Uuid, limit: Duration, cancel: &Cancel) -> Result<(), HypervisorError> {
        match self.read(&self.path(instance))? {
            Some(GuestFile { state: FileState::Running | FileState::Paused, shutdown_ms, .. }) => {
                let needed = Duration::from_millis(shutdown_ms).min(limit);
                cancel.wait(needed).map_err(|_| HypervisorError::Cancelled(instance))
            }
            Some(GuestFile { state: FileState::Stopped, .. }) | None => {
                Err(HypervisorError::NotRunning(instance))
            }
        }
    }

    fn states(&self) -> Result<Vec<GuestReport>, HypervisorError> {
        let mut guests = Vec::new();
        for name in names(&self.folder).map_err(|source| file_error("list", &self.folder, source))? {
            let Some(instance) = name.strip_suffix(".json").and_then(file_uuid) else { continue };
            // One that was stopped since the listing is gone.
            let Some(kept) = self.read(&self.path(instance))? else { continue };
            let state = match kept.state {
                FileState::Running => RunState::Running,
                FileState::Paused => RunState::Paused,
                FileState::Stopped => RunState::Stopped,
            };
            let GuestFile { memory_mib, vcpus, generation, .. } = kept;
            let (accel, nic) = (None, None);
            guests.push(GuestReport { instance, state, memory_mib, vcpus, generation, accel, nic });
        }
        guests.sort_by_key(|guest| guest.instance);
        Ok(guests)
    }

    fn consoles(&self) -> Option<&dyn Consoles> {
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
    use std::sync::Arc;

    use muster_core::{
        calls::Guest,
        hypervisor::HypervisorParams,
        names::{DiskName, InstanceName, OsName},
    };

    use super::*;
    use crate::storage::file_disks;

    const DISK: Uuid = Uuid::from_u128(2);

    struct Bench {
        folder: tempfile::TempDir,
        disks: DiskStores,
        guest: GuestSpec,
    }

    impl Bench {
        fn new() -> Self {
            let folder = tempfile::tempdir().unwrap();
            let disks = DiskStores::new(file_disks(&folder.path().join("storage")).unwrap());
            let guest = GuestSpec {
                guest: Guest {
                    uuid: Uuid::from_u128(1),
                    name: InstanceName::parse("web1").unwrap(),
                    memory_mib: 512,
                    vcpus: 2,
                    disks: vec![(DiskName::Sda, DISK, 1)],
                    ip: None,
                    mac: "aa:00:00:00:00:01".to_owned(),
                    os: OsName::parse("none").unwrap(),
                    hypervisor: HypervisorParams::default(),
                    generation: 3,
                },
                boot: None,
                paused: false,
            };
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
        let (memory_mib, vcpus, generation, accel, nic) = (512, 2, 3, None, None);
        let running = GuestReport { instance, state, memory_mib, vcpus, generation, accel, nic };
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
        let paused = GuestSpec { paused: true, ..bench.guest.clone() };
        fake.start(&paused, &cancel).unwrap();
        assert_eq!(fake.states().unwrap()[0].state, RunState::Paused);
        for _ in 0..2 {
            fake.resume(instance, &cancel).unwrap();
            assert_eq!(fake.states().unwrap()[0].state, RunState::Running);
        }
        fake.start(&paused, &cancel).unwrap();
        assert_eq!(fake.states().unwrap()[0].state, RunState::Running, "it is there already");
        let later = Guest { generation: 4, ..paused.guest.clone() };
        fake.start(&GuestSpec { guest: later, ..paused }, &cancel).unwrap();
        let report = fake.states().unwrap().remove(0);
        assert_eq!((report.state, report.generation), (RunState::Paused, 4), "that was another one");
        for _ in 0..2 {
            fake.kill(instance).unwrap();
            assert_eq!(fake.states().unwrap(), vec![]);
        }
        assert!(matches!(fake.resume(instance, &cancel), Err(HypervisorError::NotRunning(_))));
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
