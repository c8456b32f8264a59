//! Keys and names that somebody has who must not: a host that was removed, and one that takes another's place.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use muster_proto::transport::{
    ANONYMOUS_MAX, ClientRole, ClientTls, ExpectedPeer, Identity, TlsState, connect_tls,
};
use muster_proto::v1;
use time::OffsetDateTime;
use uuid::Uuid;

use super::doors::{Door, Doors, HEALTH, Shown, call, outcome_of};
use crate::harness::cluster::{Cluster, devcluster_program, start, wait_for};

/// Of the master, while a stranger asks.
const RESTARTS: u32 = 10;

/// Returns the warning of `gnt-cluster verify` about a node that is no longer a master candidate.
fn former_candidate(node: &str) -> String {
    format!("former master candidates may have the key of the certificate authority: {node};")
}

/// What node3 answers to somebody who wants to run a program there.
fn command_node3(doors: &Doors<'_>, expect: &ExpectedPeer, own: &TlsState) -> String {
    let tls = ClientTls::new(own, expect.clone());
    let channel = match doors.wait(connect_tls(doors.address(Door::Node(3)), &tls)) {
        Ok(channel) => channel,
        Err(error) => return format!("connect: {error}"),
    };
    let run = v1::RunRequest {
        context: Some(v1::CallContext {
            cluster_uuid: doors.uuid.to_string(),
            epoch: 1_000,
            serial: 1,
            master: String::new(),
        }),
        argv: vec!["/usr/bin/id".to_owned()],
        timeout_ms: 10_000,
        user: "root".to_owned(),
    };
    outcome_of(&doors.wait(call(&channel, "/muster.v1.NodeCommandService/Run", run)))
}

/// A daemon that begins to be the master can't say yet whom the cluster accepts.
#[test]
fn a_stranger_gets_nothing_from_a_master_that_begins() {
    let cluster = Cluster::up(1);
    let doors = Doors::new(&cluster);
    let shown = Shown::Certificate(doors.signed(&doors.stranger(ClientRole::Admin)));
    let is_over = AtomicBool::new(false);
    let ask = || {
        let mut outcomes = BTreeSet::new();
        while !is_over.load(Ordering::Relaxed) {
            outcomes.insert(doors.outcome(Door::Master, &shown, "/muster.v1.OperationService/Submit"));
        }
        outcomes
    };
    let outcomes = thread::scope(|scope| {
        let asker = scope.spawn(ask);
        for _ in 0..RESTARTS {
            cluster.devcluster(&["kill", "master"]).exits(0);
            cluster.devcluster(&["start", "master"]).exits(0);
        }
        is_over.store(true, Ordering::Relaxed);
        asker.join().unwrap()
    });
    for outcome in outcomes {
        let is_refused = [
            "connect: ",
            "Unauthenticated",
            "Unavailable: there is no master",
            "Unavailable: the connection",
        ]
        .iter()
        .any(|refused| outcome.starts_with(refused));
        assert!(is_refused, "{outcome}");
    }
}

#[test]
fn a_removed_master_commands_no_node() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "2"]);
    // All keys that the cluster has, and where node3 is.
    let doors = Doors::new(&cluster);
    let expect = doors.expect(Door::Node(3));
    cluster.gnt_at(2, "cluster master-failover -f").exits(0);
    cluster.gnt_at(2, "node remove node1").exits(0);
    let is_said = |words: &str| cluster.gnt_at(2, "cluster verify").stdout.contains(words);
    wait_for("the master key is replaced", || is_said(&former_candidate("node1")));
    wait_for("all nodes obey the new master", || !is_said("old master key"));
    cluster
        .gnt_at(2, "cluster verify")
        .exits(0)
        .says(&[&former_candidate("node1"), "gnt-cluster renew-certs --new-ca"]);

    let now = OffsetDateTime::now_utc();
    let by_ca = doors.signed(&Identity::master(doors.uuid, Uuid::from_u128(7)));
    for own in [by_ca, doors.master(&doors.ca, now)] {
        let outcome = command_node3(&doors, &expect, &own);
        assert!(outcome.starts_with("Unauthenticated"), "{outcome}");
        assert!(outcome.contains("this node trusts a different master key"), "{outcome}");
    }
    cluster.gnt_at(2, "instance add -t diskless -n node3 -m 64M -o none --no-start web1").exits(0);
}

/// Another host takes the name of a node and asks to join.
fn another_host(cluster: &Cluster, number: u32) {
    let name = format!("node{number}");
    cluster.devcluster(&["kill", &name]).exits(0);
    fs::remove_dir_all(cluster.node_dir(number).join("state/node")).unwrap();
    cluster.devcluster(&["start", &name]).exits(0);
    let token = cluster.ok("node token create").stdout;
    let mut command = Command::new(devcluster_program().with_file_name("muster-noded"));
    command.arg("join").arg("--config").arg(cluster.node_dir(number).join("noded.toml"));
    command.args(["--token-file", "-"]);
    let joined = start(command, &token).finish().exits(0);
    // The same key on both sides.
    let pending = cluster.ok("node pending --no-headers -o key").stdout;
    assert!(!pending.trim().is_empty() && joined.stdout.contains(pending.trim()), "{joined} {pending}");
}

#[test]
fn a_host_that_is_added_again_gets_no_keys() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "2"]);
    let doors = Doors::new(&cluster);
    another_host(&cluster, 2);
    cluster.ok("node add --readd node2").says(&["gnt-node modify --master-candidate yes node2"]);
    assert!(!doors.node(2).master_candidate, "an operator has made a master candidate");
    // The host that was node2 may have had the keys.
    wait_for("the master key is another one", || {
        let expect = doors.expect(Door::Node(3));
        let own = doors.master(&doors.ca, OffsetDateTime::now_utc());
        command_node3(&doors, &expect, &own).contains("this node trusts a different master key")
    });
}

#[test]
fn strangers_keep_no_node_from_a_new_master_key() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "2"]);
    let doors = Doors::new(&cluster);
    // To a node that knows the old key, the master with the new one is a stranger, too.
    let strangers: Vec<_> = (0..ANONYMOUS_MAX).map(|_| doors.knock(Door::Node(3), &Shown::Nothing)).collect();
    assert!(strangers.iter().all(Result::is_ok));
    // One more takes the place of another.
    let one_more = doors.outcome(Door::Node(3), &Shown::Nothing, HEALTH);
    assert!(one_more.starts_with("Unauthenticated"), "{one_more}");
    cluster.ok("node modify --master-candidate no node2");
    let verified = || cluster.gnt("cluster verify");
    wait_for("the master key is replaced", || verified().stdout.contains(&former_candidate("node2")));
    verified().exits(0).does_not_say("old master key");
    cluster.ok("instance add -t file -s 1M -n node3 -o none --no-start web1");
}
