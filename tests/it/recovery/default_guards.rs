//! The write guards that every mirror has with three master candidates: failovers, the release on a node, and the parameter.

use rustix::process::{Signal, kill_process};

use super::{
    guarded::{keeps_writing, signal_masters},
    resync::{signal_servers, stop_secondary},
    with_guest,
};
use crate::harness::{
    cluster::{Cluster, wait_for},
    guests::{
        acknowledged, ask, copies_are_identical, folder, has_write_guards, pid, process_status, processes_on,
        writes_past,
    },
};

/// Returns a cluster whose guest has default parameters, and writes all the time.
fn with_writer() -> Cluster {
    let cluster = with_guest("--disk 0:size=32M --disk 1:size=16M");
    has_write_guards(&cluster, "web1", true);
    cluster.ok("instance info web1").says(&["write guard: active"]);
    ask(&cluster, "web1", "record on\n", "ACK 3");
    cluster
}

/// Returns a function that reads the last record which the guest on node2 has acknowledged. It needs no master.
fn last_record(cluster: &Cluster) -> impl Fn() -> u64 + use<> {
    let log = folder(cluster, 2, "web1").join("console.log");
    move || {
        let text = String::from_utf8_lossy(&std::fs::read(&log).unwrap()).into_owned();
        text.split("ACK ")
            .skip(1)
            .filter_map(|rest| rest.split_whitespace().next()?.parse().ok())
            .max()
            .unwrap()
    }
}

#[test]
fn a_failover_loses_no_write_after_the_secondary_hung_while_there_was_no_master() {
    let cluster = with_writer();
    let (guest, last_record, primary) =
        (pid(&cluster, 2, "web1"), last_record(&cluster), processes_on(&cluster, 2));
    signal_masters(&cluster, "pause");
    signal_servers(&cluster, Signal::STOP);
    let before = last_record();
    wait_for("the guest is frozen, or writes alone", || {
        process_status(guest, "State").starts_with('T') || last_record() > before + 3
    });
    cluster.devcluster(&["kill", "node2"]).exits(0);
    primary.into_iter().for_each(|process| kill_process(process, Signal::KILL).unwrap());
    let promised = last_record();
    signal_servers(&cluster, Signal::CONT);
    signal_masters(&cluster, "resume");
    wait_for("node2 is offline", || cluster.gnt("node modify --offline yes node2").status.success());
    cluster.ok("instance failover -f --fenced web1").does_not_say("may be missing");
    writes_past(&cluster, 3, "web1", 0);
    let (first, _) = acknowledged(&cluster, 3, "web1").unwrap();
    assert!(first > promised, "record {promised} was acknowledged, but the guest continues with {first}");
}

#[test]
fn root_releases_a_waiting_guest_without_a_master() {
    let cluster = with_writer();
    let (guest, last_record) = (pid(&cluster, 2, "web1"), last_record(&cluster));
    let release = |which: &str| cluster.program("noded", 2, &["release-guests", which]);
    release("web1").exits(1).says(&["not waiting", "web1"]);
    release("--all").exits(0).says(&["no guests are waiting"]);
    signal_masters(&cluster, "pause");
    stop_secondary(&cluster);
    wait_for("the guest is frozen", || process_status(guest, "State").starts_with('T'));
    cluster.devcluster(&["kill", "node2"]).exits(0);
    release("web1").exits(1).says(&["start muster-noded first"]);
    cluster.devcluster(&["start", "node2"]).exits(0);
    release("web2").exits(1).says(&["not waiting", "web2"]);
    let before = last_record();
    release("web1").exits(0).says(&["web1: continues without its replicas"]);
    wait_for("the guest writes", || last_record() > before + 3);

    signal_masters(&cluster, "resume");
    super::shows(&cluster, "instance info web1", "stale");
    cluster.devcluster(&["start", "node3"]).exits(0);
    has_write_guards(&cluster, "web1", true);
    keeps_writing(&cluster, 2);
    assert_eq!(pid(&cluster, 2, "web1"), guest);
    cluster.ok("instance shutdown web1");
    copies_are_identical(&cluster, "web1");
}

#[test]
fn running_mirrors_lose_and_get_their_guards_one_at_a_time() {
    const NAMES: [&str; 3] = ["db1", "db2", "db3"];
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "3", "--hypervisor", "qemu"]);
    cluster.ok("cluster modify --accel tcg");
    for name in NAMES {
        cluster.ok(&format!("instance add -t mirror -n node2:node3 -s 4M -m 32M --no-nics -o none {name}"));
        has_write_guards(&cluster, name, true);
    }
    for (line, is_guarded) in [
        ("cluster modify -B write_guard=false", false),
        ("cluster modify -B write_guard=true", true),
        ("node modify --master-candidate no node2", false),
    ] {
        let first_job = cluster.last_job().id;
        cluster.ok(line);
        NAMES.into_iter().for_each(|name| has_write_guards(&cluster, name, is_guarded));
        let mut jobs = cluster.jobs();
        jobs.retain(|job| job.id > first_job && job.summary.contains("MIRRORS"));
        jobs.sort_by_key(|job| job.id);
        let instances =
            jobs.iter().map(|job| NAMES.into_iter().find(|name| job.summary.contains(name)).unwrap());
        let mut turns = Vec::from_iter(instances);
        turns.dedup();
        assert_eq!(turns.len(), NAMES.len(), "{line}: {}", cluster.gnt("job list"));
    }
    cluster.devcluster(&["kill", "node2"]).exits(0);
    processes_on(&cluster, 2).into_iter().for_each(|process| kill_process(process, Signal::KILL).unwrap());
    cluster.ok("node modify --offline yes node2");
    cluster.ok("instance failover -f --fenced db1").says(&["writes may be missing", "fewer than three"]);
}
