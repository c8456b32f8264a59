//! `gnt-cluster burnin`, with real QEMU processes.

use std::{fs, process::Command, time::Duration};

use rustix::process::{Pid, Signal, kill_process};
use serde_json::Value;

use crate::harness::{
    cluster::{Cluster, Output, run, wait_for, wait_until},
    guests::{cluster, isolated_cluster, pid, processes},
    tools::not_run,
};

const LIMIT: Duration = Duration::from_secs(240);
const BURNIN: &str = "cluster burnin --disk-size 16M";

fn burnin(cluster: &Cluster, options: &str) -> Output {
    cluster.begin(&format!("{BURNIN} {options}")).finish_within(LIMIT)
}

#[track_caller]
fn assert_nothing_is_left(cluster: &Cluster, nodes: u32) {
    assert!(cluster.instances().is_empty() && cluster.exports().is_empty());
    wait_for("no process is left", || processes(cluster).is_empty());
    for node in 1..=nodes {
        assert_eq!(fs::read_dir(cluster.node_dir(node).join("storage")).unwrap().count(), 0);
    }
}

#[test]
fn a_burnin_passes_measures_each_node_and_touches_no_other_instance() {
    let cluster = cluster(3);
    cluster.ok("instance add -t file -n node1 -s 8M -m 32M -o none burnin-mine");
    cluster.ok("instance add -t file -n node1 -s 8M -m 32M -o none --no-start --tags muster:burnin tagged");
    let (before, guest) =
        (cluster.ok("instance list -o name,serial_no").stdout, pid(&cluster, 1, "burnin-mine"));
    cluster.ok(&format!("{BURNIN} --dry-run"));
    let passed = burnin(&cluster, "--nodes node1,node3 --json").exits(0);
    for step in [
        "first replica",
        "migration",
        "failover",
        "new replica",
        "growth",
        "snapshot",
        "rollback",
        "backup",
        "restore",
    ] {
        assert!(passed.stderr.contains(&format!("node3, pool file: {step} passed")), "{passed}");
    }
    let figures: Value = serde_json::from_str(&passed.stdout).unwrap();
    for (row, nodes) in [["node1", "node3"], ["node3", "node1"]].into_iter().enumerate() {
        let row = &figures["guests"][row];
        assert_eq!([&row["node"], &row["secondary"]], nodes);
        for figure in ["flush_us", "mirrored_flush_us", "replica_mib_s", "backup_mib_s", "pause_ms"] {
            assert!(row[figure].is_u64(), "{figure}: {row}");
        }
    }
    assert_eq!(
        (cluster.ok("instance list -o name,serial_no").stdout, pid(&cluster, 1, "burnin-mine")),
        (before, guest)
    );
    for name in ["burnin-mine", "tagged"] {
        cluster.ok(&format!("instance remove -f --purge --shutdown-timeout 0 {name}"));
    }
    assert_nothing_is_left(&cluster, 3);
}

#[test]
fn shared_pools_and_single_nodes_are_tested_as_far_as_they_can_be() {
    let cluster = cluster(2);
    fs::create_dir(cluster.dir().join("nas")).unwrap();
    cluster.ok(&format!("storage add nas sharedfile dir={}/nas", cluster.dir().display()));
    burnin(&cluster, "--pools nas")
        .exits(0)
        .says(&["node2, pool nas: failover passed", "The burn-in has passed."]);
    burnin(&cluster, "--pools file -n node2").exits(0).says(&["replicas are not tested", "restore passed"]);
    burnin(&cluster, "--pools san").exits(1).says(&["san"]);
    cluster.gnt("cluster burnin --disk-size 1M").exits(1).says(&["from 16M to 1T, not 1M"]);
    assert_nothing_is_left(&cluster, 2);
}

#[test]
fn a_corrupted_replica_fails_the_burnin_and_names_its_node() {
    let cluster = cluster(2);
    let storage = cluster.node_dir(2).join("storage");
    let corrupt = format!(
        "[ $GANETI_OP_CODE = OP_INSTANCE_MIGRATE ] && mkdir {}/once || exit 0
        printf '\\0' | dd of=$(echo {}/*.raw) bs=1 seek=5000000 conv=notrunc",
        cluster.dir().display(),
        storage.display()
    );
    cluster.script(1, "global-pre.d", "10-corrupt", &corrupt);
    let failed = burnin(&cluster, "").exits(1);
    let error = [
        "error: node1, pool file: after the migration",
        "node2 has wrong data in volume file/",
        "byte 5000000",
    ];
    failed.says(&error).says(&["node2, pool file: restore passed", "The burn-in has failed."]);
    assert_nothing_is_left(&cluster, 2);
}

#[test]
fn a_blocked_port_fails_the_burnin_and_names_its_node() {
    if !rustix::process::geteuid().is_root() {
        return not_run("a burn-in behind a firewall: this needs root");
    }
    let cluster = isolated_cluster(2, "true");
    let daemon = fs::read_to_string(cluster.node_dir(2).join("noded.pid")).unwrap();
    let rules = format!(
        "add table ip t; add chain ip t in {{ type filter hook input priority 0; }}; \
         add rule ip t in ip daddr {} tcp dport 32768-60999 tcp flags syn reject with tcp reset",
        cluster.address(2).split(':').next().unwrap()
    );
    let mut block = Command::new("nsenter");
    block.args(["--net", "--target", daemon.trim(), "nft", &rules]);
    run(block).exits(0);
    burnin(&cluster, "")
        .exits(1)
        .says(&["error: node1, pool file: the first replica failed", "node2 did not respond"]);
    assert_nothing_is_left(&cluster, 2);
}

#[test]
fn an_interrupted_burnin_leaves_nothing() {
    let cluster = cluster(2);
    let is_mirrored = || cluster.instances().iter().any(|it| !it.disks[0].mirrors.is_empty());
    let start = || {
        let child = cluster.gnt_command(&Vec::from_iter(BURNIN.split(' '))).spawn().unwrap();
        assert!(wait_until(LIMIT, is_mirrored));
        child
    };
    let mut child = start();
    kill_process(Pid::from_child(&child), Signal::INT).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(1));
    assert_nothing_is_left(&cluster, 2);

    // Without its client and across a restart of the master, it runs to its end.
    child = start();
    child.kill().unwrap();
    child.wait().unwrap();
    let job = cluster.jobs().iter().rfind(|job| job.op_id == "OP_CLUSTER_BURNIN").unwrap().id;
    cluster.devcluster(&["kill", "master"]).exits(0);
    cluster.devcluster(&["start", "master"]).exits(0);
    cluster.begin(&format!("job wait {job}")).finish_within(LIMIT);
    assert_nothing_is_left(&cluster, 2);

    let job = cluster.submit(BURNIN);
    assert!(wait_until(LIMIT, || !cluster.exports().is_empty()));
    cluster.ok(&format!("job cancel {job}"));
    cluster.ok("cluster burnin --cleanup");
    assert_nothing_is_left(&cluster, 2);
}
