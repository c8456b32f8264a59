//! The behavior of fake guests.

use super::*;
use crate::samples;

const DISK: Uuid = Uuid::from_u128(2);

struct Bench {
    folder: tempfile::TempDir,
    disks: DiskStores,
    guest: StartRequest,
}

impl Bench {
    fn new() -> Self {
        let folder = tempfile::tempdir().unwrap();
        let disks = DiskStores::new(&folder.path().join("storage")).unwrap();
        let guest = StartRequest { guest: samples::guest("none"), boot: None, paused: false };
        disks.create(DISK, 1).unwrap();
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
        crash_cause: None,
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
    bench.disks.create(added.volume.name, 2).unwrap();
    for disk in [&added, &added, &guest.disks[0]] {
        fake.open_disk(guest.uuid, disk).unwrap();
        assert_eq!(disks(), [guest.disks[0].clone(), DiskSpec { slot: None, ..added.clone() }]);
    }
    assert!(matches!(fake.close_disk(guest.uuid, DISK), Err(HypervisorError::DiskInUse { volume: DISK })));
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
        crash_cause: None,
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
    bench.disks.of(DISK).unwrap().remove().unwrap();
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
    let slow = fs::read_to_string(&path).unwrap().replace("\"shutdown_ms\": 0", "\"shutdown_ms\": 3600000");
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

#[test]
fn hotplug_is_refused_as_by_a_real_guest() {
    let bench = Bench::new();
    let (fake, cancel, guest) = (bench.hypervisor(), Cancel::default(), &bench.guest.guest);
    let unplug = HotplugChange::UnplugDisk { volume: DISK };
    let undo = HotplugChange::PlugDisk { disk: Box::new(guest.disks[0].clone()) };
    let check_refused = |words: &str| {
        let error = fake.hotplug(guest.uuid, &unplug, &cancel).unwrap_err().to_string();
        assert!(error.contains(words), "{error}");
        fake.hotplug(guest.uuid, &undo, &cancel).unwrap();
        assert_eq!(fake.states().unwrap()[0].spec.as_deref(), Some(guest));
    };
    fake.start(&StartRequest { paused: true, ..bench.guest.clone() }, &cancel).unwrap();
    check_refused("the guest is paused");
    fake.resume(guest.uuid, &cancel).unwrap();
    let path = bench.folder.path().join(format!("guests/{}.json", guest.uuid));
    let cooperative = fs::read_to_string(&path).unwrap();
    fs::write(&path, cooperative.replace("\"keeps_devices\": false", "\"keeps_devices\": true")).unwrap();
    check_refused("nothing was deleted");
    fs::write(&path, cooperative).unwrap();
    for _ in 0..2 {
        fake.hotplug(guest.uuid, &unplug, &cancel).unwrap();
    }
    fake.close_disk(guest.uuid, DISK).unwrap();
}
