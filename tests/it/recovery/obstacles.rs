//! One instance's obstacle holds no other: waiting, filtered and long jobs beside restarts, recoveries and backups.

use std::{collections::BTreeSet, fs, time::UNIX_EPOCH};

use muster_core::{engine::RUNNING_ON_NODE_MAX, hooks::timestamp};
use muster_proto::v1::JobStatus;

use super::{Gate, cluster, shows};
use crate::{
    harness::cluster::{Cluster, wait_for},
    restarts::{end_guest, is_back},
};

fn add_filter(cluster: &Cluster, priority: u32, action: &str, predicate: &str) -> String {
    let line = format!("filter add --priority {priority} --action {action} --predicates [{predicate}]");
    cluster.ok(&line).stdout.trim().to_owned()
}

fn add_protected(cluster: &Cluster, name: &str) {
    cluster.ok(&format!(
        "instance add -t mirror -n node4:node3 -s 8M -m 32M -o none -B on_failure=recover {name}"
    ));
}

#[track_caller]
fn is_recovered(cluster: &Cluster, name: &str) {
    shows(cluster, &format!("instance list --separator : -o pnode,status {name}"), "node3:running");
}

/// Makes the copies from a node take longer than any test.
fn stall_reads(cluster: &Cluster, node: u32) {
    fs::write(cluster.node_dir(node).join("state/node/faults.toml"), "[read_image]\ndelay_ms = 600000\n")
        .unwrap();
}

/// Submits a backup, and waits until it copies a disk.
#[track_caller]
fn start_copy(cluster: &Cluster, line: &str) -> u64 {
    let job = cluster.submit(line);
    let step = if line.contains("--incremental") { "back up disk" } else { "export disk" };
    shows(cluster, &format!("job info {job}"), step);
    job
}

#[test]
fn jobs_that_wait_behind_a_backup_delay_no_other_instance_and_get_their_turn() {
    let cluster = Cluster::up(2);
    let dir = cluster.dir().display();
    fs::write(cluster.dir().join("old.raw"), vec![1; 1 << 20]).unwrap();
    fs::create_dir(cluster.dir().join("pool")).unwrap();
    cluster.ok(&format!("os add old {dir}/old.raw"));
    cluster.ok(&format!("storage add spare sharedfile dir={dir}/pool"));
    cluster.ok("instance add -t file -n node1 -s 8M -m 32M -o none big");
    cluster.ok("instance add -t file -n node2 -s 8M -m 32M -o none other");
    stall_reads(&cluster, 1);
    let backup = start_copy(&cluster, "backup export -n node2 --incremental big");
    let waiters =
        ["os remove old", "storage modify --groups default spare", "node modify --drained no node2"]
            .map(|line| cluster.submit(line));

    end_guest(&cluster, "other", "crashed");
    is_back(&cluster, "other");
    cluster.ok("instance reboot other");
    cluster.ok("backup export -n node2 --incremental other");
    cluster.ok("instance add -t mirror -s 8M -m 32M -o none placed");
    assert_eq!(waiters.map(|job| cluster.job(job).status()), [JobStatus::Waiting; 3]);

    end_guest(&cluster, "big", "crashed");
    is_back(&cluster, "big");
    assert_eq!(cluster.job_end(backup).status(), JobStatus::Canceled);
    cluster.ok(&format!("job info {backup}")).says(&["interrupted by job", "the guest crashed"]);
    assert_eq!(waiters.map(|job| cluster.job_end(job).status()), [JobStatus::Success; 3]);
    cluster.gnt("cluster verify").does_not_say("EUNDO");
}

#[test]
fn a_restart_needs_no_slot_of_a_copy_and_spares_an_export_that_stopped_its_guest() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t diskless -n node1 -m 32M -o none other");
    stall_reads(&cluster, 1);
    let exports = Vec::from_iter((0..RUNNING_ON_NODE_MAX).map(|index| {
        cluster.ok(&format!("instance add -t file -n node1 -s 1M -m 32M -o none big{index}"));
        start_copy(&cluster, &format!("backup export -n node1 big{index}"))
    }));
    end_guest(&cluster, "other", "crashed");
    is_back(&cluster, "other");
    assert!(exports.iter().all(|job| cluster.job(*job).status() == JobStatus::Running));
}

#[test]
fn filters_and_held_jobs_stop_only_what_they_match() {
    let cluster = cluster(4);
    ["a", "b", "c", "d"].into_iter().for_each(|name| add_protected(&cluster, name));
    let reject = add_filter(&cluster, 0, "REJECT", r#"["opcode",["=","instance_name","a"]]"#);
    cluster.ok("backup schedule add -n node1 --instances a,b --parallel 1 nightly");
    let now_ms = || u64::try_from(UNIX_EPOCH.elapsed().unwrap().as_millis()).unwrap();
    wait_for("the time is set before it has passed", || {
        let at = now_ms() / 1000 * 1000 + 3000;
        cluster.ok(&format!("backup schedule modify --at {} nightly", &timestamp(at)[11..19]));
        now_ms() < at
    });
    wait_for("b is backed up", || !cluster.exports().is_empty());
    shows(&cluster, "backup schedule status", &reject);

    let gate = Gate::new(&cluster, &[1], "instance-export-pre.d");
    let backup = cluster.submit("backup export -n node1 --incremental d");
    gate.is_reached();
    add_filter(&cluster, 1, "ACCEPT", r#"["reason",["=","source","muster-masterd"]]"#);
    add_filter(&cluster, 2, "PAUSE", r#"["jobid",[">","id","watermark"]]"#);
    cluster.submit("instance failover -f c");
    ["a", "c"].into_iter().for_each(|name| end_guest(&cluster, name, "crashed"));
    is_back(&cluster, "c");
    shows(&cluster, "cluster watcher info", &reject);

    cluster.devcluster(&["kill", "node4"]).exits(0);
    ["b", "c", "d"].into_iter().for_each(|name| is_recovered(&cluster, name));
    cluster.ok(&format!("job info {backup}")).says(&["interrupted by job", "automatic recovery"]);
    shows(&cluster, "instance list -o recovery a", &reject);
    cluster.ok(&format!("filter delete {reject}"));
    is_recovered(&cluster, "a");
}

#[test]
fn recovery_is_ready_only_if_it_would_happen() {
    let cluster = cluster(4);
    add_protected(&cluster, "web1");
    let state = || cluster.ok("instance list --no-headers -o recovery web1");
    for (cause, cure) in [
        ("cluster queue drain", "cluster queue undrain"),
        ("cluster queue pause", "cluster queue resume"),
        ("cluster watcher pause 1h", "cluster watcher continue"),
        ("node modify --offline yes node4", "node modify --offline no node4"),
    ] {
        cluster.ok(cause);
        state().says(&["not possible", cure]);
        cluster.gnt("cluster verify").says(&["EINSTANCERECOVERY", cure]);
        cluster.ok(cure);
        assert_eq!(state().stdout.trim(), "ready");
    }
    for (action, op) in
        [("PAUSE", "NODE_RECOVER"), ("REJECT", "INSTANCE_FAILOVER"), ("PAUSE", "INSTANCE_START")]
    {
        let filter = add_filter(&cluster, 0, action, &format!(r#"["opcode",["=","OP_ID","OP_{op}"]]"#));
        state().says(&["not possible", &filter]);
        cluster.ok(&format!("filter delete {filter}"));
    }

    // The migration of the maintenance waits for the backup.
    stall_reads(&cluster, 4);
    start_copy(&cluster, "backup export -n node1 --incremental web1");
    cluster.job_end(cluster.submit("node maintenance on node4"));
    let cure = "node maintenance off node4";
    state().says(&["not possible", cure]);
    cluster.devcluster(&["kill", "node4"]).exits(0);
    shows(&cluster, "cluster watcher info", cure);
    cluster.ok(cure);
    is_recovered(&cluster, "web1");
}

#[test]
fn creations_and_restores_in_one_network_run_in_parallel_with_distinct_addresses() {
    let cluster = Cluster::up(1);
    cluster.ok("network add --network 198.51.100.0/24 lan");
    cluster.ok("network connect -N mode=bridged,link=br0 lan");
    let add = |ip: &str, name: &str| {
        format!(
            "instance add -t file -n node1 -s 1M -m 32M -o none --no-start --net 0:network=lan,ip={ip} {name}"
        )
    };
    cluster.ok(&add("pool", "old"));
    cluster.ok("backup export -n node1 old");
    cluster.ok("instance remove -f old");
    let restore =
        format!("backup import -t file -n node1 --src-node node1 --src-dir {}", cluster.exports()[0].uuid);

    let gate = Gate::new(&cluster, &[1], "instance-add-pre.d");
    let lines = [format!("{restore} a"), format!("{restore} --net 0:ip=pool b"), add("pool", "c")];
    let mut jobs = lines.map(|line| cluster.submit(&line)).to_vec();
    cluster.devcluster(&["kill", "master"]).exits(0);
    cluster.devcluster(&["start", "master"]).exits(0);
    jobs.push(cluster.submit(&add("pool", "d")));
    assert!(
        jobs.iter().all(|job| cluster.job(*job).status() == JobStatus::Running),
        "{}",
        cluster.gnt("job list")
    );
    cluster.gnt(&add("198.51.100.3", "e")).exits(1).says(&[&format!("job {} is assigning", jobs[2])]);
    gate.open();
    jobs.iter().for_each(|job| assert_eq!(cluster.job_end(*job).status(), JobStatus::Success));
    let column = |field| cluster.ok(&format!("instance list --no-headers -o {field}")).stdout;
    assert_eq!(column("ip"), "198.51.100.1\n198.51.100.2\n198.51.100.3\n198.51.100.4\n");
    assert_eq!(BTreeSet::from_iter(column("mac").lines()).len(), 4);
}

#[test]
fn advice_to_mark_a_dead_node_offline_warns_that_this_ends_its_recovery() {
    let cluster = cluster(4);
    add_protected(&cluster, "web1");
    cluster.ok("instance add -t mirror -n node4:node3 -s 8M -m 32M -o none manual");
    cluster.ok("cluster watcher pause 1h");
    cluster.devcluster(&["kill", "node4"]).exits(0);
    shows(&cluster, "cluster verify", "first wait for the automatic recovery");
    let cure = "node modify --offline no node4";
    cluster.ok("node modify --offline yes node4").says(&["ends the automatic recovery of 1 instance", cure]);
    cluster.ok("cluster watcher continue");
    cluster.ok(cure);
    is_recovered(&cluster, "web1");
}
