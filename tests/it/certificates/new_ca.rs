//! `gnt-cluster renew-certs --new-ca`: both CAs are accepted until everybody has the new one, then the old one opens nothing.

use std::fs;

use muster_proto::transport::Ca;

use super::{doors::Doors, remote::remote};
use crate::harness::cluster::{Cluster, run, wait_for};

const NEW_CA: &str = "cluster renew-certs --new-ca";

/// The CAs that a node believes when it copies disks.
fn believed(cluster: &Cluster, node: u32) -> String {
    fs::read_to_string(cluster.node_dir(node).join("state/node/data/ca-cert.pem")).unwrap()
}

fn digest(cluster: &Cluster) -> String {
    cluster.info().ca_digest
}

#[test]
fn a_ca_is_replaced_in_one_run_where_everybody_is_there() {
    let cluster = Cluster::up(3);
    let old = Doors::new(&cluster);
    let (old_digest, old_key) = (digest(&cluster), cluster.info().master_key);
    cluster.ok(NEW_CA).does_not_say("still accepted");
    assert_ne!(digest(&cluster), old_digest);
    assert_ne!(cluster.info().master_key, old_key);
    let new = Doors::new(&cluster);
    for node in 1..=3 {
        wait_for("the node believes the new CA alone", || {
            believed(&cluster, node) == new.ca.certificate_pem()
        });
    }
    assert_ne!(old.ca.digest(), new.ca.digest());
    cluster.ok("cluster verify").does_not_say("certificate authority");
    // New clients know it.
    let dir = cluster.dir().display().to_string();
    cluster.ok(&format!("cluster client-cert sign --role reader --out {dir} ci"));
    run(remote(&cluster, 1, "ci", "node list")).exits(0);
}

#[test]
fn a_ca_is_replaced_later_for_a_node_that_was_away_and_for_clients_elsewhere() {
    let cluster = Cluster::up(3);
    let old = Doors::new(&cluster);
    let (old_ca, dir): (&Ca, _) = (&old.ca, cluster.dir().display().to_string());
    cluster.ok(&format!("cluster client-cert sign --role reader --out {dir} ci"));
    run(remote(&cluster, 1, "ci", "node list")).exits(0);

    cluster.devcluster(&["kill", "node3"]).exits(0);
    cluster.gnt(NEW_CA).exits(1).says(&["node3", "the old certificate authority is still accepted"]);
    let both = believed(&cluster, 2);
    assert!(both.ends_with(&old_ca.certificate_pem()) && both.len() > old_ca.certificate_pem().len());
    run(remote(&cluster, 1, "ci", "node list")).exits(0);
    cluster.gnt("cluster verify").says(&["the old certificate authority is still accepted"]);

    // It hears of the new keys as soon as it is back, from the master that it obeys.
    cluster.devcluster(&["start", "node3"]).exits(0);
    wait_for("node3 believes both", || believed(&cluster, 3) == both);
    // The first run has told of the clients.
    cluster.ok(NEW_CA).does_not_say("still accepted");
    let refused = run(remote(&cluster, 1, "ci", "node list")).exits(3);
    refused.says(&["unknown CA", "gnt-cluster client-cert ca"]);
    fs::write(cluster.dir().join("ca.pem"), cluster.ok("cluster client-cert ca").stdout).unwrap();
    run(remote(&cluster, 1, "ci", "node list")).exits(0);
    cluster.ok("cluster verify").does_not_say("certificate authority");
    cluster.ok("instance add -t diskless -n node3 -m 64M -o none --no-start web1");
}
