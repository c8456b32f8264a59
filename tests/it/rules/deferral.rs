//! W1 to W6: pre scripts that defer a job.

use std::fs;

use muster_core::engine::RUNNING_MAX;
use muster_proto::v1::{ErrorKind, JobStatus};

use super::{POST, PRE, cluster_with_web1, lines, modify};
use crate::harness::cluster::{Cluster, wait_for};

/// Installs a script that counts its runs in `asked`, and defers until the file `open` exists.
fn window(cluster: &Cluster, node: u32, policy: &str) {
    let dir = cluster.dir().display();
    let body = format!(
        "echo $GANETI_JOB_ID >>{dir}/asked; [ -e {dir}/open ] || {{ echo closed until ten; exit 75; }}"
    );
    cluster.script(node, PRE, "10-window", &body);
    cluster.ok(&format!("hooks policy set {PRE} {policy}"));
}

fn open(cluster: &Cluster) {
    fs::write(cluster.dir().join("open"), "").unwrap();
}

/// Submits a change of web1, and waits until it is deferred.
#[track_caller]
fn deferred(cluster: &Cluster, memory: u64) -> u64 {
    let id = cluster.submit(&format!("instance modify -m {memory} web1"));
    wait_for("the job is deferred", || cluster.job(id).phase == "deferred");
    id
}

#[test]
fn w1_exit_code_75_defers_only_with_the_policy_and_without_a_denial() {
    let cluster = cluster_with_web1();
    window(&cluster, 2, "defer=off");
    modify(&cluster, 96).exits(1).says(&["10-window", "75", "closed until ten"]);

    cluster.ok(&format!("hooks policy set {PRE} defer=on"));
    cluster.script(3, PRE, "20-no", "echo never; exit 1");
    modify(&cluster, 96).exits(1).says(&["20-no", "never"]);
    cluster.unscript(3, PRE, "20-no");

    for exit_codes in ["strict", "graded"] {
        cluster.ok(&format!("hooks policy set {PRE} exit_codes={exit_codes}"));
        let id = deferred(&cluster, 96);
        assert_eq!(cluster.job(id).status(), JobStatus::Waiting);
        cluster.ok("job list").says(&["10-window on node2: closed until ten"]);
        cluster.ok(&format!("job info {id}")).says(&["closed until ten", &format!("gnt-job retry {id}")]);
        cluster.ok(&format!("job cancel {id}"));
    }
    assert_eq!(cluster.instance("web1").memory_mib, 64);
    for (directory, key) in [(POST, "defer"), (PRE, "redeliver"), ("hooks-sync-pre.d", "defer")] {
        let refused = cluster.gnt(&format!("hooks policy set {directory} {key}=on"));
        assert!(!refused.status.success(), "{refused}");
        refused.says(&[directory, key]);
    }
}

#[test]
fn w1_a_global_script_defers_under_its_own_policy() {
    let cluster = cluster_with_web1();
    cluster.ok("hooks policy set global-pre.d defer=on defer_interval=1s");
    let body = format!("[ -e {}/open ] || {{ echo frozen; exit 75; }}", cluster.dir().display());
    cluster.script(1, "global-pre.d", "10-freeze", &body);
    let id = deferred(&cluster, 96);
    assert!(cluster.job(id).waiting_for.contains("global-pre.d/10-freeze on node1: frozen"));
    open(&cluster);
    assert_eq!(cluster.job_end(id).status(), JobStatus::Success);
}

#[test]
fn w2_deferred_jobs_hold_neither_locks_nor_slots() {
    let cluster = cluster_with_web1();
    window(&cluster, 1, "defer=on defer_interval=1h");
    let ids: Vec<u64> = (0..=RUNNING_MAX).map(|_| deferred(&cluster, 96)).collect();
    cluster.ok("instance add-tags web1 busy");
    cluster.ok("cluster modify --hook-warn-limit 20s");
    cluster.ok("instance remove -f web1");
    // Each is checked again before its scripts run.
    cluster.ok(&format!("job retry {}", ids[0]));
    let error = cluster.job_end(ids[0]).error.unwrap();
    assert!(error.kind() == ErrorKind::Refused && error.message.contains("web1"), "{error:?}");
    assert_eq!(lines(&cluster, "asked").len(), ids.len());
}

#[test]
fn w3_the_scripts_run_again_after_the_interval_and_at_a_retry() {
    let cluster = cluster_with_web1();
    cluster.script(2, POST, "10-note", &format!("echo post >>{}/posts", cluster.dir().display()));
    window(&cluster, 2, "defer=on defer_interval=1s");
    let waiting = cluster.begin("instance modify -m 96 web1");
    wait_for("three rounds", || lines(&cluster, "asked").len() >= 3);
    open(&cluster);
    waiting.finish().exits(0).says(&["deferred by hook 10-window on node2: closed until ten"]);
    assert_eq!((cluster.instance("web1").memory_mib, lines(&cluster, "posts").len()), (96, 1));

    ["open", "asked"].iter().for_each(|name| fs::remove_file(cluster.dir().join(name)).unwrap());
    cluster.ok(&format!("hooks policy set {PRE} defer_interval=1h"));
    let id = deferred(&cluster, 128);
    open(&cluster);
    cluster.ok(&format!("job retry {id}"));
    assert_eq!(cluster.job_end(id).status(), JobStatus::Success);
    assert_eq!(lines(&cluster, "asked"), [id.to_string(), id.to_string()]);
    cluster.gnt(&format!("job retry {id}")).exits(1).says(&["has already finished"]);
    cluster.gnt("job retry 9999").exits(1).says(&["9999"]);
}

#[test]
fn w4_a_job_that_is_still_deferred_at_its_deadline_is_denied() {
    let cluster = cluster_with_web1();
    cluster.script(
        2,
        "instance-modify-failed.d",
        "10-note",
        &format!("echo x >>{}/failed", cluster.dir().display()),
    );
    window(&cluster, 2, "defer=on defer_interval=1h defer_deadline=2s");
    modify(&cluster, 96).exits(1).says(&["deadline of 2 s", "10-window", "closed until ten"]);
    assert_eq!(cluster.last_job().error.unwrap().kind(), ErrorKind::Denied);
    assert_eq!((cluster.instance("web1").memory_mib, lines(&cluster, "failed").len()), (64, 1));
}

#[test]
fn w5_a_deferred_job_survives_the_masters_death_and_can_be_canceled() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "3"]);
    cluster.ok("instance add -t diskless -n node3 -m 64M -o none --no-start web1");
    window(&cluster, 3, "defer=on defer_interval=1h");
    let (kept, canceled) = (deferred(&cluster, 96), deferred(&cluster, 128));
    let before = cluster.job(kept).deferral;
    cluster.devcluster(&["kill", "master"]).exits(0);
    wait_for("a new master", || cluster.gnt_at(2, "job list").status.success());
    cluster.devcluster(&["start", "master"]).exits(0);
    wait_for("the old master follows", || cluster.gnt("job list").status.success());
    assert_eq!(cluster.job(kept).deferral, before);
    cluster.ok(&format!("job cancel {canceled}"));
    assert_eq!(cluster.job_end(canceled).status(), JobStatus::Canceled);
    open(&cluster);
    cluster.ok(&format!("job retry {kept}"));
    assert_eq!(cluster.job_end(kept).status(), JobStatus::Success);
    assert_eq!((cluster.instance("web1").memory_mib, lines(&cluster, "asked").len()), (96, 3));
}

#[test]
fn w5_a_script_that_an_earlier_round_lost_sight_of_ends_with_the_job() {
    let cluster = cluster_with_web1();
    window(&cluster, 1, "defer=on defer_interval=1h");
    cluster.script(3, PRE, "10-hang", &format!("echo $$ >{}/pid; exec sleep 1000", cluster.dir().display()));
    let id = cluster.submit("instance modify -m 96 web1");
    wait_for("the script", || !lines(&cluster, "pid").is_empty());
    cluster.devcluster(&["kill", "node3"]).exits(0);
    wait_for("the deferral", || cluster.job(id).phase == "deferred");
    cluster.unscript(3, PRE, "10-hang");
    cluster.devcluster(&["start", "node3"]).exits(0);
    cluster.ok("cluster verify");
    open(&cluster);
    cluster.ok(&format!("job retry {id}"));
    assert_eq!(cluster.job_end(id).status(), JobStatus::Success);
    let process = format!("/proc/{}", lines(&cluster, "pid")[0]);
    wait_for("the end of the script", || !std::path::Path::new(&process).exists());
}

#[test]
fn w6_a_dry_run_does_not_wait_and_a_deferred_job_keeps_its_object() {
    let cluster = cluster_with_web1();
    window(&cluster, 1, "defer=on defer_interval=1h");
    cluster
        .gnt("instance modify --dry-run -m 96 web1")
        .exits(1)
        .says(&["would be deferred", "closed until ten"]);
    let id = deferred(&cluster, 96);
    cluster.ok("instance remove -f web1");
    cluster.ok("instance add -t diskless -n node3 -m 64M -o none --no-start web1");
    open(&cluster);
    cluster.ok(&format!("job retry {id}"));
    assert!(cluster.job_end(id).error.unwrap().message.contains("given to another object"));
    assert_eq!(cluster.instance("web1").memory_mib, 64);
}
