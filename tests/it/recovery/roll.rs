//! `gnt-cluster roll`, with the fake hypervisor. `netns::roll` reboots hosts under a real guest.

use std::fs;

use rustix::process::{Pid, Signal, kill_process};

use super::{Gate, boot, cluster, shows};
use crate::harness::{cluster::Cluster, tools::not_run};

const SCRIPTS: &str = "node-roll.d";
const STATUS: &str = "cluster roll --status";

fn with_scripts() -> Cluster {
    let cluster = cluster(3);
    for node in 1..=3 {
        cluster.script(
            node,
            SCRIPTS,
            "10-log",
            &format!("echo $GANETI_NODE_NAME >>{}/runs", cluster.dir().display()),
        );
    }
    cluster
}

fn runs(cluster: &Cluster) -> Vec<String> {
    fs::read_to_string(cluster.dir().join("runs")).unwrap_or_default().lines().map(str::to_owned).collect()
}

#[test]
fn a_roll_stops_at_the_first_failure_and_is_resumed() {
    let cluster = with_scripts();
    cluster.ok("instance add -t mirror -n node2:node3 -s 8M -m 32M -o none web1");
    cluster.script(2, SCRIPTS, "05-upgrade", "echo broken packages >&2; exit 100");
    cluster.gnt("cluster roll -f").exits(1).says(&[
        "05-upgrade",
        "broken packages",
        "--resume",
        "pending: node3, node1",
    ]);
    cluster.ok("hooks history --failed").says(&[SCRIPTS, "05-upgrade", "node2"]);
    assert!(runs(&cluster).is_empty(), "no later script runs");
    assert_eq!(cluster.instance("web1").primary, "node3");
    cluster.gnt("cluster verify").says(&["ECLUSTERROLL"]);
    cluster.gnt("cluster roll -f").exits(1).says(&["unfinished at node2"]);
    cluster.unscript(2, SCRIPTS, "05-upgrade");
    cluster.ok("cluster roll --resume").says(&["node3 (2 of 3): emptying it"]);
    assert_eq!(runs(&cluster), ["node2", "node3", "node1"]);
    cluster.ok(STATUS).says(&["no unfinished roll"]);
    cluster.ok("cluster verify").does_not_say("maintenance");
    assert_eq!(cluster.instance("web1").status, "running");
}

#[test]
fn a_stopped_roll_is_skipped_or_aborted() {
    let cluster = with_scripts();
    cluster
        .gnt("cluster roll -f --expect-reboot --wait-timeout 3s node2 node3")
        .exits(1)
        .says(&["did not reboot"]);
    cluster.gnt("cluster roll --skip").exits(1).says(&["current: node3"]);
    cluster.ok("cluster roll --abort").says(&["node3 stays in maintenance"]);
    assert_eq!(runs(&cluster), ["node2", "node3"]);
    cluster.ok("node list -o mode node2").does_not_say("maintenance");
    cluster.gnt("cluster roll --resume").exits(1).says(&["no unfinished roll"]);
}

#[test]
fn a_roll_runs_no_script_unless_all_is_ready() {
    let cluster = with_scripts();
    cluster.gnt("cluster roll").exits(2).says(&["-f"]);
    cluster.gnt("cluster roll -f node2 node2").exits(1).says(&["named twice"]);
    cluster.gnt("cluster roll -f node9").exits(1).says(&["node9"]);
    cluster.ok("cluster roll -f --dry-run");
    cluster.unscript(3, SCRIPTS, "10-log");
    cluster.gnt("cluster roll -f").exits(1).says(&["node3 has no executable script"]);
    cluster.ok(STATUS).says(&["no unfinished roll"]);
    cluster.devcluster(&["kill", "master3"]).exits(0);
    cluster.gnt("cluster roll -f --wait-timeout 3s node2").exits(1).says(&["master candidate node3"]);
    assert!(runs(&cluster).is_empty());
}

#[test]
fn a_new_master_continues_a_roll_and_repeats_no_script() {
    let cluster = with_scripts();
    let gate = Gate::new(&cluster, &[2], SCRIPTS);
    cluster.submit("cluster roll -f node2 node3");
    gate.is_reached();
    cluster.gnt("cluster roll --resume").exits(1).says(&["still running"]);
    cluster.devcluster(&["kill", "master"]).exits(0);
    crate::harness::cluster::wait_for("there is a new master", || cluster.gnt_at(3, STATUS).status.success());
    cluster.devcluster(&["start", "master"]).exits(0);
    gate.open();
    shows(&cluster, STATUS, "no unfinished roll");
    assert_eq!(runs(&cluster), ["node2", "node3"]);
}

#[test]
fn a_lost_connection_is_a_failure_unless_the_boot_id_is_new() {
    if !rustix::process::geteuid().is_root() {
        return not_run("a reboot during a roll: this needs root");
    }
    let cluster = with_scripts();
    let gate = Gate::new(&cluster, &[2], SCRIPTS);
    let interrupt = |line| {
        let roll = cluster.begin(line);
        gate.is_reached();
        cluster.devcluster(&["kill", "node2"]).exits(0);
        // A script outlives its daemon.
        let script = fs::read_to_string(gate.0.join("pid")).unwrap().trim().parse().unwrap();
        kill_process(Pid::from_raw(script).unwrap(), Signal::KILL).unwrap();

        fs::remove_file(gate.0.join("reached")).unwrap();
        roll
    };
    let roll = interrupt("cluster roll -f node2");
    cluster.devcluster(&["start", "node2"]).exits(0);
    roll.finish().exits(1).says(&["has not rebooted"]);
    assert_eq!(runs(&cluster), ["node2"]);
    let roll = interrupt("cluster roll --resume");
    boot(&cluster, 2);
    roll.finish().exits(0).says(&["rebooted"]);
    assert_eq!(runs(&cluster), ["node2", "node2"]);
}
