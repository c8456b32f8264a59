//! Operations that meet a flush which takes longer than a monitor command may. `tests/guest/slow_flush.c` delays it.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
    path::PathBuf,
    process::Command,
    thread,
    time::Duration,
};

use super::{
    guest::Guest,
    site::{MIRRORED, Site, Variant},
};
use crate::{
    backups::settle,
    harness::{
        cluster::{run, wait_for},
        node_programs::{prefer, restart_node, wrapper},
        python::tests_dir,
        tools::not_run,
    },
};

/// More than two monitor commands may take: that of a step, and that of its undo.
const FLUSH_TIME: Duration = Duration::from_secs(25);

/// Starts web1 with writes that are only in the host's page cache.
fn dirty_guest(disks: &str) -> Option<(Site, Guest)> {
    if !rustix::process::geteuid().is_root() {
        not_run("a disk that flushes slowly: this needs root");
        return None;
    }
    let site = Site::new(Variant::Plain);
    let (cluster, dir) = (&site.cluster, site.cluster.dir());
    let (markers, library, bin) = (dir.join("slow"), dir.join("slow_flush.so"), dir.join("wrappers"));
    fs::create_dir(&markers).unwrap();
    let mut compile = Command::new("cc");
    compile.args(["-shared", "-fPIC", &format!("-DMARKERS={markers:?}"), "-o"]).arg(&library);
    compile.arg(tests_dir().join("guest/slow_flush.c"));
    run(compile).exits(0);
    let program = "qemu-system-x86_64";
    wrapper(&bin, program, &format!("LD_PRELOAD={} exec /usr/bin/{program} \"$@\"", library.display()));
    restart_node(cluster, 2, &prefer(&bin));
    // A virtio disk writes through until the guest's driver supports flushes, which the firmware's does not.
    cluster
        .ok("cluster modify -H disk_cache=writeback,disk_type=scsi-hd,scsi_controller_type=virtio-scsi-pci");
    fs::create_dir(site.other_pool()).unwrap();
    cluster.ok(&format!("storage add other file dir={}", site.other_pool().display()));
    let mut guest = site.add_guest(disks);
    guest.write_extents();
    Some((site, guest))
}

/// Holds the flushes of web1's volumes in one directory, until it is dropped.
struct SlowFlush(PathBuf);

impl SlowFlush {
    fn of(site: &Site, directory: &str) -> Self {
        let marker = site.cluster.dir().join("slow").join(directory);
        fs::write(&marker, "").unwrap();
        fs::set_permissions(&marker, Permissions::from_mode(0o666)).unwrap();
        SlowFlush(marker)
    }

    #[track_caller]
    fn has_begun(&self) {
        wait_for("QEMU flushes", || self.0.metadata().unwrap().len() > 0);
    }

    #[track_caller]
    fn lasts(self, time: Duration) {
        self.has_begun();
        thread::sleep(time);
    }
}

impl Drop for SlowFlush {
    fn drop(&mut self) {
        let _gone_with_the_cluster = fs::remove_file(&self.0);
    }
}

#[track_caller]
fn succeeds(site: &Site, job: u64) {
    assert!(settle(&site.cluster, job), "{}", site.cluster.gnt(&format!("job info {job}")));
    site.cluster.ok(&format!("job info {job}")).does_not_say("no answer");
    assert!(!site.cluster.log("node2").contains("no answer"));
}

/// Runs a command that flushes web1's disk, and leaves web1 on `node`.
fn waits_for_the_flush(command: &str, node: u32) {
    let Some((site, guest)) = dirty_guest(MIRRORED) else { return };
    let flush = SlowFlush::of(&site, "storage");
    let job = site.cluster.submit(command);
    flush.lasts(FLUSH_TIME);
    succeeds(&site, job);
    site.assert_intact(&mut if node == 2 { guest } else { Guest::connect(&site.cluster, node, 0) });
}

#[test]
fn a_migration_waits_for_a_slow_flush() {
    waits_for_the_flush("instance migrate -f web1", 3);
}

const LOCAL: &str = "-t file -n node2 -s 80M";
const CHANGE_POOL: &str = "instance modify --disk 0:pool=other web1";

fn cancel_waits_for_the_flush(directory: &str) {
    let Some((site, mut guest)) = dirty_guest(LOCAL) else { return };
    guest.add_brake();
    let job = site.cluster.submit(CHANGE_POOL);
    guest.write_until("the copy has begun", Guest::is_copying);
    guest.drain();
    let flush = SlowFlush::of(&site, directory);
    let cancel = site.cluster.begin(&format!("job cancel --kill {job}"));
    flush.lasts(FLUSH_TIME);
    cancel.finish().exits(0);
    assert!(site.cluster.job_end(job).failed_undos.is_empty() && !settle(&site.cluster, job));
    site.cluster.gnt(&format!("job info {job}")).does_not_say("no answer");
    assert_eq!(fs::read_dir(site.other_pool()).unwrap().count(), 0);
    site.assert_intact(&mut guest);
}

mod labs {
    use super::{super::Operation, *};
    use crate::mirrors::hung_disk::Disk;

    #[test]
    fn a_backup_waits_for_a_slow_flush() {
        waits_for_the_flush("backup export -n node1 --incremental web1", 2);
    }

    /// A snapshot drains the disk in QEMU's main loop, which then looks as if it were flushing.
    #[test]
    fn a_hung_replica_of_a_resync_is_not_taken_for_a_flush() {
        let site = Site::new(Variant::Plain);
        let Some(disk) = Disk::mount(&site.cluster.node_dir(3).join("storage")) else {
            return not_run("a disk that hangs: this needs root, a loop device, `mkfs.ext4` and `fsfreeze`");
        };
        let mut guest = Operation::Resync.prepare(&site);
        Operation::Resync.hold(&site, &mut guest);
        guest.drain();
        assert!(disk.fsfreeze("--freeze"));
        guest.write_extent(0);
        let job = site.cluster.submit("instance snapshot create web1 saved");
        wait_for("the cut", || site.cluster.log("node2").contains("QEMU has not answered for 30 s"));
        guest.write_some();
        guest.release_reads();
        succeeds(&site, job);
        assert!(disk.fsfreeze("--unfreeze"));
        site.assert_intact(&mut guest);
    }
}

mod long {
    use super::*;

    #[test]
    fn a_canceled_change_of_pool_waits_for_the_flush_of_its_partial_copy() {
        cancel_waits_for_the_flush("other");
    }

    #[test]
    fn a_canceled_change_of_pool_waits_for_the_flush_of_its_source() {
        cancel_waits_for_the_flush("storage");
    }

    #[test]
    fn a_change_of_secondary_waits_for_a_slow_flush() {
        waits_for_the_flush("instance replace-disks -n node1 web1", 2);
    }

    #[test]
    fn a_growth_waits_for_a_slow_flush() {
        waits_for_the_flush("instance grow-disk web1 0 8M", 2);
    }

    #[test]
    fn a_snapshot_waits_for_a_slow_flush() {
        waits_for_the_flush("instance snapshot create web1 saved", 2);
    }

    #[test]
    fn the_removal_of_a_mirror_waits_for_a_slow_flush() {
        waits_for_the_flush("instance modify -t file web1", 2);
    }

    #[test]
    fn a_change_of_pool_waits_for_slow_flushes_of_both_volumes() {
        let Some((site, mut guest)) = dirty_guest(LOCAL) else { return };
        let source = SlowFlush::of(&site, "storage");
        let job = site.cluster.submit(CHANGE_POOL);
        source.has_begun();
        let target = SlowFlush::of(&site, "other");
        thread::scope(|scope| {
            // QEMU executes this after the pause, so the copy has something to flush when it ends.
            scope.spawn(|| guest.write_extent(0));
            source.lasts(Duration::from_secs(12));
        });
        // Longer than a block job may take to stop.
        target.lasts(Duration::from_secs(35));
        succeeds(&site, job);
        assert_eq!(site.cluster.instance("web1").disks[0].pool, "other");
        site.assert_intact(&mut guest);
    }
}
