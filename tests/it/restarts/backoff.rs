//! The history of failed restarts: how it is shown, kept and forgotten.

use super::{PRE, add, end_guest, gap_ms, is_back, restart_is, restart_jobs, waits_for};
use crate::harness::cluster::{Cluster, wait_for};

#[test]
fn the_backoff_and_the_pause_survive_a_restart_of_the_master_and_a_restore() {
    let cluster = Cluster::up(1);
    add(&cluster, 1, "web1", "");
    cluster.script(1, PRE, "10-no", "echo not today; exit 1");
    end_guest(&cluster, "web1", "crashed");
    restart_is(&cluster, "web1", "two denials", |it| it.attempts >= 2 && it.next_attempt_in_ms.is_some());
    cluster.ok("cluster watcher pause 1h");
    waits_for(&cluster, "web1", "the watcher is paused");
    let before = cluster.instance("web1").restart.unwrap();
    assert_eq!(before.last_failure(), "denied by 10-no on node1 (exit code 1): not today");

    let backup = cluster.dir().join("backup.db");
    cluster.ok(&format!("cluster backup {}", backup.display()));
    for is_restored in [false, true] {
        cluster.devcluster(&["kill", "master"]).exits(0);
        if is_restored {
            cluster.program("masterd", 1, &["--restore", backup.to_str().unwrap()]).exits(0);
        }
        cluster.devcluster(&["start", "master"]).exits(0);
        restart_is(&cluster, "web1", "the history is as before", |restart| *restart == before);
    }

    cluster.unscript(1, PRE, "10-no");
    cluster.ok("cluster watcher continue");
    is_back(&cluster, "web1");
    assert_eq!(cluster.instance("web1").restart.unwrap().attempts, before.attempts + 1);
    let jobs = restart_jobs(&cluster);
    // A stored time is rounded to milliseconds.
    assert!(gap_ms(&jobs[0], &jobs[1]) >= 4_990 && gap_ms(&jobs[1], &jobs[2]) >= 9_990, "{jobs:#?}");
}

#[test]
fn a_shutdown_forgets_the_history_and_a_manual_start_keeps_it() {
    let cluster = Cluster::up(1);
    add(&cluster, 1, "web1", "");
    cluster.faults(1, "[guest_start]\nfail = \"out of luck\"\n");
    end_guest(&cluster, "web1", "crashed");
    restart_is(&cluster, "web1", "the job's error", |restart| restart.last_failure().contains("out of luck"));
    cluster.ok("cluster watcher pause 1h");
    waits_for(&cluster, "web1", "the watcher is paused");
    cluster.faults(1, "");
    cluster.ok("instance start web1");
    is_back(&cluster, "web1");
    assert!(cluster.instance("web1").restart.unwrap().attempts >= 1);
    cluster.ok("cluster watcher info").does_not_say("web1");

    cluster.ok("instance shutdown web1");
    cluster.ok("instance start web1");
    assert_eq!(cluster.instance("web1").restart, None);
    cluster.ok("cluster watcher continue");
    end_guest(&cluster, "web1", "crashed");
    is_back(&cluster, "web1");
    assert_eq!(cluster.instance("web1").restart.unwrap().attempts, 1);

    end_guest(&cluster, "web1", "shut_down");
    wait_for("a guest that powers off is forgotten", || cluster.instance("web1").restart.is_none());
}
