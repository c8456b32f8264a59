//! The conditions, jobs and reports of automatic recovery, with the fake hypervisor.

use std::fs;

use super::{cluster, shows};
use crate::{
    guest_metrics::sample,
    harness::cluster::{Cluster, wait_for},
    web::{checked_metrics, serve},
};

const WATCHER: &str = "cluster watcher info";

/// Four nodes, with a mirrored instance `web1` on node4.
fn with_instance() -> Cluster {
    let cluster = cluster(4);
    cluster.ok("instance add -t mirror -n node4:node2 -s 8M -m 32M -o none -B on_failure=recover web1");
    cluster
}

#[track_caller]
fn runs_elsewhere(cluster: &Cluster, name: &str) {
    wait_for(&format!("{name} is recovered"), || {
        let instance = cluster.instance(name);
        instance.primary != "node4" && instance.status == "running"
    });
}

#[test]
fn recover_is_refused_without_three_candidates_and_a_proof() {
    let cluster = cluster(3);
    cluster.ok("instance add -t mirror -n node1:node2 -s 8M -o none mirrored");
    cluster.ok("instance add -t sharedfile -n node1 -s 8M -o none shared");
    cluster.ok("instance add -t file -n node1 -s 8M -o none local");
    let set = |name| cluster.gnt(&format!("instance modify -B on_failure=recover {name}"));
    let set_default = || cluster.gnt("cluster modify -B on_failure=recover");
    cluster.ok("node modify --master-candidate no node3");
    set("mirrored").exits(1).says(&["2 master candidates", "needs 3"]);
    set_default().exits(1).says(&["2 master candidates"]);
    cluster.ok("node modify --master-candidate yes node3");
    set("mirrored").exits(0);
    set("local").exits(1).says(&["only on its primary node"]);
    set("shared").exits(1).says(&["needs a fence command"]);
    cluster
        .gnt("instance add -t diskless -n node1 -o none -B on_failure=recover new")
        .exits(1)
        .says(&["fence command"]);
    cluster.gnt("instance modify -t file mirrored").exits(1).says(&["on_failure"]);

    cluster.ok("cluster modify --fence-command /bin/true");
    set("shared").exits(0);
    cluster.gnt("cluster modify --fence-command none").exits(1).says(&["shared", "fence command"]);
    set_default().exits(1).says(&["local"]);
    cluster.ok("instance modify -B on_failure=restart local");
    set_default().exits(0);
    cluster
        .ok("instance add -t file -n node1 -s 8M -o none new")
        .says(&["warning", "only on its primary node"]);
    cluster.ok("node modify --master-candidate no node3");
    cluster.gnt("cluster verify").exits(1).says(&["ECLUSTERRECOVERY", "EINSTANCERECOVERY"]);
}

#[test]
fn t15_a_recovery_runs_hooks_and_the_node_rejoins_drained() {
    let cluster = with_instance();
    cluster.ok("instance add -t mirror -n node4:node2 -s 8M -m 32M -o none other");
    let log = cluster.dir().join("hooks");
    for directory in ["node-recover-pre.d", "instance-failover-pre.d", "instance-start-pre.d"] {
        let body =
            format!("echo $GANETI_HOOKS_PATH $GANETI_NODE_NAME $GANETI_INSTANCE_PRIMARY >>{}", log.display());
        cluster.script(1, directory, "10-log", &body);
    }
    cluster.devcluster(&["kill", "node4"]).exits(0);
    runs_elsewhere(&cluster, "web1");
    let expected = "node-recover node4\ninstance-failover node4\ninstance-start node2\n";
    assert_eq!(fs::read_to_string(&log).unwrap(), expected, "the commit precedes the start");
    assert_eq!(cluster.instance("other").primary, "node4");

    cluster.devcluster(&["start", "node4"]).exits(0);
    shows(&cluster, WATCHER, "is drained after it was lost");
    cluster.gnt("cluster status").says(&["Planned:\n  Node in recovery: node4"]);
    cluster.gnt("instance add -t diskless -n node4 -o none new").exits(1).says(&["drained"]);
    cluster.ok("node modify --drained no node4");
    cluster.ok("node list -o mode").does_not_say("probation");
    assert_eq!(cluster.instance("web1").primary, "node2");
}

#[test]
fn the_metrics_show_a_recovery() {
    let cluster = with_instance();
    let web = serve(&cluster, "");
    let metric = |series| sample(&checked_metrics(&web), series);
    assert_eq!(metric(r#"muster_guest_recoverable{guest="web1"}"#), 1.0);
    cluster.devcluster(&["kill", "node4"]).exits(0);
    runs_elsewhere(&cluster, "web1");
    assert_eq!(metric(r#"muster_node_lost{node="node4"}"#), 1.0);
    assert_eq!(metric(r#"muster_guest_recoverable{guest="web1"}"#), 0.0);
    assert!(metric(r#"muster_guest_recovered_timestamp_seconds{guest="web1"}"#) > 0.0);
}

#[test]
fn a_pause_and_each_denial_hold_a_recovery_and_say_so() {
    let cluster = with_instance();
    cluster.script(1, "node-recover-pre.d", "10-no", "echo switch work >&2; exit 1");
    cluster.script(2, "instance-failover-pre.d", "10-no", "echo no licence >&2; exit 1");
    cluster.ok("cluster watcher pause 1h");
    cluster.devcluster(&["kill", "node4"]).exits(0);
    shows(&cluster, "instance list -o recovery", "paused");
    cluster.ok("job list").does_not_say("NODE_RECOVER");
    cluster.ok("cluster watcher continue");
    shows(&cluster, WATCHER, "switch work");
    cluster.unscript(1, "node-recover-pre.d", "10-no");
    shows(&cluster, "instance info web1", "no licence");
    cluster.gnt("cluster verify").exits(1).says(&["EINSTANCERECOVERY", "ENODERECOVERY"]);
    cluster.unscript(2, "instance-failover-pre.d", "10-no");
    runs_elsewhere(&cluster, "web1");
}

#[test]
fn shared_disks_wait_for_the_fence_and_mirrors_do_not() {
    let cluster = with_instance();
    cluster.script(1, "..", "fence", "echo no such outlet >&2; exit 1");
    cluster.ok(&format!("cluster modify --fence-command {}/fence", cluster.node_dir(1).display()));
    cluster.ok("instance add -t sharedfile -n node4 -s 8M -m 32M -o none -B on_failure=recover shared");
    cluster.devcluster(&["kill", "node4"]).exits(0);
    runs_elsewhere(&cluster, "web1");
    shows(&cluster, "instance info shared", "no such outlet");
    assert_eq!(cluster.instance("shared").primary, "node4");
    cluster.script(1, "..", "fence", "test $1 = node4");
    runs_elsewhere(&cluster, "shared");
    shows(&cluster, WATCHER, "is lost and fenced");
}

#[test]
fn a_fence_does_not_wait_for_a_drill_that_has_read_from_the_node() {
    let cluster = cluster(4);
    cluster.ok("cluster modify --fence-command /bin/true");
    cluster.ok("instance add -t sharedfile -n node4 -s 8M -m 32M -o none -B on_failure=recover shared");
    cluster.ok("instance add -t file -n node2 -s 1M -m 32M -o none web1");
    cluster.ok("backup export -n node4 --incremental web1");
    let held = cluster.dir().join("held");
    cluster.script(
        3,
        "backup-drill.d",
        "10-wait",
        &format!("touch {0}; while [ -e {0} ]; do sleep 0.1; done", held.display()),
    );
    cluster.ok("hooks policy set backup-drill.d kill_limit=30m");
    cluster.submit("backup drill -n node3 web1");
    wait_for("the script runs", || held.exists());
    cluster.devcluster(&["kill", "node4"]).exits(0);
    runs_elsewhere(&cluster, "shared");
    std::fs::remove_file(held).unwrap();
}

#[test]
fn a_host_whose_kernel_answers_is_not_recovered() {
    let cluster = with_instance();
    cluster.gnt("node recover node1").exits(1).says(&["is the master"]);
    cluster.devcluster(&["pause", "node4"]).exits(0);
    shows(&cluster, WATCHER, "its host is alive");
    cluster.gnt("node recover node4").exits(1).says(&["its host is alive"]);
    cluster.devcluster(&["resume", "node4"]).exits(0);
    shows(&cluster, "instance list -o recovery", "\nready");
    assert_eq!(cluster.instance("web1").primary, "node4");
}

#[test]
fn many_silent_nodes_wait_for_an_operator() {
    let cluster = with_instance();
    for node in ["node3", "node4"] {
        cluster.devcluster(&["kill", node]).exits(0);
    }
    shows(&cluster, WATCHER, "2 of 4 nodes are silent");
    cluster.ok("node recover node4");
    runs_elsewhere(&cluster, "web1");
}

#[test]
fn a_job_that_is_blocked_on_the_dead_node_is_given_up() {
    let cluster = with_instance();
    let gate = super::Gate::new(&cluster, &[1], "instance-start-pre.d");
    let job = cluster.submit("instance start web1");
    gate.is_reached();
    cluster.devcluster(&["pause", "node4"]).exits(0);
    gate.open();
    shows(&cluster, WATCHER, "is silent");
    cluster.devcluster(&["kill", "node4"]).exits(0);
    runs_elsewhere(&cluster, "web1");
    assert!(crate::harness::ask::is_ended(&cluster.job(job)));
}

#[track_caller]
fn is_suspended_until_continued(cluster: &Cluster) {
    // A node that has not answered the new master gets five minutes to boot.
    wait_for("the new master has heard from node4", || {
        let log = cluster.log("master");
        log.rsplit("this is the master").next().unwrap().contains("heartbeats of recovery node=node4")
    });
    cluster.devcluster(&["kill", "node4"]).exits(0);
    shows(cluster, "instance list -o recovery", "suspended");
    cluster.gnt("cluster verify").says(&["recovery is suspended"]);
    cluster.ok("job list").does_not_say("NODE_RECOVER");
    cluster.ok("cluster watcher continue");
    runs_elsewhere(cluster, "web1");
    cluster.gnt("cluster verify").does_not_say("suspended");
}

#[test]
fn a_takeover_without_voting_suspends_recovery() {
    let cluster = with_instance();
    for daemon in ["master2", "master3"] {
        cluster.devcluster(&["kill", daemon]).exits(0);
    }
    cluster.gnt("cluster master-failover -f").exits(1).says(&["--no-voting"]);
    cluster.ok("cluster master-failover --no-voting -f");
    is_suspended_until_continued(&cluster);
}

#[test]
fn a_restored_backup_suspends_recovery() {
    let cluster = with_instance();
    let backup = cluster.dir().join("backup").display().to_string();
    cluster.ok(&format!("cluster backup {backup}"));
    for daemon in ["master", "master2", "master3"] {
        cluster.devcluster(&["kill", daemon]).exits(0);
    }
    cluster.program("masterd", 1, &["--restore", &backup]).exits(0);
    cluster.devcluster(&["start", "master"]).exits(0);
    is_suspended_until_continued(&cluster);
}
