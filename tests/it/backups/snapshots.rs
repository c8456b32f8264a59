//! The commands for snapshots, with the fake hypervisor.

use std::fs;

use super::{disks, list, write};
use crate::{
    harness::{cluster::Cluster, guests::copies_are_identical},
    storage_lab::VolumeDir,
};

#[test]
fn a_rollback_restores_disks_and_configuration_and_keeps_all_snapshots() {
    let cluster = Cluster::up(2);
    cluster.ok(
        "instance add -t mirror -n node1:node2 -s 2M --swap-size 1M -m 64 --ip 198.51.100.7 -o none web1",
    );
    let shown = || {
        list(
            &cluster,
            "instance list web1",
            "disk.sizes,disk.uuid/0,disk.uuid/1,nic.macs,nic.ips,nic.uuids,be/maxmem",
        )
    };
    let old = (write(&cluster, 1, 1), shown());
    cluster.ok("instance snapshot create web1 old");
    cluster.gnt("instance snapshot create web1 old").exits(1).says(&["already has a snapshot old"]);
    cluster.gnt("instance snapshot rollback -f web1").exits(1).says(&["shut it down first"]);
    for change in [
        "shutdown web1",
        "grow-disk web1 0 1M",
        "modify --disk 1:remove --disk add:size=4,name=data --net add --ip none -m 96 web1",
    ] {
        cluster.ok(&format!("instance {change}"));
    }
    let new = (write(&cluster, 2, 2), shown());
    cluster.ok("instance snapshot create web1 new");
    assert_eq!(
        list(&cluster, "instance snapshot list web1", "name,consistency,node"),
        "old:crash:node1 new:stopped:node1"
    );
    cluster.gnt("instance snapshot rollback web1 old").exits(2).says(&["use -f to confirm"]);
    cluster.gnt("instance snapshot rollback -f web1").exits(1).says(&["specify one of old, new"]);
    for (name, expected) in [("old", &old), ("new", &new)] {
        cluster.ok(&format!("instance snapshot rollback -f web1 {name}")).says(&["is not in the snapshot"]);
        assert!((disks(&cluster, "web1"), shown()) == *expected, "{}", shown());
        copies_are_identical(&cluster, "web1");
        cluster.ok("cluster verify");
    }
    cluster.ok("instance add -t diskless --ip 198.51.100.7 -o none other");
    cluster.ok("instance snapshot rollback -f web1 old").says(&["NIC 0 gets no IP address"]);
    cluster.ok("instance remove -f web1").says(&["snapshots are removed with it: old, new"]);
    cluster.ok("cluster verify");
}

#[test]
fn no_move_or_removal_of_a_node_or_pool_loses_a_snapshot() {
    let (cluster, dir) = (Cluster::up(2), VolumeDir::new());
    cluster.ok(&format!("storage add slow file dir={dir}"));
    cluster.ok("instance add --pool slow -n node2 -s 2M -o none --no-start web1");
    cluster.ok("instance snapshot create web1 empty");
    cluster.ok("instance modify --pool file web1");
    let (empty, written) = (disks(&cluster, "web1"), write(&cluster, 1, 1));
    cluster.ok("instance snapshot create web1 written");
    cluster.ok("instance move -f -n node1 web1").says(&["stay on node2", "empty, written"]);
    cluster
        .ok("node volumes --live --separator : -o pool,instance,disk node2")
        .says(&["file:web1:@written", "slow:web1:@empty"]);
    cluster.gnt("storage remove slow").exits(1).says(&["snapshot empty of web1"]);
    for (name, expected) in [("empty", empty), ("written", written)] {
        cluster.ok(&format!("instance snapshot rollback -f web1 {name}"));
        assert!(disks(&cluster, "web1") == expected);
    }
    cluster.ok("cluster verify");
    fs::remove_file(fs::read_dir(dir.to_string()).unwrap().next().unwrap().unwrap().path()).unwrap();
    cluster.gnt("cluster verify").exits(1).says(&["(snapshot empty of web1) is missing"]);
    cluster.gnt("instance snapshot rollback -f web1 empty").exits(1);
    assert_eq!(disks(&cluster, "web1")[0][1 << 16], 1);

    cluster.ok("node modify --offline yes node2");
    cluster.gnt("instance snapshot rollback -f web1 written").exits(1).says(&["node2 is marked offline"]);
    cluster.gnt("node remove node2").exits(1).says(&["holds snapshots of web1 (empty, written)"]);
    cluster.ok("instance snapshot remove web1 empty");
    cluster.ok("instance snapshot remove web1");
    cluster.ok("node remove node2");
}

#[test]
fn a_rollback_names_the_settings_that_it_takes_back() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "3"]);
    cluster.ok("instance add -t mirror -n node1:node2 -s 1M -o none --no-start web1");
    cluster.ok("instance snapshot create web1");
    cluster.ok("instance modify -B on_failure=recover --net add web1");
    cluster
        .ok("instance snapshot rollback -f web1")
        .says(&["on_failure=recover becomes on_failure=restart", "NIC 1 is not in the snapshot"]);
    cluster.ok("instance snapshot rollback -f web1").does_not_say("warning");
}
