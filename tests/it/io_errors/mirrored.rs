//! The primary of a mirrored disk fills up.

use std::process::Command;

use super::{NO_SPACE, Shell, assert_holds, first_disk, pauses_for_space, restart_daemon, small_storage};
use crate::harness::{
    cluster::{Cluster, run, wait_for},
    guests::{booted, cluster, copies_are_identical, has_status, in_sync},
    small_disk::SmallDisk,
    tools::not_run,
};

fn add_instance(cluster: &Cluster) -> Shell {
    cluster.ok("instance add -t mirror -n node2:node1 -s 16M -m 96M -o tiny web1");
    booted(cluster, 2, "web1", 1);
    in_sync(cluster, "web1");
    Shell::open(cluster, 2)
}

mod labs {
    use super::*;

    #[test]
    fn the_guest_resumes_in_sync_although_the_state_directory_was_full_too() {
        let cluster = cluster(2);
        cluster.devcluster(&["kill", "node2"]).exits(0);
        let Some(state) = SmallDisk::mount(&cluster.node_dir(2).join("state/node"), 48) else {
            return not_run("a guest on a full file system: this needs the right to mount");
        };
        let _storage = state.share_with(&cluster.node_dir(2).join("storage"));
        cluster.devcluster(&["start", "node2"]).exits(0);
        cluster.becomes_healthy();
        let mut shell = add_instance(&cluster);
        state.fill();
        shell.begin_write("first", 4);
        pauses_for_space(&cluster);
        cluster.gnt("instance start web1").exits(1).says(&[NO_SPACE]);
        restart_daemon(&cluster);
        pauses_for_space(&cluster);

        state.make_room();
        shell.end_write();
        in_sync(&cluster, "web1");
        cluster.ok("instance shutdown web1").does_not_say("lost");
        assert_holds(&first_disk(&cluster), "first", 4);
        copies_are_identical(&cluster, "web1");
    }
}

mod long {
    use super::*;

    #[test]
    fn the_guest_can_leave_a_full_primary_by_failover_and_by_migration() {
        let cluster = cluster(2);
        let Some(storage) = small_storage(&cluster) else { return };
        let mut shell = add_instance(&cluster);
        shell.write("first", 2);
        storage.fill();
        shell.begin_write("second", 4);
        pauses_for_space(&cluster);
        cluster.gnt("instance start web1").exits(1).says(&["is paused by an I/O error", NO_SPACE]);
        cluster.ok("instance info web1").says(&["consistent (in sync)"]);

        // The failed request migrates with the guest.
        cluster.ok("instance migrate -f web1");
        has_status(&cluster, "web1", "running");
        Shell::open(&cluster, 1).end_write();
        assert_holds(&first_disk(&cluster), "second", 4);
        storage.make_room();
        cluster.ok("instance sync-mirrors --wait web1");
        cluster.ok("instance migrate -f web1");
        in_sync(&cluster, "web1");

        // A failover loses it, and the old primary may hold a part of it.
        let mut make_hole = Command::new("fallocate");
        make_hole.args(["--punch-hole", "--offset=8MiB", "--length=1MiB"]).arg(first_disk(&cluster));
        run(make_hole).exits(0);
        storage.fill();
        let mut shell = Shell::open(&cluster, 2);
        shell.begin_write("third", 8);
        pauses_for_space(&cluster);
        cluster.ok("instance failover -f web1").says(&["unwritten data is lost"]);
        wait_for("the old primary is not trusted", || {
            cluster.log("node2").contains("is not known to be identical")
        });
        assert_holds(&first_disk(&cluster), "first", 2);
        assert_holds(&first_disk(&cluster), "second", 4);
    }
}
