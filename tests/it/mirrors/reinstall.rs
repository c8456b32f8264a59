//! An installer writes only to the primary's disks, which are then copied to the replicas.

use std::fs;

use crate::{
    harness::guests::{cluster, copies_are_identical, in_sync, pairs},
    storage_lab::sh,
};

/// After a restore of the configuration, the primary's record is the only evidence that a replica is behind.
#[test]
fn the_primary_records_only_the_replicas_that_were_copied_as_in_sync() {
    let cluster = cluster(2);
    cluster.ok(
        "instance add -t mirror -n node1:node2 --disk 0:size=16M --disk 1:size=1M -m 96M -o tiny --no-start web1",
    );
    let is_clean = |disk: usize| {
        let replica = &cluster.instance("web1").disks[disk].mirrors[0].uuid;
        let node = cluster.node_dir(1);
        let record = sh(&format!("find {} -path '*/mirrors/{replica}.json' | xargs cat", node.display()));
        serde_json::from_str::<serde_json::Value>(&record).unwrap()["status"] == "clean"
    };
    assert_eq!([0, 1].map(is_clean), [true, true]);
    for (disk, expected) in [(0, [false, true]), (1, [false, false])] {
        let (replica, away) = (pairs(&cluster, "web1").remove(disk).1, cluster.dir().join("away"));
        fs::rename(&replica, &away).unwrap();
        cluster.ok("instance reinstall -f --purge web1").says(&["the replica of web1 on node2 is stale"]);
        fs::rename(&away, &replica).unwrap();
        assert_eq!([0, 1].map(is_clean), expected);
    }
    cluster.ok("instance start web1");
    in_sync(&cluster, "web1");
    cluster.ok("instance shutdown --timeout 0 web1");
    copies_are_identical(&cluster, "web1");
}
