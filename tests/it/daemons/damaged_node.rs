//! One node whose record of epochs or serials is damaged, or whose root lies: the master names it and goes on without it. More than
//! half of the nodes are believed.

use std::fs;

use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, wait_for};

/// Changes one field of a record of a node's daemon, which is down meanwhile.
pub(crate) fn rewrite(cluster: &Cluster, node: u32, file: &str, field: &str, value: u64) {
    let name = format!("node{node}");
    cluster.devcluster(&["kill", &name]).exits(0);
    let path = cluster.node_dir(node).join("state/node").join(file);
    let mut record: Value = serde_json::from_str(&fs::read_to_string(&path).unwrap()).unwrap();
    record[field] = json!(value);
    fs::write(&path, record.to_string()).unwrap();
    cluster.devcluster(&["start", &name]).exits(0);
}

/// Does what the messages advise.
fn trust_master(cluster: &Cluster, node: u32) {
    cluster.program("noded", node, &["trust-master", &cluster.info().master_key]).exits(0);
}

fn restart_master(cluster: &Cluster) {
    cluster.devcluster(&["kill", "master"]).exits(0);
    cluster.devcluster(&["start", "master"]).exits(0);
}

/// The master lives, and an instance that node3 has nothing to do with is changed.
#[track_caller]
fn others_go_on(cluster: &Cluster, memory_mib: u64) {
    cluster.ok(&format!("instance modify -m {memory_mib} web1"));
    assert_eq!(cluster.instance("web1").memory_mib, memory_mib);
    assert!(cluster.master_lives());
}

#[test]
fn one_node_that_names_an_absurd_epoch_is_in_trouble_alone() {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t diskless -n node2 -m 64M -o none --no-start web1");
    cluster.ok("instance add -t diskless -n node3 -m 64M -o none --no-start web3");
    let epoch = cluster.info().epoch;
    rewrite(&cluster, 3, "node.json", "epoch_seen", u64::MAX);
    let is_named =
        || cluster.gnt("cluster verify").stdout.contains("node3: ENODEEPOCH: has accepted a newer master");
    wait_for("node3 is named", is_named);
    cluster.ok("node list").says(&["node3 silent "]);
    cluster
        .ok("node list -o name,not_reached")
        .says(&["node3 has accepted a newer master", "trust-master KEY"]);
    others_go_on(&cluster, 96);
    // It was reached: its scripts could not be asked, and that denies.
    cluster.gnt("instance modify -m 96M web3").exits(1).says(&["node3: has accepted a newer master"]);
    assert_eq!(cluster.instance("web3").memory_mib, 64);

    restart_master(&cluster);
    others_go_on(&cluster, 128);
    wait_for("node3 is named after a restart", is_named);
    cluster.devcluster(&["kill", "master"]).exits(0);
    cluster.accept_loss(1);
    cluster.devcluster(&["start", "master"]).exits(0);
    others_go_on(&cluster, 160);
    let now = cluster.info().epoch;
    assert!(now >> 32 <= (epoch >> 32) + 1, "one node has pushed the epoch from {epoch} to {now}");

    // Repaired, it is a node like others, without a restart of the master.
    trust_master(&cluster, 3);
    wait_for("node3 works again", || cluster.gnt("instance modify -m 96M web3").status.success());
}

#[test]
fn one_node_that_names_an_absurd_serial_keeps_no_master_from_starting() {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t diskless -n node2 -m 64M -o none --no-start web1");
    rewrite(&cluster, 3, "node.serial", "serial", u64::MAX);
    others_go_on(&cluster, 96);
    restart_master(&cluster);
    others_go_on(&cluster, 128);
    let seen = u64::MAX.to_string();
    cluster.gnt("cluster verify").exits(1).says(&["node3", &seen, "commits may have been lost"]);
    assert!(cluster.log("master").contains(&seen), "{}", cluster.log("master"));
    // It has followed this master since.
    restart_master(&cluster);
    cluster.ok("cluster verify").does_not_say("commits may have been lost");
}

#[test]
fn m4_a_master_that_most_nodes_refuse_takes_no_jobs_until_they_are_repaired() {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t diskless -n node1 -m 64M -o none --no-start web1");
    let epoch = cluster.info().epoch;
    for node in [2, 3] {
        rewrite(&cluster, node, "node.json", "epoch_seen", u64::MAX);
    }
    let why = ["accepts no jobs", "node2, node3: epoch", "muster-noded trust-master KEY"];
    let is_known = || {
        let found = cluster.gnt("cluster verify").stdout;
        why.iter().all(|word| found.contains(word))
    };
    wait_for("the master knows", is_known);
    cluster.gnt("instance modify -m 96M web1").exits(1).says(&why);
    cluster.gnt("cluster command true").exits(1).says(&why);
    cluster.ok("instance list -o name,memory").says(&["web1", "64M"]);

    // It does not start against them, and follows them to no absurd epoch.
    cluster.devcluster(&["kill", "master"]).exits(0);
    let refusal = ["more than half of the nodes reject this master", "node2, node3: epoch", "--accept-loss"];
    cluster.devcluster(&["start", "master"]).exits(1).says(&refusal);
    cluster.accept_loss(1);
    cluster.devcluster(&["start", "master"]).exits(0);
    cluster.gnt("instance modify -m 96M web1").exits(1).says(&why);
    let now = cluster.info().epoch;
    assert!(now >> 32 <= (epoch >> 32) + 1, "damaged nodes have pushed the epoch from {epoch} to {now}");

    trust_master(&cluster, 2);
    wait_for("the master takes jobs", || cluster.gnt("instance modify -m 96M web1").status.success());
}
