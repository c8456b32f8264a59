//! Every path with 150 MiB of data on a disk of 2 TiB. Whatever reads or hashes the holes exceeds a command's time limit.

use std::{fs, path::PathBuf};

use rustix::process::{Signal, kill_process};

use super::{IMPORT, MIB, allocated, assert_copy, copying, disk, fill, guest_io};
use crate::{
    backups::restored,
    harness::{
        cluster::Cluster,
        guests::{self, has_status, in_sync, pairs},
    },
    storage_lab::sh,
};

const DISK_MIB: u64 = 2 << 20;
/// Where the three parts of the data start.
const PARTS_MIB: [u64; 3] = [0, DISK_MIB / 2 + 7, DISK_MIB - 50];

struct Site {
    cluster: Cluster,
    expected: PathBuf,
}

impl Site {
    /// Installs the first part as an image, and writes the others.
    fn new() -> Self {
        let cluster = guests::cluster(3);
        cluster.ok("cluster modify --ipolicy-disk-ratio 100000 --upkeep trash_period=none");
        let expected = cluster.dir().join("expected");
        fill(&expected, 0..50);
        cluster.ok(&format!("os add data {}", expected.display()));
        cluster.ok(
            "instance add -t file -n node2 -s 2T -m 32M --no-nics -o data --no-cloud-init --no-start web1",
        );
        cluster.ok("instance reinstall -f web1");
        for start in &PARTS_MIB[1..] {
            [&disk(&cluster, "web1"), &expected].into_iter().for_each(|path| fill(path, *start..start + 50));
        }
        Site { cluster, expected }
    }

    /// Runs a command, and checks all volumes of an instance.
    #[track_caller]
    fn step(&self, line: &str, instance: &str) {
        let Site { cluster, expected } = self;
        cluster.ok(&format!("{line} {instance}")).does_not_say("passed through the master");
        let info = cluster.instance(instance);
        if info.disk_template == "sharedfile" {
            let found = sh(&format!("find {} -name '{}.raw'", cluster.dir().display(), info.disks[0].uuid));
            return assert_copy(found.as_ref(), expected);
        }
        if info.status == "running" && info.disk_template == "mirror" {
            in_sync(cluster, instance);
        }
        assert_copy(&disk(cluster, instance), expected);
        pairs(cluster, instance).iter().for_each(|(_, replica)| assert_copy(replica, expected));
        if instance != "web1" {
            cluster.ok(&format!("instance remove -f {instance}"));
        }
    }

    /// Discards everything but the data, as `fstrim` does.
    fn trim(&self) {
        let gaps = PARTS_MIB.windows(2).map(|pair| pair[0] + 50..pair[1]);
        let requests =
            gaps.flat_map(|gap| gap.clone().step_by(1024).map(move |at| (at, 1024.min(gap.end - at))));
        guest_io(&self.cluster, requests.map(|(at, mib)| format!("discard -q {at}M {mib}M")));
    }

    fn stored(&self) -> u64 {
        let listed = sh(&format!("du -sB1 {}/export", self.cluster.node_dir(3).display()));
        listed.split_whitespace().next().unwrap().parse().unwrap()
    }
}

#[test]
fn a_backup_stays_incremental_after_a_disk_has_grown_or_was_added() {
    let cluster = Cluster::up(3);
    super::add_with_data(&cluster, 8);
    let back_up = || {
        cluster.ok("backup export -n node3 --incremental --keep 2 web1").does_not_say("full backup");
        cluster.ok("backup verify web1");
    };
    cluster.ok("backup export -n node3 --incremental web1");
    cluster.ok("instance grow-disk web1 0 2M");
    fill(&disk(&cluster, "web1"), 257..258);
    back_up();
    let grown = fs::read(disk(&cluster, "web1")).unwrap();
    cluster.ok("instance modify --disk add:size=1M web1");
    back_up();
    let stored = cluster.exports().into_iter().map(|it| it.generation.unwrap().stored_bytes);
    assert!(stored.min().unwrap() < MIB);
    assert!(restored(&cluster, 3, 2) == [grown.clone()]);
    assert!(restored(&cluster, 3, 3) == [grown, vec![0; 1 << 20]]);
}

mod labs {
    use super::*;

    #[test]
    fn every_copy_of_a_stopped_disk_is_identical_and_as_sparse() {
        let site = Site::new();
        site.step("backup export -n node3", "web1");
        site.step("backup verify", "web1");
        site.step(&format!("{IMPORT} -n node2"), "copy");
        site.step("backup export -n node3 --incremental", "web1");
        site.step(&format!("{IMPORT} -n node2 --generation 1"), "copy");
        assert!(site.stored() < 2 * allocated(&site.expected) + 8 * MIB, "{} bytes", site.stored());
        site.step("instance move -f -n node3", "web1");
        site.step("instance snapshot create", "web1");
        site.step("instance clone --no-start -n node3 web1", "copy");
        site.step("instance clone --no-start -t mirror -n node2:node3 web1", "copy");
        fill(&disk(&site.cluster, "web1"), 100..110);
        site.step("instance snapshot rollback -f", "web1");
        let snapshot = site.cluster.instance("web1").snapshots.remove(0).name;
        site.step(&format!("instance clone --no-start -n node2 --snapshot {snapshot} web1"), "copy");
        site.cluster.ok(&format!("instance snapshot remove web1 {snapshot}"));
        site.step("instance modify -t sharedfile", "web1");
        site.step("instance modify -t mirror -n node2", "web1");
        site.step("instance replace-disks -n node1", "web1");
    }
}

mod long {
    use super::*;

    #[test]
    fn every_move_and_replica_of_a_running_disk_is_identical_and_as_sparse_also_after_a_full_trim() {
        let site = Site::new();
        site.step("instance start", "web1");
        site.trim();
        site.step("instance move -f --live -n node3", "web1");
        site.step("instance modify -t sharedfile", "web1");
        site.step("instance modify -t file", "web1");
        site.step("instance modify -t mirror -n node2", "web1");
        site.trim();
        site.step("instance migrate -f", "web1");
        site.step("instance replace-disks -n node1", "web1");
        site.cluster.ok("instance modify -B on_failure=none web1");
        kill_process(guests::pid(&site.cluster, 2, "web1"), Signal::KILL).unwrap();
        has_status(&site.cluster, "web1", "ERROR_crashed");
        site.step("instance start", "web1");
    }

    #[test]
    fn every_capture_of_a_running_disk_is_identical_and_as_sparse_also_after_a_full_trim() {
        let site = Site::new();
        site.step("instance start", "web1");
        site.step("backup export -n node3 --incremental", "web1");
        let full = site.stored();
        site.trim();
        site.step("backup export -n node3 --incremental", "web1");
        site.step("instance reboot -t full --shutdown-timeout 0", "web1");
        site.trim();
        site.step("backup export -n node3 --incremental --keep 2", "web1");
        assert!(site.stored() < full + 4 * MIB, "{full} bytes have become {}", site.stored());
        site.step("backup verify", "web1");
        site.step(&format!("{IMPORT} -n node2"), "copy");
        site.cluster.ok("backup remove --all web1");

        // The export has the disk as it was, and needs no space on the guest's node for that.
        let job = site.cluster.submit("backup export -n node3 --noshutdown --bwlimit 8M web1");
        copying(&site.cluster, job);
        site.trim();
        let others = sh(&format!("du -sm --exclude=os {}", site.cluster.node_dir(2).display()));
        let used_mib: u64 = others.split_whitespace().next().unwrap().parse().unwrap();
        assert!(used_mib < 150 + 50 + 30, "the disk and the image take {used_mib} MiB");
        site.cluster.ok(&format!("job wait {job}"));
        site.step(&format!("{IMPORT} -n node2"), "copy");

        site.step("instance clone --no-start -n node2 web1", "copy");
        site.step("instance clone --no-start -n node3 web1", "copy");
        site.step("instance snapshot create", "web1");
        site.step("instance shutdown --timeout 0", "web1");
        site.step("instance snapshot rollback -f", "web1");
    }
}
