//! A crashed guest and a paused watcher, with the fake hypervisor.

use std::fs;

use serde_json::{Value, json};

use super::{console_shows, info, sample};
use crate::{
    harness::cluster::{Cluster, wait_for},
    web::{checked_metrics, serve},
};

/// Crashes web1 on node1, and waits until the master knows.
fn crash(cluster: &Cluster) {
    let name = format!("{}.json", cluster.instance("web1").uuid);
    let file = cluster.node_dir(1).join("state/node/guests").join(name);
    let mut guest: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    guest["state"] = json!("crashed");
    let new = cluster.dir().join("crashed.json");
    fs::write(&new, guest.to_string()).unwrap();
    fs::rename(new, file).unwrap();
    cluster.ok("instance list --live").says(&["ERROR_crashed"]);
}

#[test]
fn a_guest_that_is_down_shows_what_its_restart_waits_for() {
    let cluster = Cluster::up(1);
    let web = serve(&cluster, "");
    cluster.ok("instance add -t diskless -n node1 -o none -B on_failure=none web1");
    cluster.ok("cluster verify").does_not_say("on_failure");
    assert_eq!(sample(&checked_metrics(&web), "muster_watcher_paused"), 0.0);
    crash(&cluster);
    cluster
        .gnt("cluster verify")
        .exits(1)
        .says(&["ERROR_crashed", "on_failure=none: run `gnt-instance start`"]);

    cluster.ok("cluster watcher pause 1h");
    cluster.ok("instance modify -B on_failure=restart web1");
    wait_for("the restart is held", || info(&cluster)["restart"]["waiting_for"].is_string());
    cluster.gnt("cluster verify").exits(1).says(&["ECLUSTERWATCHER", "gnt-cluster watcher continue"]);
    assert_eq!(sample(&checked_metrics(&web), "muster_watcher_paused"), 1.0);

    cluster.script(1, "instance-start-pre.d", "10-no", "echo not today >&2; exit 1");
    cluster.ok("cluster watcher continue");
    let shows = |line, part| cluster.gnt(line).stdout.contains(part);
    wait_for("info has the denial", || shows("instance info web1", "last failure: "));
    wait_for("verify has the next attempt", || shows("cluster verify", "the next restart attempt is in "));
    let attempts = r#"muster_guest_restart_attempts{guest="web1",node="node1"}"#;
    assert!(sample(&checked_metrics(&web), attempts) >= 1.0);
    console_shows(&web, "/console/instances/web1", &["Automatic restarts", "Last job: "]);
    console_shows(&web, "/console/", &["1 in error", "Instance down"]);
}

#[test]
fn verify_suggests_restarts_until_the_cluster_has_a_default() {
    let cluster = Cluster::up(1);
    let advice = "gnt-cluster modify -B on_failure=restart";
    cluster.ok("cluster modify -B on_failure=default");
    cluster.ok("cluster verify").says(&[advice]);
    cluster.ok("cluster modify -B on_failure=none");
    cluster.ok("cluster verify").does_not_say(advice);
}
