//! Changes of the devices of running guests.

use std::fs;

use muster_proto::v1::{DiskResize, Hotplug, PlugNic, hotplug::Change, node_call::Call};
use serde_json::{Value, json};

use crate::{
    data_certificates::new_ca,
    hosts::Host,
    program::{uuid, wait_for, wait_within},
    qemu::{BOOT_LIMIT, disk, guest, nic, start, start_paused},
};

pub(crate) async fn change(host: &Host, change: Change) -> Result<String, String> {
    let call = Hotplug { instance_uuid: uuid(1), name: "web1".to_owned(), change: Some(change) };
    host.bench.call(Call::Hotplug(call)).await
}

pub(crate) fn plug_nic(port: u8) -> Change {
    Change::PlugNic(PlugNic { index: 1, nic: Some(nic(port)) })
}

fn size(volume: u128, size_mib: u64) -> DiskResize {
    DiskResize { disk_uuid: uuid(volume), size_mib, volume: None }
}

/// Counts the disks with a device and the NICs in the reported specification.
async fn reported(host: &Host) -> (usize, usize) {
    let spec = host.bench.spec().await;
    (spec.disks.iter().filter(|disk| disk.slot.is_some()).count(), spec.nics.len())
}

/// Counts QEMU's network back ends.
fn back_ends(host: &Host) -> usize {
    let info = host.bench.qmp("human-monitor-command", &json!({ "command-line": "info network" }));
    info.as_str().map_or(0, |text| text.matches("type=user").count())
}

async fn host_with_volumes() -> Host {
    let host = Host::start(&new_ca(), 1).await;
    for volume in [2, 3] {
        host.disk(volume).await;
    }
    host
}

#[tokio::test]
async fn each_change_may_be_repeated_also_by_the_next_daemon() {
    let mut host = host_with_volumes().await;
    change(&host, plug_nic(2)).await.expect("a guest that is down is fine");
    host.bench.call(start(guest("small"))).await.unwrap();
    // The guest is still booting, which may take longer than one call waits.
    wait_within(BOOT_LIMIT, async || change(&host, Change::UnplugNic(uuid(201))).await.ok()).await;
    host.bench.booted(1).await;
    host.open_disk(3, 3).await.unwrap();
    host.bench.call(Call::DiskResize(size(3, 40))).await.unwrap();
    for (step, expected) in [
        (Change::PlugDisk(disk(3, 3)), (2, 0)),
        (plug_nic(4), (2, 1)),
        (Change::GrowDisk(size(3, 40)), (2, 1)),
        (Change::UnplugDisk(uuid(2)), (1, 1)),
        (Change::PlugDisk(disk(2, 0)), (2, 1)),
        (Change::UnplugNic(uuid(204)), (2, 0)),
    ] {
        change(&host, step.clone()).await.unwrap();
        host.restart().await;
        change(&host, step.clone()).await.unwrap();
        assert_eq!((reported(&host).await, back_ends(&host)), (expected, expected.1), "{step:?}");
    }
    let refused = change(&host, Change::GrowDisk(size(3, 41))).await.unwrap_err();
    assert!(refused.contains("cannot be told that it has 41 MiB"), "{refused}");
    change(&host, Change::GrowDisk(size(3, 20))).await.unwrap();
    assert_eq!(fs::metadata(host.file(3)).unwrap().len(), 40 << 20, "a volume never shrinks");
}

#[tokio::test]
async fn a_device_that_was_saved_but_not_plugged_in_is_forgotten() {
    let mut host = host_with_volumes().await;
    host.bench.call(start(guest("none"))).await.unwrap();
    host.open_disk(3, 3).await.unwrap();

    // This is the state after a crash before `device_add`, of both a disk and a NIC.
    host.bench.program.kill();
    let path = host.bench.folder().join("guest.json");
    let mut record: Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    let spec = &mut record["spec"];
    spec["disks"][1]["slot"] = json!({ "port": 3 });
    let saved = json!({ "id": uuid(204), "slot": { "port": 4 }, "mac": nic(4).mac });
    spec["nics"].as_array_mut().unwrap().push(saved);
    spec["layout"]["devices"][uuid(204)] = json!({ "boot_rank": 1, "unit": 1, "vhost": false });
    fs::write(&path, record.to_string()).unwrap();
    host.bench.qmp("netdev_add", &json!({ "type": "user", "id": "net1" }));
    host.bench.program.begin().await;
    wait_for(async || (reported(&host).await == (1, 1)).then_some(())).await;
    assert_eq!(back_ends(&host), 1);

    change(&host, Change::PlugDisk(disk(3, 3))).await.unwrap();
    change(&host, plug_nic(4)).await.unwrap();
    assert_eq!(reported(&host).await, (2, 2));

    // QEMU refuses a back end whose id is taken, after the NIC was saved.
    host.bench.qmp("netdev_add", &json!({ "type": "user", "id": "net2" }));
    change(&host, plug_nic(5)).await.unwrap_err();
    assert_eq!((reported(&host).await, back_ends(&host)), ((2, 2), 2));
}

#[tokio::test]
async fn a_paused_guest_is_refused_and_the_undo_leaves_its_nic_alone() {
    let host = host_with_volumes().await;
    host.bench.call(start_paused(guest("none"))).await.unwrap();
    let before = host.bench.spec().await;
    for step in [plug_nic(2), Change::UnplugDisk(uuid(2)), Change::UnplugNic(uuid(201))] {
        let refused = change(&host, step).await.unwrap_err();
        assert!(refused.contains("the guest is paused"), "{refused}");
    }
    // The configuration, from which an undo is made, has a pending change.
    let mut configured = nic(1);
    configured.mac = nic(9).mac;
    change(&host, Change::PlugNic(PlugNic { index: 0, nic: Some(configured) })).await.unwrap();
    change(&host, Change::PlugDisk(disk(2, 0))).await.unwrap();
    assert_eq!(host.bench.spec().await, before);
}
