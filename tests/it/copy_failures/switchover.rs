//! Failures at the end of a migration, when an undo would stop the only QEMU that has the guest.

use std::{fs, thread, time::Duration};

use rustix::process::{Signal, kill_process};
use serde_json::json;

use super::{
    guest::Guest,
    site::{MIRRORED, Site, Variant},
};
use crate::{
    backups::settle,
    cluster::wait_for,
    guests::{machines, pid},
};

mod labs {
    use super::*;

    #[test]
    fn a_failed_cleanup_on_the_source_does_not_undo_a_migration() {
        let site = Site::new(Variant::Plain);
        let cluster = &site.cluster;
        site.add_guest(MIRRORED).write_extents();
        // The daemon cannot unlink a directory that has the name of one of the guest's sockets.
        fs::create_dir(cluster.node_dir(2).join(format!("run/{}.n", cluster.instance("web1").uuid))).unwrap();
        cluster.ok("instance migrate -f web1");
        assert!(cluster.log("node2").contains("cannot clean up after a completed migration"));
        assert_eq!(machines(cluster), 1);
        site.assert_intact(&mut Guest::connect(cluster, 3, 0));
    }

    #[test]
    fn the_last_of_the_memory_may_take_longer_than_a_monitor_command() {
        let site = Site::new(Variant::Plain);
        let (cluster, mut guest) = (&site.cluster, site.add_guest(MIRRORED));
        guest.write_extents();
        // Nearly all memory is left for the switchover.
        cluster.ok("cluster modify -H migration_bandwidth=1,migration_downtime=600000");
        cluster.faults(2, "[migration]\ndelay_ms = 3000\n");
        let job = cluster.submit("instance migrate -f web1");
        wait_for("the switchover is next", || {
            guest.monitor.execute("query-migrate", json!({}))["status"] == "pre-switchover"
        });
        let receiver = pid(cluster, 3, "web1");
        kill_process(receiver, Signal::STOP).unwrap();
        // The length of the fault: the delay, the 10 s that a command may take, and a margin.
        thread::sleep(Duration::from_secs(18));
        kill_process(receiver, Signal::CONT).unwrap();
        assert!(settle(cluster, job), "{}", cluster.gnt(&format!("job info {job}")));
        site.assert_intact(&mut Guest::connect(cluster, 3, 0));
    }
}
