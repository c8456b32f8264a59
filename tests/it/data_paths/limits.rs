//! Guests come first: bandwidth limits, cancellation, and the page cache.

use std::{
    fs,
    path::Path,
    time::{Duration, Instant},
};

use muster_proto::v1::{CopyKind, JobStatus};

use super::{IMPORT, MIB, add_with_data, assert_copy, copying, disk};
use crate::{
    harness::{cluster::Cluster, guests},
    storage_lab::sh,
};

#[test]
fn the_lower_of_the_cluster_s_and_the_job_s_limit_applies() {
    let cluster = Cluster::up(3);
    add_with_data(&cluster, 8);
    // A busy machine only makes these slower.
    let is_limited = |line: &str| {
        let begun = Instant::now();
        cluster.ok(line);
        assert!(begun.elapsed() > Duration::from_millis(1500), "{line}: {:?}", begun.elapsed());
    };
    is_limited("backup export -n node3 --incremental --bwlimit 4M web1");
    cluster.ok("cluster modify --copy-bandwidth 4M");
    cluster.ok("cluster info").says(&["4 MiB/s"]);
    is_limited(&format!("{IMPORT} -n node3 --bwlimit 1G copy"));
    is_limited("instance move -f -n node3 web1");
    cluster.gnt("cluster modify --copy-bandwidth fast").exits(2).says(&["fast"]);
}

#[test]
fn a_copy_reports_its_data_and_a_cancel_stops_it_and_leaves_nothing() {
    let cluster = Cluster::up(3);
    // Each copy would take longer than a job is waited for.
    let expected = add_with_data(&cluster, 200);
    for line in
        ["instance move -f -n node3", "backup export -n node3", "backup export -n node2 --incremental"]
    {
        let job = cluster.submit(&format!("{line} --bwlimit 1M web1"));
        let copy = copying(&cluster, job);
        assert_eq!((copy.kind(), copy.total_bytes), (CopyKind::Data, 200 * MIB), "{line}");
        cluster.ok(&format!("job cancel {job}"));
        assert_eq!(cluster.job_end(job).status(), JobStatus::Canceled, "{line}");
    }
    assert_copy(&disk(&cluster, "web1"), &expected);
    for directory in ["node2/export", "node3/export", "node3/storage", "node3/state/node/transfers"] {
        assert_eq!(fs::read_dir(cluster.dir().join(directory)).unwrap().count(), 0, "{directory}");
    }
}

/// Returns the bytes of the files below a directory that are in the page cache.
fn cached(directory: &Path) -> u64 {
    let listed = sh(&format!("find {} -type f -exec fincore -bn -o RES {{}} +", directory.display()));
    listed.split_whitespace().map(|it| it.parse::<u64>().unwrap()).sum()
}

#[test]
fn copies_leave_their_data_out_of_the_page_cache() {
    let cluster = Cluster::up(3);
    add_with_data(&cluster, 128);
    if sh(&format!("stat -fc %T {}", cluster.dir().display())) == "tmpfs" {
        return crate::harness::tools::not_run("copies and the page cache: /tmp is a tmpfs");
    }
    sh(&format!("dd if={} iflag=nocache count=0", disk(&cluster, "web1").display()));
    for line in [
        "backup export -n node3 web1",
        "backup export -n node3 --incremental web1",
        &format!("{IMPORT} -n node2 --generation 1 copy"),
        "instance snapshot create web1",
        "instance move -f -n node3 copy",
    ] {
        cluster.ok(line);
        let bytes = cached(&cluster.node_dir(2)) + cached(&cluster.node_dir(3));
        assert!(bytes < 40 * MIB, "{line}: {bytes} bytes");
    }
}

mod labs {
    use super::*;

    #[test]
    fn the_limit_also_holds_for_the_copies_that_qemu_makes() {
        let cluster = guests::cluster(3);
        let expected = add_with_data(&cluster, 24);
        cluster.ok("instance start web1");
        cluster.ok("cluster modify --copy-bandwidth 4M");
        let begun = Instant::now();
        cluster.ok("instance modify -t mirror -n node3 web1");
        guests::in_sync(&cluster, "web1");
        assert!(begun.elapsed() > Duration::from_secs(4), "{:?}", begun.elapsed());
        assert_copy(&guests::pairs(&cluster, "web1")[0].1, &expected);

        cluster.ok("instance modify -t file web1");
        for line in ["instance modify -t sharedfile", "instance move -f --live -n node3"] {
            let job = cluster.submit(&format!("{line} --bwlimit 1M web1"));
            copying(&cluster, job);
            cluster.ok(&format!("job cancel {job}"));
            assert_eq!(cluster.job_end(job).status(), JobStatus::Canceled, "{line}");
            guests::has_status(&cluster, "web1", "running");
        }
        assert_copy(&disk(&cluster, "web1"), &expected);
    }
}

mod long {
    use std::path::PathBuf;

    use super::*;
    use crate::{
        data_paths::{fill, guest_io},
        harness::ask::is_ended,
        storage_lab::{self, VolumeDir},
    };

    /// A file system on a disk that has one queue, and writes 16 MiB/s.
    struct SlowDisk(PathBuf, VolumeDir);

    impl SlowDisk {
        fn mount(at: PathBuf) -> Self {
            let dir = VolumeDir::new();
            sh(&format!(
                "cd {dir}; truncate -s 4G image; mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 image; touch slow; \
                 qemu-storage-daemon --daemonize --pidfile pid --object throttle-group,id=g,x-bps-write=16777216 \
                 --blockdev throttle,node-name=n,throttle-group=g,file.driver=file,file.filename={dir}/image \
                 --export fuse,id=e,node-name=n,mountpoint={dir}/slow,writable=on >/dev/null 2>&1; \
                 mount -o loop slow {0}; rmdir {0}/lost+found",
                at.display()
            ));
            SlowDisk(at, dir)
        }
    }

    impl Drop for SlowDisk {
        fn drop(&mut self) {
            sh(&format!("umount -l {}; umount -l {1}/slow; kill $(cat {1}/pid)", self.0.display(), self.1));
        }
    }

    #[test]
    fn eight_resyncs_to_a_slow_disk_leave_a_healthy_replica_in_sync() {
        if !storage_lab::is_root() {
            return;
        }
        let cluster = guests::cluster(3);
        let _disk = SlowDisk::mount(cluster.node_dir(3).join("storage"));
        let add = "instance add -s 64M -m 32M --no-nics -o none";
        cluster.ok(&format!("{add} -t mirror -n node2:node3 web1"));
        guests::in_sync(&cluster, "web1");
        let others = [1, 2, 3, 4, 5, 6, 7, 8].map(|number| format!("vm{number}"));
        for name in &others {
            cluster.ok(&format!("{add} -t file -n node1 {name}"));
            fill(&disk(&cluster, name), 0..48);
        }
        let jobs = others
            .each_ref()
            .map(|name| cluster.submit(&format!("instance modify -t mirror -n node3 {name}")));
        let replica = |name: &str| cluster.instance(name).disks.remove(0).mirrors.remove(0);
        let has_synced = crate::harness::cluster::wait_until(Duration::from_secs(300), || {
            guest_io(&cluster, ["write -P 1 0 4k".to_owned()]);
            assert_eq!(replica("web1").state, "consistent");
            jobs.iter().all(|job| is_ended(&cluster.job(*job)))
                && others.iter().all(|name| replica(name).state == "consistent")
        });
        assert!(has_synced, "{}", cluster.gnt("job list"));
        cluster.ok("job list").does_not_say("MIRRORS_SYNC(web1)");
    }
}
