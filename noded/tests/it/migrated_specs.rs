//! The specification that a migration carries: the pinned machine, the host CPU, and guests of earlier releases.

use std::{
    fs,
    process::{Child, Command},
};

use muster_proto::v1::{
    Guest, GuestMachine, MigrateReceive, MigrateSend, MirrorSync, RunState, hotplug::Change,
};
use serde_json::{Value, json};

use crate::{
    data_certificates::new_ca,
    hosts::Host,
    hotplug::{change, plug_nic},
    program::{uuid, wait_for},
    qemu::{guest, nic, small_guest, start_paused, stop, with_hv},
};

fn diskless(parameters: &str) -> Guest {
    with_hv(Guest { disks: Vec::new(), ..guest("none") }, parameters)
}

#[tokio::test]
async fn a_target_refuses_a_machine_that_it_cannot_provide() {
    let host = Host::start(&new_ca(), 1).await;
    host.bench.call(start_paused(diskless("cpu_type=host"))).await.unwrap();
    let running = host.bench.spec().await;
    host.bench.call(stop(0)).await.unwrap();
    let (machine, here) = (running.machine.clone().unwrap(), muster_node::cpu_model());
    assert!(machine.machine_type.starts_with("pc-q35-"), "{machine:?}");
    assert_eq!((&*machine.accel, &*machine.cpu, machine.host_cpu.as_ref()), ("tcg", "max", Some(&here)));

    let on = |machine| Guest { machine: Some(machine), ..running.clone() };
    let other_cpu = on(GuestMachine { host_cpu: Some("Other CPU".to_owned()), ..machine.clone() });
    let newer = on(GuestMachine { machine_type: "pc-q35-99.0".to_owned(), ..machine.clone() });
    let kvm = on(GuestMachine { accel: "kvm".to_owned(), ..machine.clone() });
    for (guest, parts) in [
        (other_cpu.clone(), &["Other CPU", &here, "--ignore-cpu-mismatch"][..]),
        (newer, &["does not have the machine type pc-q35-99.0", &machine.machine_type]),
        (kvm, &["it runs with KVM"]),
    ] {
        let refused = host.receive(guest, "node2").await.unwrap_err();
        assert!(parts.iter().all(|part| refused.contains(part)), "{refused}");
        host.bench.nothing_is_left().await;
    }
    let peer = "node2".to_owned();
    let forced =
        MigrateReceive { guest: Some(other_cpu), peer, ignore_cpu_mismatch: true, ..Default::default() };
    host.receive_with(forced).await.unwrap();
    assert_eq!(host.bench.spec().await.machine, Some(machine));
}

#[tokio::test]
async fn a_failed_receiver_is_quoted_and_the_next_attempt_has_its_own_limits() {
    let ca = new_ca();
    let (one, two) = (Host::start(&ca, 1).await, Host::start(&ca, 2).await);
    one.bench.call(start_paused(diskless("machine_version=pc-q35-7.0"))).await.unwrap();
    let running = one.bench.spec().await;
    let limits = || {
        let set = one.bench.qmp("query-migrate-parameters", &json!({}));
        (set["max-bandwidth"].as_u64().unwrap() >> 20, set["downtime-limit"].as_u64().unwrap())
    };

    let port = two.receive(Guest { nics: vec![nic(2)], ..running.clone() }, "node1").await.unwrap();
    let limited = MigrateSend { port, bandwidth_mib_s: 500, downtime_ms: 40, ..MigrateSend::default() };
    let failed = async { one.send_with(&two, limited).await.and(one.finish().await) };
    failed.await.unwrap_err();
    assert_eq!(limits(), (500, 40));
    let warnings = two.bench.output(stop(0)).await.unwrap().warnings.concat();
    assert!(
        warnings.starts_with("the receiving QEMU said: ") && warnings.contains("virtio-net"),
        "{warnings}"
    );

    let port = two.receive(running, "node1").await.unwrap();
    one.send(&two, port).await.unwrap();
    assert_eq!(limits(), (1 << 20, 300), "no limit in practice, and QEMU's downtime");
    one.finish().await.unwrap();
    two.resume().await.unwrap();
    assert_eq!(
        two.bench.qmp("qom-get", &json!({ "path": "/machine", "property": "type" })),
        "pc-q35-7.0-machine"
    );
    assert!(two.bench.output(stop(0)).await.unwrap().warnings.is_empty());
}

/// Starts a guest with the volumes 2 and 3, with the devices and the record of release 0.1.0.
fn start_released(host: &Host) -> Child {
    let (folder, run) = (host.bench.folder(), host.bench.program.path("run_dir").join(uuid(1)));
    let record = json!({
        "instance": uuid(1), "name": "web1", "memory_mib": 96, "vcpus": 2, "generation": 0, "accel": "tcg",
        "nic": "user", "ended": null,
    });
    fs::create_dir(&folder).and(fs::write(folder.join("guest.json"), record.to_string())).expect("a record");
    let (folder, run, os) = (folder.display(), run.display(), small_guest().display());
    let mut line = format!(
        "-name guest=web1 -uuid {} -smbios type=1,manufacturer=Muster,serial=web1 -machine q35,accel=tcg -cpu qemu64 \
         -m size=96M -smp cpus=2 -nodefaults -no-user-config -display none -rtc base=utc -pidfile {folder}/pid \
         -qmp unix:{run}.q,server=on,wait=off -qmp unix:{run}.o,server=on,wait=off -serial null",
        uuid(1)
    );
    for port in 0..4 {
        line += &format!(" -device pcie-root-port,id=rp{port},chassis={}", port + 1);
    }
    for index in 0..2 {
        let (node, below) = (format!("disk{index}"), format!("disk{index}-file"));
        let file = json!({ "driver": "file", "node-name": below, "filename": host.file(2 + index), "discard": "unmap" });
        let raw = json!({ "driver": "raw", "node-name": node, "file": below });
        let device = format!("virtio-blk-pci,drive={node},id=vd-{node},bootindex={}", index + 1);
        line += &format!(" -blockdev {file} -blockdev {raw} -device {device}");
    }
    line += &format!(
        " -netdev user,id=net0 -device virtio-net-pci,netdev=net0,id=nic0,mac=aa:00:00:00:00:09 \
         -object rng-random,id=rng0,filename=/dev/urandom -device virtio-rng-pci,rng=rng0 -kernel {os}/kernel"
    );
    Command::new("/usr/bin/qemu-system-x86_64").args(line.split_whitespace()).spawn().expect("QEMU starts")
}

/// Lists the slot, function and model of each device on the root bus.
fn addresses(host: &Host) -> Vec<Value> {
    let buses = host.bench.qmp("query-pci", &json!({}));
    let devices = buses[0]["devices"].as_array().expect("a list");
    devices.iter().map(|device| json!([device["slot"], device["function"], device["id"]])).collect()
}

#[tokio::test]
async fn a_guest_of_the_last_release_is_reported_takes_devices_and_migrates() {
    let ca = new_ca();
    let (mut one, two) = (Host::start(&ca, 1).await, Host::start(&ca, 2).await);
    for volume in [2, 3, 4] {
        one.disk(volume).await;
    }
    let mut qemu = start_released(&one);
    wait_for(async || {
        one.bench.program.path("run_dir").join(format!("{}.o", uuid(1))).exists().then_some(())
    })
    .await;
    let before = addresses(&one);
    one.restart().await;
    one.open_disk(4, 0).await.unwrap();
    let spec = one.bench.spec().await;
    let disks: Vec<_> =
        spec.disks.iter().map(|disk| (&*disk.name, disk.slot.as_deref(), disk.size_mib)).collect();
    assert_eq!(disks, [("sda", Some("bus:5"), 16), ("sdb", Some("bus:6"), 16), ("", None, 16)]);
    assert_eq!((&*spec.nics[0].slot, &*spec.nics[0].mac), ("bus:7", "aa:00:00:00:00:09"));
    assert!(spec.machine.as_ref().unwrap().machine_type.starts_with("pc-q35-"), "{spec:?}");

    let refused = change(&one, Change::UnplugDisk(uuid(3))).await.unwrap_err();
    assert!(refused.contains("disk sdb was created before release 0.2.0"), "{refused}");
    change(&one, Change::PlugDisk(crate::qemu::disk(4, 0))).await.unwrap();
    change(&one, plug_nic(1)).await.unwrap();
    let mut spec = one.bench.spec().await;
    for (disk, volume) in spec.disks.iter_mut().zip(2..) {
        assert_eq!(disk.disk_uuid, uuid(volume));
        one.add_mirror(volume, &two, volume + 10, MirrorSync::Full).await;
        disk.disk_uuid = uuid(volume + 10);
    }
    let port = two.receive(spec, "node1").await.unwrap();
    one.send(&two, port).await.unwrap();
    for copy in 12..15 {
        two.release(copy).await.unwrap();
    }
    one.finish().await.unwrap();
    qemu.wait().unwrap();
    two.resume().await.unwrap();
    two.bench.is(RunState::Running).await;
    assert_eq!(addresses(&two), before);
}
