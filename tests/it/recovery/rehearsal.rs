//! `gnt-hooks rehearse --lose`, and the warning of `verify` about guards that block a recovery.

use super::{cluster, shows};
use crate::harness::{
    cluster::{Cluster, wait_for},
    tools::not_run,
};

const LOSE: &str = "hooks rehearse --lose node4";

/// Four nodes. node4 has `web1` and `db1`, which are to be recovered, and `local`.
fn site() -> Cluster {
    let cluster = cluster(4);
    let add = "instance add -t mirror -s 8M -m 32M -o none -B on_failure=recover";
    cluster.ok(&format!("{add} -n node4:node2 web1"));
    cluster.ok(&format!("{add} -n node4:node3 --tags pci db1"));
    cluster.ok("instance add -t file -n node4 -s 8M -m 32M -o none local");
    ["web1", "db1"].into_iter().for_each(|name| is_protected(&cluster, name));
    cluster
}

fn is_protected(cluster: &Cluster, name: &str) {
    shows(cluster, &format!("instance list -o recovery {name}"), "\nready");
}

fn has_sandbox() -> bool {
    let is_root = rustix::process::geteuid().is_root();
    if !is_root {
        not_run("scripts are rehearsed as the node daemon runs them: this needs root");
    }
    is_root
}

#[test]
fn a_rehearsal_predicts_the_real_recovery_and_changes_nothing() {
    if !has_sandbox() {
        return;
    }
    let cluster = site();
    let mark = cluster.dir().join("ran");
    let guard = format!(
        "touch {}; ! grep -q '\"pci\"' \"$GANETI_OPERATION_PATH\" || {{ echo not here; false; }}",
        mark.display()
    );
    cluster.script(1, "effect-move-pre.d", "10-pci", &guard);
    let (last, serial) = (cluster.last_job().id, cluster.info().serial);
    cluster.gnt(LOSE).exits(1).says(&[
        "web1   comes back on node2",
        "db1    stays down: failover of db1: denied by effect-move-pre.d/10-pci on node1",
        "not here",
        "local  stays down: it does not have on_failure=recover",
    ]);
    assert_eq!((cluster.last_job().id, cluster.info().serial, mark.exists()), (last, serial, false));

    cluster.devcluster(&["kill", "node4"]).exits(0);
    wait_for("web1 is recovered, and db1 is denied", || {
        let is_denied =
            cluster.jobs().iter().any(|job| job.summary.contains("FAILOVER(db1)") && job.error.is_some());
        let web1 = cluster.instance("web1");
        is_denied && web1.primary == "node2" && web1.status == "running"
    });
    assert_eq!(cluster.instance("db1").primary, "node4");
}

#[test]
fn verify_warns_until_the_guard_lets_repairs_pass() {
    if !has_sandbox() {
        return;
    }
    let cluster = site();
    cluster.script(1, "global-pre.d", "10-freeze", "[ $GANETI_CHANGES_NOTHING = True ]");
    cluster.gnt("cluster verify").says(&[
        "would block the recovery",
        "global-pre.d/10-freeze",
        "--lose node4",
    ]);
    cluster.gnt(LOSE).exits(1).says(&["recovery of node4: denied by global-pre.d/10-freeze"]);
    cluster.script(
        1,
        "global-pre.d",
        "10-freeze",
        "[ $GANETI_CHANGES_NOTHING = True ] || [ $GANETI_REPAIR = True ]",
    );
    cluster.gnt("cluster verify").does_not_say("10-freeze");
    cluster.ok(LOSE).says(&["db1    comes back on node3"]);

    cluster.script(1, "instance-place.d", "10-cage", "echo node3 has no licence");
    cluster.script(2, "instance-start-pre.d", "10-own", "false");
    cluster.gnt(LOSE).exits(1).says(&["10-cage: has no licence", "start of web1: denied by 10-own on node2"]);
}

#[test]
fn a_rehearsal_shows_who_lacks_room_and_survives_the_master() {
    let cluster = site();
    cluster.ok("instance add -t mirror -s 8M -m 32M -o none -B on_failure=recover -n node1:node3 mail1");
    is_protected(&cluster, "mail1");
    cluster.ok("hooks rehearse --lose node1").says(&["mail1  comes back on node3"]);
    cluster.ok("hooks rehearse --lose node2").says(&["No running instance"]);
    cluster.gnt("hooks rehearse --lose node9").says(&["there is no node node9"]);

    let free =
        cluster.ok("node list --no-headers --units=m -o mtotal node2").stdout.trim().parse::<u64>().unwrap();
    cluster.ok(&format!("instance add -t diskless -n node2 -m {free}M -o none --force hog"));
    cluster.gnt(LOSE).exits(1).says(&["web1   stays down", "memory", "db1    comes back on node3"]);

    cluster.devcluster(&["kill", "node3"]).exits(0);
    cluster.gnt(LOSE).exits(1).says(&["db1    stays down"]);
}
