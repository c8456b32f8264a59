//! Users of the block graph that end while another one, or a write, still depends on them.

use serde_json::json;

use super::{
    Operation,
    site::{Site, Variant},
};
use crate::{
    backups::settle,
    harness::{ask::is_ended, cluster::wait_for, guests::has_status},
};

/// The resync's filter goes away below the backup's.
pub(super) fn resync_below_backup(variant: Variant) {
    let site = Site::new(variant);
    let mut guest = Operation::Resync.prepare(&site);
    guest.write_until("the resync has begun", |guest| guest.is_copying());
    site.cluster.faults(2, "[read_image]\ndelay_ms = 600000\n");
    let job = Operation::Backup.hold(&site, &mut guest);
    assert!(guest.is_copying());
    guest.release_reads();
    guest.write_until("the resync has ended", |guest| guest.list("query-block-jobs").len() == 1);
    assert_eq!(guest.list("query-block-exports").len(), 1);
    site.cluster.ok(&format!("job cancel --kill {job}"));
    site.assert_intact(&mut guest);
}

/// From 128 GiB on, the bitmap that an aborted mirror frees too early is a mapping of its own, so its use is a sure fault.
pub(super) fn large_mirror_fails(variant: Variant) {
    let site = Site::new(variant);
    let mut guest = site.add_guest("-t mirror -n node2:node3 -s 160G");
    guest.write_extents();
    guest.add_brake();
    guest.release_reads();
    site.kill_secondary_during_writes(&mut guest);
    guest.write_until("the mirror is gone", |guest| guest.other_drivers().is_empty());
    has_status(&site.cluster, "web1", "running");
    site.start_node(3);
    site.assert_intact(&mut guest);
}

mod labs {
    use super::*;

    #[test]
    fn a_resync_ends_below_a_backup() {
        resync_below_backup(Variant::Plain);
    }

    /// A resync by checksums starts its block job when the comparison is done, which may be during a backup. No test can hold
    /// a comparison, so this one starts such a job itself.
    #[test]
    fn a_backup_ends_below_a_resync() {
        let site = Site::new(Variant::Plain);
        let mut guest = Operation::Backup.prepare(&site);
        let job = Operation::Backup.hold(&site, &mut guest);
        let device = guest.list("query-block").remove(0);
        let top = &device["inserted"]["node-name"];
        for (command, arguments) in [
            ("object-add", json!({ "qom-type": "throttle-group", "id": "g-1" })),
            (
                "blockdev-add",
                json!({ "driver": "throttle", "node-name": "r-1", "throttle-group": "g-1", "file": top }),
            ),
            ("qom-set", json!({ "path": device["qdev"], "property": "drive", "value": "r-1" })),
            ("blockdev-add", json!({ "driver": "null-co", "node-name": "q-1", "size": 80 << 20 })),
            ("blockdev-backup", json!({ "job-id": "b-1", "device": "r-1", "target": "q-1", "sync": "none" })),
        ] {
            guest.monitor.execute(command, arguments);
        }
        guest.release_reads();
        guest.write_until("the backup has ended", |_| is_ended(&site.cluster.job(job)));
        assert!(settle(&site.cluster, job));
        assert_eq!(guest.other_drivers(), ["copy-before-write", "mirror_top", "nbd", "null-co", "throttle"]);
        guest.monitor.execute("job-cancel", json!({ "id": "b-1" }));
        guest.write_until("the job is gone", |guest| guest.list("query-block-jobs").len() == 1);
        guest.monitor.execute("blockdev-del", json!({ "node-name": "q-1" }));
        site.assert_intact(&mut guest);
    }

    #[test]
    fn a_large_mirror_fails_with_writes_in_flight() {
        large_mirror_fails(Variant::Plain);
    }

    #[test]
    fn a_mirror_that_failed_without_its_daemon_is_found_broken() {
        let site = Site::new(Variant::Plain);
        let mut guest = Operation::NewSecondary.prepare(&site);
        guest.release_reads();
        site.cluster.devcluster(&["kill", "node2"]).exits(0);
        site.kill_secondary_during_writes(&mut guest);
        guest.drain();
        site.start_node(3);
        site.start_node(2);
        wait_for("the replica is resynced", || site.cluster.log("node2").contains("resynced a replica"));
        site.assert_intact(&mut guest);
    }
}
