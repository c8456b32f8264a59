//! Disks that are added to an instance whose other disks are in use or in sync.

use std::fs;

use muster_proto::v1::{DiskCreate, Guest, MirrorStatus, MirrorSync, RunState, node_call::Call};
use serde_json::json;

use crate::{
    data_certificates::new_ca,
    hosts::Host,
    program::uuid,
    qemu::{disk, guest, start, start_paused, stop},
};

/// Lists the reported volumes, each with whether the guest has a device for it.
async fn reported(host: &Host) -> Vec<(String, bool)> {
    host.bench.spec().await.disks.into_iter().map(|disk| (disk.disk_uuid, disk.slot.is_some())).collect()
}

fn block_nodes(host: &Host) -> usize {
    host.bench.qmp("query-named-block-nodes", &json!({ "flat": true })).as_array().map_or(0, Vec::len)
}

#[tokio::test]
async fn a_disk_without_a_device_is_mirrored_copied_and_closed() {
    let ca = new_ca();
    let (mut one, two) = (Host::start(&ca, 1).await, Host::start(&ca, 2).await);
    for volume in [2, 3, 4] {
        one.disk(volume).await;
    }
    one.open_disk(3, 2).await.expect("a guest that is down is fine");
    one.bench.call(start(guest("none"))).await.unwrap();
    one.add_mirror(2, &two, 12, MirrorSync::Full).await;
    let nodes_before = block_nodes(&one);
    for _ in 0..2 {
        one.open_disk(3, 2).await.unwrap();
    }
    one.restart().await;
    assert_eq!(reported(&one).await, [(uuid(2), true), (uuid(3), false)]);

    // The running guest cannot have written to it, so an empty replica is the same.
    one.add_mirror(3, &two, 13, MirrorSync::Same).await;
    one.add_mirror(3, &two, 23, MirrorSync::Full).await;
    one.snapshot(3, 4).await.unwrap();
    for copy in [12, 13, 23] {
        one.clean(copy).await.unwrap();
    }

    let refused = one.close_disk(2).await.unwrap_err();
    assert!(refused.contains("the guest uses it; shut the instance down first"), "{refused}");
    for _ in 0..2 {
        one.close_disk(3).await.unwrap();
    }
    assert_eq!((reported(&one).await, block_nodes(&one)), (vec![(uuid(2), true)], nodes_before));
    let mirrors = one.bench.program.state().await.guests.remove(0).mirrors;
    assert_eq!(mirrors.iter().map(|mirror| &mirror.copy_uuid).collect::<Vec<_>>(), [&uuid(12)]);
    assert_eq!(one.check(12).await, MirrorStatus::Ready);
}

#[tokio::test]
async fn a_disk_larger_than_the_file_size_limit_of_the_start_is_copied() {
    let host = Host::start(&new_ca(), 1).await;
    host.disk(2).await;
    host.bench.call(start_paused(guest("none"))).await.unwrap();
    for volume in [3, 4] {
        let create = DiskCreate {
            disk_uuid: uuid(volume),
            size_mib: 64,
            disk_template: "file".to_owned(),
            details: None,
        };
        host.bench.call(Call::DiskCreate(create)).await.unwrap();
    }
    host.open_disk(3, 2).await.unwrap();
    host.snapshot(3, 4).await.unwrap();
    assert_eq!(fs::metadata(host.file(4)).unwrap().len(), 64 << 20);
}

#[tokio::test]
async fn sixteen_mirrored_disks_migrate_one_of_them_without_a_device() {
    let ca = new_ca();
    let (one, two) = (Host::start(&ca, 1).await, Host::start(&ca, 2).await);
    for volume in 2..=18 {
        one.disk(volume).await;
    }
    let disks = (0..15).map(|port| disk(2 + u128::from(port), port)).collect();
    one.bench
        .call(start_paused(Guest { disks, nics: Vec::new(), ports: 19, ..guest("none") }))
        .await
        .unwrap();
    one.open_disk(17, 15).await.unwrap();
    for volume in 2..18 {
        one.add_mirror(volume, &two, volume + 30, MirrorSync::Same).await;
    }
    one.snapshot(16, 18).await.unwrap();
    let mut there = one.bench.spec().await;
    for (disk, copy) in there.disks.iter_mut().zip(32..) {
        disk.disk_uuid = uuid(copy);
    }
    let port = two.receive(there, "node1").await.unwrap();
    one.send(&two, port).await.unwrap();
    for copy in 32..48 {
        two.release(copy).await.unwrap();
    }
    one.finish().await.unwrap();
    let back = (17, one.serve(17, "node2").await.unwrap());
    two.mirror(47, &one, back, MirrorSync::Same).await.unwrap();
    two.resume().await.unwrap();
    two.bench.is(RunState::Running).await;
    assert_eq!(reported(&two).await[14..], [(uuid(46), true), (uuid(47), false)]);
    two.close_disk(47).await.unwrap();
    two.bench.call(stop(0)).await.unwrap();
}

#[tokio::test]
async fn trusting_a_new_replica_keeps_the_others_in_sync() {
    let host = Host::start(&new_ca(), 1).await;
    host.trust(2, 12).await.unwrap();
    host.trust(3, 13).await.unwrap();
    for copy in [12, 13] {
        host.clean(copy).await.unwrap();
    }
}
