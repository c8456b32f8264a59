//! Instances whose disks all nodes see: they change nodes without a copy, and no node takes their disks for its own.

use std::fs;

use crate::harness::{
    cluster::{Cluster, wait_for},
    guests::{ask, booted, boots, has_status, last_ack, machines, writes_past},
};

/// The files in the directory that all nodes see, except for their heartbeats.
fn shared(cluster: &Cluster) -> Vec<String> {
    let entries = fs::read_dir(cluster.dir().join("shared")).unwrap();
    let mut names: Vec<String> =
        entries.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    names.retain(|name| !name.starts_with(".heartbeat-"));
    names.sort();
    names
}

/// No node has a disk of its own.
#[track_caller]
fn no_copies(cluster: &Cluster, nodes: u32) {
    for node in 1..=nodes {
        let own = fs::read_dir(cluster.node_dir(node).join("storage")).unwrap().count();
        assert_eq!(own, 0, "node{node} has disks of its own");
    }
}

#[test]
fn an_instance_changes_nodes_without_a_copy() {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t sharedfile -n node1 -s 16M --swap-size 8M -o none web1");
    let disks = shared(&cluster);
    assert_eq!(disks.len(), 2);
    let is_on = |node: &str| {
        assert_eq!(cluster.instance("web1").primary, node);
        assert_eq!(shared(&cluster), disks);
        no_copies(&cluster, 3);
        cluster.ok("cluster verify").does_not_say("belong to no instance");
    };
    is_on("node1");
    cluster.ok("instance failover --dry-run web1").says(&["selected node2"]);
    cluster.ok("instance failover -f -n node2 web1");
    is_on("node2");
    cluster.ok("instance move -f -n node3 web1");
    is_on("node3");
    cluster.ok("node evacuate -f node3");
    assert_ne!(cluster.instance("web1").primary, "node3");
    cluster.ok("node remove node3");
    assert_eq!(shared(&cluster), disks, "a node that leaves takes nothing along");

    cluster.gnt("instance add-mirror -b sda -n node2 web1").exits(1);
    cluster.gnt("instance replace-disks -s web1").exits(1).says(&["it has no replicas"]);
    cluster.ok("instance shutdown web1");
    cluster.gnt("instance recreate-disks web1").exits(1).says(&["its file still exists"]);
    cluster.ok("instance grow-disk web1 sda 16M");
    let sizes = |name: &String| fs::metadata(cluster.dir().join("shared").join(name)).unwrap().len() >> 20;
    let mut grown: Vec<u64> = disks.iter().map(sizes).collect();
    grown.sort_unstable();
    assert_eq!(grown, [8, 32]);
    cluster.ok("backup export -n node2 web1");
    cluster.ok("backup import -t sharedfile -n node2 --src-node node2 --src-dir web1 web2");
    assert_eq!(shared(&cluster).len(), 4);
    cluster.ok("instance remove -f web1");
    cluster.ok("instance remove -f web2");
    crate::trash::empty(&cluster);
    wait_for("the disks are gone", || shared(&cluster).is_empty());
    cluster.ok("cluster verify");
}

#[test]
fn a_node_that_does_not_see_them_says_so_before_anybody_is_asked() {
    let cluster = Cluster::up(2);
    let config = cluster.node_dir(2).join("noded.toml");
    let text = fs::read_to_string(&config).unwrap();
    let without: Vec<&str> = text.lines().filter(|line| !line.starts_with("shared_storage_dir")).collect();
    cluster.devcluster(&["kill", "node2"]).exits(0);
    fs::write(&config, without.join("\n")).unwrap();
    cluster.devcluster(&["start", "node2"]).exits(0);
    cluster.script(1, "instance-add-pre.d", "10-asked", "exit 1");
    let lacking = "node2 cannot store disks of the template sharedfile";
    let refused = cluster.gnt("instance add -t sharedfile -n node2 -s 16M -o none web1").exits(1);
    refused.says(&[lacking, "shared_storage_dir"]).does_not_say("10-asked");
    cluster.unscript(1, "instance-add-pre.d", "10-asked");
    cluster.ok("instance add -t sharedfile -n node1 -s 16M -o none web1");
    cluster.gnt("instance failover -f -n node2 web1").exits(1).says(&[lacking]);
    has_status(&cluster, "web1", "running");
    assert_eq!(cluster.instance("web1").primary, "node1");
}

#[test]
fn a_guest_migrates_and_fails_over_on_the_disk_that_it_has() {
    let cluster = crate::harness::guests::cluster(2);
    cluster.ok("instance add -t sharedfile -n node1 -s 16M -m 96M -o tiny web1");
    booted(&cluster, 1, "web1", 1);
    ask(&cluster, "web1", "record on\n", "ACK 3");
    writes_past(&cluster, 1, "web1", 5);
    let disks = shared(&cluster);
    assert_eq!(disks.len(), 1);

    // As where the share is not mounted.
    let config = cluster.node_dir(2).join("noded.toml");
    let text = fs::read_to_string(&config).unwrap();
    let restart = |text: &str| {
        cluster.devcluster(&["kill", "node2"]).exits(0);
        fs::write(&config, text).unwrap();
        cluster.devcluster(&["start", "node2"]).exits(0);
    };
    restart(&text.replace("/shared\"", "/unmounted\""));
    cluster.gnt("instance failover -f -n node2 web1").exits(1).says(&["unmounted: No such file"]);
    cluster.gnt("instance migrate -f -n node2 web1").exits(1).says(&["unmounted: No such file"]);
    assert_eq!(boots(&cluster, 1, "web1"), 1, "it was not stopped in vain");
    restart(&text);

    cluster.ok("instance migrate -f -n node2 web1");
    let promised = last_ack(&cluster, 2, "web1");
    writes_past(&cluster, 2, "web1", promised + 3);
    assert_eq!(boots(&cluster, 2, "web1"), 0, "it was not started anew");
    wait_for("one guest is left", || machines(&cluster) == 1);

    let promised = last_ack(&cluster, 2, "web1");
    cluster.ok("instance failover -f -n node1 web1");
    booted(&cluster, 1, "web1", 1);
    writes_past(&cluster, 1, "web1", promised);
    let (first, _) = crate::harness::guests::acknowledged(&cluster, 1, "web1").unwrap();
    assert!(first > promised, "record {promised} was acknowledged, and it found {} only", first - 1);
    assert_eq!(shared(&cluster), disks);
    no_copies(&cluster, 2);
    cluster.ok("backup export --noshutdown -n node2 web1");
    assert_eq!(shared(&cluster), disks, "what was copied for the export is gone");
    cluster.ok("cluster verify");
}
