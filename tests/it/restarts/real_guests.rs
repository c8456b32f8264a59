//! Restarts of QEMU processes that are killed.

use std::{io::Write, os::unix::net::UnixStream};

use muster_proto::v1::{self, JobStatus};
use rustix::process::{Signal, kill_process};

use super::{PRE, gap_ms, is_back, restart_is, restart_jobs, restarted};
use crate::harness::{
    cluster::{Cluster, wait_for},
    guests::{booted, cluster, copies_are_identical, has_status, in_sync, last_words, machines, pid},
    node_programs::{prefer, restart_node, wrapper},
    tools::not_run,
};

/// Kills an instance's guest on node1.
fn kill(cluster: &Cluster, name: &str) {
    kill_process(pid(cluster, 1, name), Signal::KILL).unwrap();
}

/// Kills a guest, and returns the job that brought it back.
fn kill_and_wait(cluster: &Cluster, name: &str) -> v1::Job {
    let before = restart_jobs(cluster).len();
    kill(cluster, name);
    wait_for("a restart is submitted", || restart_jobs(cluster).len() > before);
    let job = cluster.job_end(restart_jobs(cluster)[before].id);
    assert_eq!(job.status(), JobStatus::Success, "{job:#?}");
    is_back(cluster, name);
    job
}

#[test]
fn a_killed_guest_comes_back_with_growing_pauses_unless_it_is_to_stay_down() {
    let cluster = cluster(1);
    cluster.ok("instance add -t diskless -n node1 -m 96M -o tiny off1");
    booted(&cluster, 1, "off1", 1);
    last_words(&cluster, "off1", "poweroff -f\n");
    has_status(&cluster, "off1", "USER_down");

    cluster.ok("instance add -t file -n node1 -s 16M -m 96M -o tiny web1");
    let jobs = [(); 3].map(|()| kill_and_wait(&cluster, "web1"));
    assert!(gap_ms(&jobs[0], &jobs[1]) >= 4_990 && gap_ms(&jobs[1], &jobs[2]) >= 9_990, "{jobs:#?}");
    booted(&cluster, 1, "web1", 1);

    // The shutdown comes within the next pause, of 20 s.
    kill(&cluster, "web1");
    let waiting =
        restart_is(&cluster, "web1", "the third pause", |restart| restart.next_attempt_in_ms.is_some());
    assert!(waiting.attempts == 3 && waiting.last_failure().starts_with("the guest crashed "), "{waiting:?}");
    cluster.ok("instance shutdown web1");
    has_status(&cluster, "web1", "ADMIN_down");
    assert_eq!((cluster.instance("web1").restart, machines(&cluster)), (None, 0));

    cluster.ok("instance start web1");
    cluster.script(1, PRE, "10-freeze", "echo change freeze >&2; exit 1");
    kill(&cluster, "web1");
    let denial = "denied by 10-freeze on node1 (exit code 1): change freeze";
    for (command, next) in [
        ("instance info web1", "next attempt: "),
        ("cluster verify", "the next restart attempt is in "),
        ("cluster watcher info", "next attempt in "),
    ] {
        wait_for(&format!("{command} has the denial and the next attempt"), || {
            let output = cluster.gnt(command).stdout;
            output.contains(next) && output.contains(denial)
        });
    }
    assert_eq!((cluster.instance("web1").status.as_str(), machines(&cluster)), ("ERROR_crashed", 0));
    cluster.unscript(1, PRE, "10-freeze");
    is_back(&cluster, "web1");
    assert_eq!((cluster.instance("off1").status.as_str(), machines(&cluster)), ("USER_down", 1));
    assert!(restarted(&cluster).iter().all(|name| name == "web1"));
}

mod long {
    use super::*;

    #[test]
    fn a_replica_is_resynced_only_after_the_restarted_guest_has_run_for_a_minute() {
        let cluster = cluster(2);
        cluster.ok("instance add -t mirror -n node1:node2 -s 16M -m 96M -o tiny web1");
        in_sync(&cluster, "web1");
        kill_and_wait(&cluster, "web1");
        assert_eq!(cluster.instance("web1").disks[0].mirrors[0].state, "stale");
        cluster.ok("instance sync-mirrors web1");
        in_sync(&cluster, "web1");

        let restart = kill_and_wait(&cluster, "web1");
        in_sync(&cluster, "web1");
        let mut resyncs = cluster.jobs();
        resyncs.retain(|job| job.summary.contains("MIRRORS_SYNC") && job.id > restart.id);
        assert!(
            !resyncs.is_empty() && resyncs.iter().all(|job| gap_ms(&restart, job) >= 59_990),
            "{resyncs:#?}"
        );
        cluster.ok("instance shutdown web1");
        copies_are_identical(&cluster, "web1");
    }
}

/// A panic device stops the guest for good, as an internal error of KVM does.
#[test]
fn a_guest_that_qemu_cannot_continue_has_crashed_and_is_restarted() {
    if !rustix::process::geteuid().is_root() {
        return not_run("a guest with a panic device: this needs root");
    }
    let cluster = cluster(2);
    let bin = cluster.dir().join("panicky");
    wrapper(
        &bin,
        "qemu-system-x86_64",
        "exec /usr/bin/qemu-system-x86_64 \"$@\" -device pvpanic -action panic=pause",
    );
    restart_node(&cluster, 2, &prefer(&bin));
    cluster.ok("instance add -t mirror -n node2:node1 -s 8M -m 32M -o none -B on_failure=none web1");
    let mut monitor = UnixStream::connect(crate::harness::guests::monitor(&cluster, 2, "web1")).unwrap();
    let panic = r#"{"execute":"human-monitor-command","arguments":{"command-line":"o /b 0x505 1"}}"#;
    monitor.write_all(format!("{{\"execute\":\"qmp_capabilities\"}}{panic}").as_bytes()).unwrap();
    has_status(&cluster, "web1", "ERROR_crashed");
    restart_node(&cluster, 2, "true");
    has_status(&cluster, "web1", "ERROR_crashed");
    cluster.ok("instance info web1").says(&["Crashed: its kernel panicked"]);
    cluster.gnt("cluster verify").exits(1).says(&["its kernel panicked"]);
    cluster.ok("instance modify -B on_failure=restart web1");
    has_status(&cluster, "web1", "running");
    in_sync(&cluster, "web1");
}
