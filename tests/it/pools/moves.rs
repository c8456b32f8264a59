//! Moves of a real guest's disks to other pools and nodes, while it writes.

use rustix::process::{Signal, kill_process};

use super::{directory_pool, field, files, has_every_record, keeps_writing, loop_pool, writer};
use crate::{
    harness::{
        cluster::wait_for,
        guests::{self, booted, has_status, in_sync, pid},
        small_disk::SmallDisk,
    },
    sparse_disks::in_guest,
    storage_lab::{is_root, sh},
};

#[test]
fn a_running_guest_moves_to_another_pool_and_node_without_losing_a_write() {
    if !is_root() {
        return;
    }
    let cluster = guests::cluster(2);
    let (fast, san) = (directory_pool(&cluster, "fast", "file"), loop_pool(&cluster));
    // The provider's new volumes hold old data, which a copy must overwrite.
    std::fs::write(format!("{san}.setinfo"), "yes | head -c $(stat -c %s $file) 1<>$file").unwrap();
    writer(&cluster, 1, "-t file -n node1 --disk 0:size=17M --disk 1:size=2M");
    in_guest(&cluster, "touch /same-boot");
    for (line, node, expected) in [
        ("instance move -f --live --pool san -n node2 web1", 2, "san,san"),
        ("instance modify --disk 0:pool=fast web1", 2, "fast,san"),
        ("node evacuate -f --copy-disks node2", 1, "fast,san"),
        ("instance modify -t ext web1", 1, "san,san"),
        ("instance modify --pool file web1", 1, "file,file"),
        ("instance modify --disk 1:remove web1", 1, "file"),
        ("instance modify -t ext web1", 1, "san"),
        ("instance migrate -f --pool fast web1", 2, "fast"),
    ] {
        cluster.ok(line).does_not_say("warning");
        assert_eq!(field(&cluster, "pnode,disk.pools"), format!("node{node}:{expected}"));
        keeps_writing(&cluster, node);
    }
    in_guest(&cluster, "test -e /same-boot");
    assert_eq!((files(&fast), files(&san)), (1, 0));
    assert!(
        sh(&format!("du -sm {fast} | cut -f1")).parse::<u32>().unwrap() < 16,
        "a block device's zeros stay holes"
    );
    cluster.ok("cluster verify");
    has_every_record(&cluster, 2);
}

mod labs {
    use super::*;

    #[test]
    fn a_mirrored_guest_changes_its_pool_and_gets_in_sync_again() {
        let cluster = guests::cluster(2);
        let fast = directory_pool(&cluster, "fast", "file");
        writer(&cluster, 1, "-t drbd -n node1:node2 --disk 0:size=16M --disk 1:size=2M,pool=sharedfile");
        let process = pid(&cluster, 1, "web1");
        cluster.ok("instance modify --disk 0:pool=fast web1").says(&["no usable replica until"]);
        in_sync(&cluster, "web1");
        assert_eq!(pid(&cluster, 1, "web1"), process);
        cluster.ok("instance migrate -f web1");
        cluster.ok("cluster verify");
        has_every_record(&cluster, 2);
        sh(&format!("cmp {fast}/*"));
    }

    #[test]
    fn a_move_survives_a_full_target_and_kills_around_its_commit() {
        let cluster = guests::cluster(1);
        let fast = directory_pool(&cluster, "fast", "file");
        writer(&cluster, 1, "-t file -s 16M");
        in_guest(&cluster, "dd if=/dev/urandom of=/dev/vda bs=1M seek=12 count=4 conv=fsync");
        let process = pid(&cluster, 1, "web1");
        if let Some(_small) = SmallDisk::mount(fast.to_string().as_ref(), 3) {
            cluster
                .gnt("instance modify --ignore-capacity --pool fast web1")
                .exits(1)
                .says(&["No space left"]);
            assert_eq!(files(&fast), 0);
            keeps_writing(&cluster, 1);
        }
        // The delay holds the commit's call back while the guest is paused.
        cluster.faults(1, "[volume]\ndelay_ms = 3000");
        for (victim, pool) in [("node1", "fast"), ("master", "file"), ("guest", "fast")] {
            let job = cluster.submit(&format!("instance modify --ignore-capacity --pool {pool} web1"));
            wait_for("the commit", || cluster.instance("web1").disks[0].pool == pool);
            if victim == "guest" {
                assert_eq!(pid(&cluster, 1, "web1"), process, "the guest has not been restarted");
                kill_process(process, Signal::KILL).unwrap();
            } else {
                for verb in ["kill", "start"] {
                    cluster.devcluster(&[verb, victim]).exits(0);
                }
            }
            cluster.ok(&format!("job wait {job}"));
            if victim == "guest" {
                cluster.ok("instance start web1");
                booted(&cluster, 1, "web1", 1);
            }
            has_status(&cluster, "web1", "running");
            keeps_writing(&cluster, 1);
        }
        cluster.faults(1, "");
        has_every_record(&cluster, 1);
        cluster.ok("cluster verify");
    }
}

mod long {
    use super::*;

    /// QEMU zeroes the whole target before a full copy, without progress and without a way to cancel.
    #[test]
    fn a_change_of_pool_writes_each_sector_once() {
        if !is_root() {
            return;
        }
        let cluster = guests::cluster(1);
        let san = loop_pool(&cluster);
        let sectors = format!("awk '{{print $7}}' /sys/block/$(basename $(readlink {san}/*.on.node1))/stat");
        // A loop device keeps its counters from earlier use.
        std::fs::write(format!("{san}.open"), format!("[ -e {san}.before ] || {sectors} >{san}.before"))
            .unwrap();
        cluster.ok("instance add -t file -s 4G -m 32M -o none web1");
        cluster.ok("instance modify -t ext web1");
        assert_eq!(sh(&format!("echo $((($({sectors}) - $(cat {san}.before)) / 2048)) MiB")), "4096 MiB");
        cluster.ok("instance remove -f --shutdown-timeout 0 web1");
    }
}
