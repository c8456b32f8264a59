//! Resyncs that send only what differs, with a real guest.

use std::{
    fs,
    os::unix::fs::{FileExt, MetadataExt},
    thread,
    time::{Duration, Instant},
};

use rustix::process::{Signal, kill_process};

use super::{shows, with_guest, write_mib};
use crate::{
    harness::{
        cluster::{Cluster, wait_until},
        guests::{
            BOOT_LIMIT, ask, booted, copies_are_identical, has_status, in_sync, pairs, pid, processes_on,
        },
    },
    sparse_disks::{in_guest, space},
};

const MIB: u64 = 1 << 20;

/// A write leaves the dirty bitmaps within two of the primary's checks, and nothing shows when.
pub(super) const BITMAP_LAG: Duration = Duration::from_secs(8);

/// Waits for the primary's resync with this index, and returns the bytes that it has sent.
#[track_caller]
fn sent(cluster: &Cluster, index: usize, method: &str) -> u64 {
    let find = || {
        cluster
            .log("node2")
            .lines()
            .filter(|line| line.contains("resynced a replica"))
            .nth(index)
            .map(str::to_owned)
    };
    assert!(wait_until(BOOT_LIMIT, || find().is_some()), "{}", cluster.gnt("job list"));
    let line = find().unwrap();
    println!("{line}");
    assert!(line.contains(method), "{line}");
    line.split_once("sent_bytes=").unwrap().1.split_whitespace().next().unwrap().parse().unwrap()
}

pub(super) fn stop_secondary(cluster: &Cluster) {
    cluster.devcluster(&["kill", "node3"]).exits(0);
    signal_servers(cluster, Signal::KILL);
}

pub(super) fn signal_servers(cluster: &Cluster, signal: Signal) {
    processes_on(cluster, 3).into_iter().for_each(|pid| kill_process(pid, signal).unwrap());
}

fn outages(options: &str) {
    let cluster = with_guest(options);
    write_mib(&cluster, "vda", 8, 12);
    for (index, start) in [18, 40].into_iter().enumerate() {
        thread::sleep(BITMAP_LAG);
        stop_secondary(&cluster);
        write_mib(&cluster, "vda", start, 3);
        in_guest(
            &cluster,
            &format!("dd if=/dev/zero of=/dev/vda bs=1M seek={} count=1 conv=fsync", 8 + index),
        );
        if index == 1 {
            // QEMU keeps the bitmap.
            cluster.devcluster(&["kill", "node2"]).exits(0);
            cluster.devcluster(&["start", "node2"]).exits(0);
        }
        cluster.devcluster(&["start", "node3"]).exits(0);
        let bytes = sent(&cluster, index, "bitmap");
        assert!((3 * MIB..=4 * MIB * 11 / 10 + MIB).contains(&bytes), "{bytes}");
        assert!(space(&cluster).1 <= 16, "the replica stays sparse");
    }
}

#[test]
fn a_crash_of_the_primary_costs_only_the_blocks_that_differ() {
    let cluster = with_guest("-s 64M -B on_failure=none");
    write_mib(&cluster, "vda", 8, 12);
    kill_process(pid(&cluster, 2, "web1"), Signal::KILL).unwrap();
    has_status(&cluster, "web1", "ERROR_crashed");
    // Writes in flight may have reached either side, over data or in a hole.
    let (disk, replica) = pairs(&cluster, "web1").remove(0);
    for (path, offset) in
        [(&disk, 9 * MIB), (&disk, 30 * MIB), (&replica, 12 * MIB), (&replica, 64 * MIB - 1)]
    {
        fs::File::options().write(true).open(path).unwrap().write_all_at(b"!", offset).unwrap();
    }
    cluster.ok("instance start web1");

    assert_eq!(sent(&cluster, 0, "checksums"), 4 * (64 << 10), "one chunk for each byte");
    assert!(space(&cluster).1 <= 14);
    booted(&cluster, 2, "web1", 1);
    write_mib(&cluster, "vda", 40, 1);
    copies_are_identical(&cluster, "web1");
}

mod labs {
    use super::*;

    #[test]
    fn interrupted_resyncs_under_load_end_identical() {
        let cluster = with_guest("-s 64M -B on_failure=recover");
        let replica = pairs(&cluster, "web1").remove(0).1;
        // Starts the secondary, and stops its server once the replica has grown by a MiB.
        let stall_resync = || {
            let used = || fs::metadata(&replica).unwrap().blocks() * 512;
            let (before, since) = (used(), Instant::now());
            cluster.devcluster(&["start", "node3"]).exits(0);
            while used() < before + MIB {
                assert!(since.elapsed() < BOOT_LIMIT, "no resync begins");
                thread::sleep(Duration::from_millis(2));
            }
            signal_servers(&cluster, Signal::STOP);
        };
        ask(&cluster, "web1", "record on\n", "ACK 3");
        stop_secondary(&cluster);
        write_mib(&cluster, "vda", 8, 32);
        stall_resync();
        stop_secondary(&cluster);
        write_mib(&cluster, "vda", 36, 24);
        stall_resync();
        cluster.devcluster(&["kill", "node2"]).exits(0);
        signal_servers(&cluster, Signal::CONT);
        cluster.devcluster(&["start", "node2"]).exits(0);
        write_mib(&cluster, "vda", 19, 2);
        in_sync(&cluster, "web1");
        cluster.ok("instance shutdown web1");
        copies_are_identical(&cluster, "web1");
    }

    #[test]
    fn replaced_or_damaged_replicas_are_not_trusted_to_the_bitmap() {
        let cluster = with_guest("-s 64M");
        write_mib(&cluster, "vda", 8, 4);
        thread::sleep(BITMAP_LAG);
        let replica = pairs(&cluster, "web1").remove(0).1;
        stop_secondary(&cluster);
        fs::remove_file(&replica).unwrap();
        fs::File::create(&replica).unwrap().set_len(64 * MIB).unwrap();
        write_mib(&cluster, "vda", 20, 1);
        shows(&cluster, "instance info web1", "stale");
        cluster.devcluster(&["start", "node3"]).exits(0);
        assert_eq!(space(&cluster), (5, 5));
        fs::File::options().write(true).open(&replica).unwrap().write_all_at(b"!", 9 * MIB).unwrap();
        cluster.ok("instance replace-disks -s web1");
        assert_eq!(space(&cluster), (5, 5));
    }
}

mod long {
    use super::*;

    #[test]
    fn an_outage_of_the_secondary_costs_only_the_changed_chunks() {
        outages("-s 64M -B write_guard=false");
    }

    #[test]
    fn guarded_replicas_are_resynced_from_the_bitmap_too() {
        outages("-s 64M");
    }
}
