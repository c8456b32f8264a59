//! Commands check the copy that they keep.

use std::{fs, path::PathBuf};

use super::{byte, mirrored, power_off, shows};
use crate::harness::{
    cluster::{Cluster, wait_for},
    guests::{disk_file, has_status, pairs},
};

#[test]
fn the_last_copy_is_neither_deleted_nor_left_for_a_missing_one() {
    let cluster = mirrored();
    cluster.ok("instance shutdown --timeout 0 web1");
    let (disk, replica) = pairs(&cluster, "web1").remove(0);
    fs::write(&disk, "").unwrap();
    cluster.gnt("instance modify -t file web1").exits(1).says(&["has 0 bytes"]);
    fs::remove_file(&disk).unwrap();
    for command in ["modify -t file", "remove-mirror -b sda -p 1", "replace-disks -s"] {
        cluster.gnt(&format!("instance {command} web1")).exits(1).says(&["replace-disks -p web1"]);
    }
    cluster.ok("instance replace-disks -p web1");

    fs::remove_file(&replica).unwrap();
    cluster.gnt("instance failover -f web1").exits(1);
    cluster.gnt("instance failover -f --ignore-consistency web1").exits(1).says(&["replace-disks -s web1"]);
    // A verification skips an instance that changes meanwhile.
    shows(&cluster, "instance info web1", "inconsistent");
    cluster.gnt("cluster verify").exits(1).says(&["replace-disks -s web1"]);
    cluster.ok("instance start web1");
    cluster.gnt("instance sync-mirrors web1").exits(1).says(&["replace-disks -s web1"]);
    cluster.ok("instance replace-disks -s web1");

    power_off(&cluster, 2);
    cluster.ok("node modify --offline yes node2");
    cluster.gnt("instance remove-mirror -b sda -p 2 web1").exits(1).says(&["cannot be checked"]);
    cluster.ok("instance failover -f --fenced web1");
    assert_eq!(byte(&disk_file(&cluster, "node3", &cluster.instance("web1").disks[0].uuid)), 1);
}

/// Gives up web1's replica while node3 is away, and returns the files of the disk and of that replica.
fn drop_replica_of_dead_node(cluster: &Cluster) -> (PathBuf, PathBuf) {
    cluster.ok("instance shutdown --timeout 0 web1");
    let files = pairs(cluster, "web1").remove(0);
    power_off(cluster, 3);
    cluster.ok("node modify --offline yes node3");
    cluster.ok("instance modify -t file web1");
    files
}

fn bring_back_node3(cluster: &Cluster) {
    cluster.devcluster(&["start", "node3"]).exits(0);
    cluster.ok("node modify --offline no node3");
}

#[test]
fn a_delayed_deletion_spares_the_last_copy() {
    let cluster = mirrored();
    let (disk, replica) = drop_replica_of_dead_node(&cluster);
    fs::remove_file(disk).unwrap();
    bring_back_node3(&cluster);
    shows(&cluster, "cluster verify", "this copy is kept");
    assert_eq!(byte(&replica), 1);

    cluster.gnt("cluster reconcile").exits(1).says(&["web1: undecided"]);
    cluster.ok("cluster reconcile --adopt --keep node3 web1");
    cluster.ok("instance start web1");
    assert_eq!((cluster.instance("web1").primary.as_str(), byte(&replica)), ("node3", 1));
    cluster.gnt("cluster verify").does_not_say("ECLEANUP");
}

#[test]
fn a_delayed_deletion_waits_for_an_offline_primary_and_follows_a_rename() {
    let cluster = mirrored();
    let (disk, replica) = drop_replica_of_dead_node(&cluster);
    cluster.ok("instance rename web1 web2");
    cluster.devcluster(&["kill", "node2"]).exits(0);
    cluster.ok("node modify --offline yes node2");
    bring_back_node3(&cluster);
    shows(&cluster, "cluster verify", "is confirmed: node node2 is marked offline");
    assert_eq!(byte(&replica), 1);

    cluster.devcluster(&["start", "node2"]).exits(0);
    cluster.ok("node modify --offline no node2");
    wait_for("the replica is deleted", || !replica.exists());
    assert_eq!(byte(&disk), 1);
}

#[test]
fn the_disks_of_a_vanished_guest_are_not_moved_live() {
    let cluster = mirrored();
    cluster.ok("instance modify -B on_failure=none web1");
    let (disk, replica) = pairs(&cluster, "web1").remove(0);
    // As after a reinstallation, the node knows no guest of an instance that is marked up.
    power_off(&cluster, 2);
    fs::remove_dir_all(cluster.node_dir(2).join("state/node/qemu")).unwrap();
    cluster.devcluster(&["start", "node2"]).exits(0);
    has_status(&cluster, "web1", "ERROR_down");
    let convert = || cluster.gnt("instance modify -t sharedfile web1").exits(1);

    let aside = disk.with_extension("aside");
    fs::rename(&disk, &aside).unwrap();
    convert().says(&["replace-disks -p web1"]);
    fs::rename(&aside, &disk).unwrap();
    convert().says(&["is not running", "shut it down"]);
    assert_eq!((byte(&disk), byte(&replica)), (1, 1));

    cluster.ok("instance shutdown web1");
    cluster.ok("instance modify -t sharedfile web1");
    cluster.ok("instance modify -t file web1");
    assert_eq!(byte(&disk_file(&cluster, "node2", &cluster.instance("web1").disks[0].uuid)), 1);
}
