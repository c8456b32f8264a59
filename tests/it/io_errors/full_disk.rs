//! A guest with a plain disk pauses while its storage is full, and loses nothing unless it is forced off.

use super::{NO_SPACE, Shell, assert_holds, first_disk, pauses_for_space, restart_daemon, small_storage};
use crate::harness::guests::{booted, boots, cluster, has_status};

#[test]
fn a_guest_pauses_with_the_cause_and_completes_its_write_when_space_is_freed() {
    let cluster = cluster(2);
    let Some(storage) = small_storage(&cluster) else { return };
    cluster.ok("instance add -t file -n node2 -s 16M -m 96M -o tiny web1");
    booted(&cluster, 2, "web1", 1);
    let mut shell = Shell::open(&cluster, 2);
    storage.fill();
    shell.begin_write("first", 4);
    pauses_for_space(&cluster);
    cluster.gnt("cluster verify").exits(1).says(&["web1", NO_SPACE]);
    for command in ["instance start", "instance reboot -t soft", "instance reboot -t hard"] {
        cluster
            .gnt(&format!("{command} web1"))
            .exits(1)
            .says(&["is paused by an I/O error on disk sda", NO_SPACE]);
        assert_eq!(cluster.instance("web1").status, "paused");
    }
    cluster.gnt("backup export --noshutdown -n node1 web1").exits(1).says(&[NO_SPACE]);
    assert_eq!(cluster.log("node2").matches("a guest is paused by").count(), 1);

    restart_daemon(&cluster);
    pauses_for_space(&cluster);
    storage.make_room();
    shell.end_write();
    assert_holds(&first_disk(&cluster), "first", 4);
    has_status(&cluster, "web1", "running");
    cluster.ok("instance info web1").does_not_say(NO_SPACE);
    cluster.ok("cluster verify");
    assert_eq!(boots(&cluster, 2, "web1"), 1);

    // The command would outlast the test's limit if it waited for the guest.
    storage.fill();
    shell.begin_write("second", 8);
    pauses_for_space(&cluster);
    cluster.ok("instance shutdown --timeout 600 web1").says(&["unwritten data is lost", NO_SPACE]);
    has_status(&cluster, "web1", "ADMIN_down");
}
