//! `gnt-cluster watcher`.

use serde_json::{Value, json};

use super::{add, end_guest, is_back, restarted, waits_for};
use crate::harness::cluster::Cluster;

fn info(cluster: &Cluster) -> Value {
    serde_json::from_str(&cluster.ok("cluster watcher info --json").stdout).unwrap()
}

#[test]
fn a_pause_holds_restarts_until_it_is_ended_or_over() {
    let cluster = Cluster::up(1);
    add(&cluster, 1, "web1", "");
    add(&cluster, 1, "web2", "");
    let idle = "The watcher is not paused.\nAutomatic restarts are on by default.\n";
    assert_eq!(cluster.ok("cluster watcher info").stdout, idle);
    cluster.gnt("cluster watcher pause soon").exits(2).says(&["soon", "for example 30m"]);
    cluster.gnt("cluster watcher pause 100w").exits(2).says(&["700 days", "the limit is 366 days"]);

    cluster.ok("cluster watcher pause 3600").says(&["The watcher is paused until 2"]);
    end_guest(&cluster, "web1", "crashed");
    end_guest(&cluster, "web2", "crashed");
    waits_for(&cluster, "web2", "the watcher is paused");
    cluster
        .ok("cluster watcher info")
        .says(&["The watcher is paused until", "web1 on node1: the watcher is paused"]);
    let paused = info(&cluster);
    assert_eq!((&paused["paused"], &paused["waiting"][1]["name"]), (&json!(true), &json!("web2")));
    cluster.ok("instance start web2");
    assert_eq!(restarted(&cluster).len(), 0);
    assert_eq!(cluster.ok("cluster watcher continue").stdout, "The watcher is no longer paused.\n");
    is_back(&cluster, "web1");

    cluster.ok("cluster watcher pause 1d");
    end_guest(&cluster, "web2", "crashed");
    cluster.ok("cluster watcher pause 1s");
    is_back(&cluster, "web2");
    assert_eq!(restarted(&cluster), ["web1", "web2"]);
    assert_eq!(cluster.ok("cluster watcher info").stdout, idle);
}

#[test]
fn a_drained_queue_delays_restarts_but_not_the_pause() {
    let cluster = Cluster::up(1);
    add(&cluster, 1, "web1", "");
    cluster.ok("cluster queue drain");
    cluster.ok("cluster watcher pause 1h");
    cluster.ok("cluster watcher continue");
    end_guest(&cluster, "web1", "crashed");
    waits_for(&cluster, "web1", "the queue is drained");
    cluster.ok("cluster queue undrain");
    is_back(&cluster, "web1");
    assert_eq!(cluster.instance("web1").restart.unwrap().attempts, 1, "a refused submission is no attempt");
}
