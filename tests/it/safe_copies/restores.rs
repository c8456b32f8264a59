//! Real guests under a restored configuration.

use super::{add, all_answer, back_up, byte, kill_qemu, mirrored, power_off, restore, shows, write};
use crate::harness::{
    cluster::Cluster,
    guests::{has_status, in_sync, machines, pairs, pid},
};

/// Fails web1 over from a dead node2 after a backup, and has it write a 2 on node3.
fn fail_over_after_backup(cluster: &Cluster) {
    back_up(cluster);
    power_off(cluster, 2);
    cluster.ok("node modify --offline yes node2");
    cluster.ok("instance failover -f --fenced web1");
    write(cluster, 3, 2);
    cluster.ok("instance shutdown --timeout 0 web1");
    cluster.devcluster(&["start", "node2"]).exits(0);
}

#[test]
fn two_written_copies_are_kept_until_the_admin_chooses() {
    let cluster = mirrored();
    add(&cluster, "-t file -n node1 other");
    let (old, new) = pairs(&cluster, "web1").remove(0);
    fail_over_after_backup(&cluster);
    restore(&cluster, || kill_qemu(&cluster, 1));
    // The watcher is at work.
    has_status(&cluster, "other", "running");
    all_answer(&cluster);
    shows(&cluster, "cluster watcher info", "gnt-cluster reconcile");
    cluster.gnt("cluster reconcile").exits(1).says(&["web1: undecided", "--keep NODE web1"]);
    cluster.gnt("cluster reconcile --adopt").exits(1).says(&["nothing can be adopted"]);
    cluster.gnt("cluster reconcile --adopt --keep node9 web1").exits(1).says(&["node9"]);
    for command in ["start", "sync-mirrors", "modify -t file", "replace-disks -s", "remove -f"] {
        cluster.gnt(&format!("instance {command} web1")).exits(1).says(&["gnt-cluster reconcile"]);
    }
    assert_eq!((byte(&old), byte(&new)), (1, 2));

    cluster.ok("cluster reconcile --adopt --keep node3 web1");
    cluster.ok("instance start web1");
    cluster.ok("instance sync-mirrors --wait web1");
    assert_eq!((byte(&old), byte(&new), byte(&pairs(&cluster, "web1")[0].1)), (1, 2, 2));
    assert_eq!(crate::trash::entries(&cluster), ["web1:writes"]);
    cluster.ok("cluster reconcile");
}

#[test]
fn a_resync_does_not_overwrite_a_newer_copy_that_was_unreachable() {
    let cluster = mirrored();
    let new = pairs(&cluster, "web1").remove(0).1;
    fail_over_after_backup(&cluster);
    restore(&cluster, || power_off(&cluster, 3));
    shows(&cluster, "cluster reconcile", "node3 has not answered");
    cluster.ok("cluster reconcile --adopt --keep node2 web1");
    has_status(&cluster, "web1", "running");
    cluster.devcluster(&["start", "node3"]).exits(0);
    all_answer(&cluster);
    cluster
        .gnt("instance sync-mirrors web1")
        .exits(1)
        .says(&["refusing to overwrite", "gnt-cluster reconcile"]);
    assert_eq!(byte(&new), 2);

    cluster.ok("cluster reconcile --adopt --keep node2 web1");
    cluster.ok("instance sync-mirrors --wait web1");
    assert_eq!((byte(&new), byte(&pairs(&cluster, "web1")[0].1)), (2, 1));
}

#[test]
fn a_migrated_guest_is_adopted_and_never_runs_twice() {
    let cluster = mirrored();
    back_up(&cluster);
    cluster.ok("instance migrate -f web1");
    cluster.ok("instance replace-disks -n node1 web1");
    let guest = pid(&cluster, 3, "web1");
    restore(&cluster, || ());
    all_answer(&cluster);
    for command in ["start", "shutdown --timeout 0", "remove -f"] {
        cluster.gnt(&format!("instance {command} web1")).exits(1).says(&["gnt-cluster reconcile"]);
    }
    assert_eq!(machines(&cluster), 1);
    cluster
        .gnt("cluster reconcile")
        .exits(1)
        .says(&["it runs on node3, not on node2", "new replica on node1"]);
    cluster.ok("cluster reconcile --adopt");
    assert_eq!(pid(&cluster, 3, "web1"), guest);
    in_sync(&cluster, "web1");
    cluster.ok("instance migrate -f web1");
    write(&cluster, 1, 3);
    assert_eq!(byte(&pairs(&cluster, "web1")[0].1), 3);
    cluster.ok("cluster verify-disks");
}
