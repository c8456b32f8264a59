//! Backups of real guests.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
};

use serde_json::json;

use super::{
    disk_files, list, restored,
    writer::{self, assert_moment, during},
};
use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        guests::{self, ask, booted, in_sync},
        small_disk::SmallDisk,
    },
    io_errors::Monitor,
    storage_lab::sh,
};

#[test]
fn each_generation_has_its_moment_across_a_migration_and_pruning_and_boots_in_a_new_cluster() {
    let cluster = guests::cluster(3);
    writer::start(&cluster, 1, "-t mirror -n node1:node2");
    let back_up = |node, flags: &str| {
        during(&cluster, node, || {
            drop(cluster.ok(&format!("backup export -n node3 --incremental {flags} web1")))
        })
    };
    let mut moments = vec![back_up(1, ""), back_up(1, "")];
    cluster.ok("instance migrate -f web1");
    in_sync(&cluster, "web1");
    moments.extend([back_up(2, ""), back_up(2, "")]);
    assert_eq!(
        list(&cluster, "backup list", "generation,type"),
        "1:full 2:incremental 3:incremental 4:incremental"
    );
    let contents = Vec::from_iter((1..=4).map(|number| restored(&cluster, 3, number)));
    contents.iter().zip(&moments).for_each(|(disks, rounds)| assert_moment(disks, rounds));
    for generation in cluster.exports().into_iter().filter_map(|it| it.generation).filter(|it| it.incremental)
    {
        let [old, new] =
            [2, 1].map(|back| contents[usize::try_from(generation.number).unwrap() - back].concat());
        let changed: u64 = old
            .chunks(1 << 16)
            .zip(new.chunks(1 << 16))
            .filter(|(old, new)| old != new)
            .map(|_| 1 << 16)
            .sum();
        assert!(generation.stored_bytes <= changed + (128 << 10), "{generation:?} for {changed} bytes");
    }

    cluster.ok("backup remove --generation 3 web1");
    let last = back_up(2, "--keep 3");
    assert_eq!(list(&cluster, "backup list", "generation"), "2 4 5");
    assert!([2, 4].into_iter().all(|number| restored(&cluster, 3, number) == contents[number - 1]));
    cluster.ok("backup verify web1");
    cluster.ok("cluster verify");
    cluster.ok("instance shutdown --timeout 0 web1");
    guests::copies_are_identical(&cluster, "web1");

    let (mac, new) = (cluster.instance("web1").mac, guests::cluster(1));
    let copy = new.dir().join("off-site").display().to_string();
    sh(&format!("cp -r {} {copy}", cluster.exports()[0].path));
    drop(cluster);
    new.ok(&format!("cluster modify --allow-path {copy}"));
    new.ok(&format!("backup import -t file --src-node node1 --src-dir {copy} web1")).does_not_say("warning");
    booted(&new, 1, "web1", 1);
    ask(&new, "web1", "cat /sys/class/net/eth0/address\n", &mac);
    assert_moment(&super::disks(&new, "web1"), &last);
}

#[test]
fn dirty_bitmaps_spare_the_unwritten_chunks_and_do_not_pile_up() {
    let cluster = guests::cluster(2);
    cluster.ok("instance add -t file -n node2 -s 8M -m 96M -H firmware=uefi -o none web1");
    let back_up = || cluster.ok("backup export -n node1 --incremental web1");
    back_up();
    // QEMU does not see this write, so only a backup that reads the whole disk finds it.
    File::options()
        .write(true)
        .open(&disk_files(&cluster, "web1")[0])
        .unwrap()
        .write_all_at(&[7], 1 << 20)
        .unwrap();
    back_up();
    back_up();
    assert_eq!(restored(&cluster, 1, 3)[0][1 << 20], 0);
    let nodes =
        Monitor::open(&cluster).execute("query-named-block-nodes", json!({ "flat": true })).to_string();
    assert_eq!((nodes.matches("\"backup/").count(), nodes.contains("snap-")), (4, false), "{nodes}");
    cluster.ok("instance reboot -t full --shutdown-timeout 0 web1");
    back_up().does_not_say("full");
    assert_eq!(restored(&cluster, 1, 4)[0][1 << 20], 7);
}

#[test]
fn a_guest_without_disks_survives_its_backup() {
    let cluster = guests::cluster(1);
    cluster.ok("instance add -t diskless -m 64M -o none web1");
    cluster.ok("backup export -n node1 --incremental web1");
    assert_eq!(cluster.instance("web1").status, "running");
    cluster.ok("backup import -t diskless --src-node node1 --src-dir web1 --no-start copy");
}

/// The backup reads nothing until the guest has overwritten and discarded parts of its data.
#[test]
fn later_writes_and_discards_do_not_reach_a_backup() {
    let cluster = guests::cluster(2);
    cluster.ok("instance add -t file -n node2 -s 1M --swap-size 1M -m 64M -H disk_discard=unmap -o none --no-start web1");
    let before = (0..16).map(|chunk| super::write(&cluster, chunk, 1)).reduce(|_, last| last).unwrap();
    cluster.ok("instance start web1");
    let mut monitor = Monitor::open(&cluster);
    let (device, job) = (
        monitor.execute("query-block", json!({}))[0]["qdev"].clone(),
        held_backup(&cluster, &mut monitor, 2000),
    );
    for command in ["write -z -u 0 64k", "discard 128k 64k", "write 256k 4k"] {
        let line = format!("qemu-io -d {} \"{command}\"", device.as_str().unwrap());
        monitor.execute("human-monitor-command", json!({ "command-line": line }));
    }
    assert!(super::settle(&cluster, job) && restored(&cluster, 1, 1) == before);
    cluster.faults(2, "");
    cluster.ok("backup export -n node1 --incremental web1");
    let after = restored(&cluster, 1, 2);
    assert!(after == super::disks(&cluster, "web1") && after.iter().any(|disk| disk[0] == 0));
}

/// Starts a backup, and returns while its disks are captured and not yet read.
fn held_backup(cluster: &Cluster, monitor: &mut Monitor, delay_ms: u32) -> u64 {
    cluster.faults(2, &format!("[read_image]\ndelay_ms = {delay_ms}\n"));
    let job = cluster.submit("backup export -n node1 --incremental web1");
    wait_for("the capture", || {
        monitor.execute("query-block-exports", json!({})).as_array().unwrap().len() == 2
    });
    job
}

mod labs {
    use super::*;

    #[test]
    fn a_full_target_or_primary_and_a_killed_job_do_not_disturb_the_guest() {
        let cluster = guests::cluster(2);
        let Some(target) = SmallDisk::mount(&cluster.node_dir(1).join("export"), 48) else {
            return crate::harness::tools::not_run("a full backup target: this needs the right to mount");
        };
        let storage = SmallDisk::mount(&cluster.node_dir(2).join("storage"), 100).unwrap();
        writer::start(&cluster, 2, "-t file -n node2");
        let (mut monitor, before) = (Monitor::open(&cluster), writer::round(&cluster, 2));
        let job = held_backup(&cluster, &mut monitor, 3000);
        let first = before..=writer::round(&cluster, 2);
        assert!(super::super::settle(&cluster, job));

        let job = held_backup(&cluster, &mut monitor, 5000);
        target.fill();
        cluster.gnt(&format!("job watch {job}")).exits(1).says(&["No space left"]);
        cluster.gnt("backup export -n node1 --incremental web1").exits(1).says(&["not enough space"]);
        assert_eq!(fs::read_dir(&cluster.exports()[0].path).unwrap().count(), 7);
        assert_moment(&restored(&cluster, 1, 1), &first);
        target.make_room();

        // Less than the reserve stays free, which is plenty for the guest.
        let job = held_backup(&cluster, &mut monitor, 5000);
        sh(&format!(
            "cd {}/storage; fallocate -l $(($(df -m --output=avail . | tail -1) - 9))M filler",
            cluster.node_dir(2).display()
        ));
        cluster.gnt(&format!("job watch {job}")).exits(1).says(&["was given up", "not enough space"]);
        cluster.gnt("instance snapshot create web1").exits(1).says(&["not enough space"]);
        storage.make_room();

        let job = held_backup(&cluster, &mut monitor, 60_000);
        cluster.ok(&format!("job cancel --kill {job}"));
        assert!(!super::super::settle(&cluster, job));
        assert!(
            !monitor
                .execute("query-named-block-nodes", json!({ "flat": true }))
                .to_string()
                .contains("snap-")
        );

        cluster.faults(2, "");
        let second = during(&cluster, 2, || {
            drop(cluster.ok("backup export -n node1 --incremental web1").does_not_say("full"))
        });
        assert_moment(&restored(&cluster, 1, 2), &second);
        assert!(
            !monitor.events.iter().any(|event| event == "STOP" || event == "BLOCK_IO_ERROR"),
            "{:?}",
            monitor.events
        );
        cluster.ok("cluster verify");
    }
}
