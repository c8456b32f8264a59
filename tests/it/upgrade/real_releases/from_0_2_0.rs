//! The upgrade of a running cluster of 0.2.0 or later, with a guest, a snapshot and generations that its programs made.

use std::ops::RangeInclusive;

use muster_proto::v1::JobStatus;
use rustix::process::{Signal, kill_process};

use super::{
    V0_2_0, V0_3_0, boot_id, keeps_writing, migrates_and_has_lost_nothing, old_gnt, programs, upgrade_host,
    with_writer,
};
use crate::harness::{
    cluster::{Cluster, wait_for},
    guests::{booted, copies_are_identical, in_sync, last_ack, pid, processes, processes_on, records},
};

const BACKUP: &str = "backup export -n node3 --incremental web1";

/// Saves the guest's disk, and returns the range of the last record that the copy may have.
fn saved<T>(cluster: &Cluster, save: impl FnOnce() -> T) -> RangeInclusive<u64> {
    let before = last_ack(cluster, 1, "web1");
    save();
    let after = records(cluster, "web1");
    keeps_writing(cluster, 1);
    before..=after
}

fn a_node_of_0_2_0_refuses_new_parameters(cluster: &Cluster) {
    for (line, what) in [
        ("instance add -t mirror -n node3:node2 -s 16M -o tiny -H tpm=true web2", "a TPM"),
        ("cluster modify -H balloon=true", "balloon=True"),
    ] {
        cluster.gnt(line).exits(1).says(&["node2 runs Muster 0.2.0", what]);
    }
}

/// Checks a cluster in which only node2 runs the old version.
fn an_old_node_works_under_a_new_master(cluster: &Cluster, version: &str) {
    wait_for("verify names the old host", || {
        let findings = cluster.gnt("cluster verify").stdout;
        findings.contains(&format!("node2: ENODEVERSION: muster-noded runs version {version}"))
            && findings.contains("until muster-masterd is upgraded")
    });
    for line in [
        "instance add -t mirror -n node3:node2 -s 16M -m 96M -o tiny --no-start web2",
        "instance failover -f web2",
        "instance snapshot create web2",
        "instance snapshot rollback -f web2",
        "backup export -n node2 --incremental --keep 1 web2",
        "backup export -n node2 --incremental --keep 1 web2",
        "backup verify web2",
        "backup remove --all web2",
        "instance start web2",
        "instance migrate -f web2",
        "instance migrate -f web2",
        "instance modify -t file web2",
        "instance remove -f --shutdown-timeout 0 web2",
    ] {
        cluster.ok(line);
    }
}

/// Kills the replica's server while a backup holds the disk. Under 0.2.0, that aborts QEMU 7.2.
fn the_secondary_dies_during_a_backup(cluster: &Cluster) {
    let guest = pid(cluster, 1, "web1");
    cluster.faults(1, "[read_image]\ndelay_ms = 20000\n");
    let job = cluster.submit(BACKUP);
    wait_for("the backup copies", || cluster.ok(&format!("job info {job}")).stdout.contains("back up disk"));
    cluster.devcluster(&["kill", "node2"]).exits(0);
    let servers = processes_on(cluster, 2);
    assert!(!servers.is_empty());
    servers.into_iter().for_each(|server| kill_process(server, Signal::KILL).unwrap());
    keeps_writing(cluster, 1);
    assert_eq!(pid(cluster, 1, "web1"), guest, "the guest was restarted");
    assert_eq!(cluster.job(job).status(), JobStatus::Running);
    assert_eq!(cluster.job_end(job).status(), JobStatus::Success);
    cluster.faults(1, "");
    wait_for("the replica is stale", || cluster.ok("instance info web1").stdout.contains("stale"));
    cluster.devcluster(&["start", "node2"]).exits(0);
    in_sync(cluster, "web1");
    assert_eq!(pid(cluster, 1, "web1"), guest);
}

fn is_upgraded_host_by_host(release: &str, version: &str) {
    let old = programs(release);
    let cluster = &with_writer(&old, "3");
    let (boot, qemus) = (boot_id(cluster), processes(cluster));
    let snapshot = saved(cluster, || old_gnt(cluster, &old, "instance snapshot create web1 old").exits(0));
    let mut generations = vec![saved(cluster, || old_gnt(cluster, &old, BACKUP).exits(0))];
    // The chain continues with each mix of versions.
    let increment = || saved(cluster, || old_gnt(cluster, &old, BACKUP).exits(0).does_not_say("full backup"));
    generations.push(increment());

    upgrade_host(cluster, 3, "node1, node2");
    cluster.gnt_at(3, "cluster master-failover -f").exits(1).says(&["older release: node1, node2"]);
    generations.push(increment());
    upgrade_host(cluster, 1, "node2");
    wait_for("node3 is the master", || cluster.gnt_at(3, "cluster master-failover -f").status.success());
    an_old_node_works_under_a_new_master(cluster, version);
    if release == V0_2_0 {
        a_node_of_0_2_0_refuses_new_parameters(cluster);
    }
    generations.push(increment());
    upgrade_host(cluster, 2, "");
    assert_eq!(cluster.gnt_at(2, "cluster list-tags").exits(0).stdout, "after1\nafter2\nafter3\n");
    let adopted = processes(cluster);
    assert!(qemus.iter().all(|pid| adopted.contains(pid)), "{qemus:?} are not all among {adopted:?}");
    assert!(cluster.jobs().iter().all(|job| !job.summary.contains("MIRRORS")), "the mirror never broke");

    generations.push(saved(cluster, || the_secondary_dies_during_a_backup(cluster)));
    migrates_and_has_lost_nothing(cluster, &boot);

    cluster.ok("backup verify web1");
    for (number, expected) in (1..).zip(generations) {
        let source = format!("--src-node node3 --src-dir web1 --generation {number}");
        cluster.ok(&format!("backup import -t file -n node1 {source} --no-start copy"));
        let found = records(cluster, "copy");
        assert!(expected.contains(&found), "generation {number} has {found} records, not {expected:?}");
        cluster.ok("instance remove -f copy");
    }
    cluster.ok("instance snapshot rollback -f web1 old");
    let found = records(cluster, "web1");
    assert!(snapshot.contains(&found), "the snapshot has {found} records, not {snapshot:?}");
    copies_are_identical(cluster, "web1");
    cluster.ok("instance start web1");
    booted(cluster, 2, "web1", 1);
}

mod long {
    use super::*;

    #[test]
    fn a_cluster_of_67e0b052_is_upgraded_host_by_host_while_a_mirrored_guest_writes() {
        is_upgraded_host_by_host(V0_3_0, "0.3.0");
    }

    #[test]
    fn a_cluster_of_f737f81d_is_upgraded_host_by_host_while_a_mirrored_guest_writes() {
        is_upgraded_host_by_host(V0_2_0, "0.2.0");
    }
}
