//! W7: a retry approves only the effects that the job showed.

use std::fs;

use muster_proto::v1::JobStatus;

use crate::harness::cluster::{Cluster, wait_for};

const ADD: &str = "instance add -t file -n node2 -m 64M -o none --no-start";
const NAMED_DISKS: &str =
    "--disk 0:size=1M,name=root --disk 1:size=1M,name=scratch --disk 2:size=1M,name=ledger";
const REMOVE_DISK: &str = "instance modify -f --disk 1:remove db";

/// Defers each job with the reason `ask` until it has a retry.
fn guard(cluster: &Cluster, node: u32) {
    let body = r#"grep -q '"reason":"ask"' "$GANETI_OPERATION_PATH" || exit 0
grep -q '"retried_by":\["\|"retry_callers":\[{' "$GANETI_OPERATION_PATH" || exit 75"#;
    cluster.script(node, "global-pre.d", "10-approval", body);
}

fn guarded(interval: &str) -> Cluster {
    let cluster = Cluster::up(2);
    guard(&cluster, 1);
    cluster.ok(&format!("hooks policy set global-pre.d defer=on defer_interval={interval}"));
    cluster
}

#[track_caller]
fn deferred(cluster: &Cluster, line: &str) -> u64 {
    let id = cluster.submit(&format!("{line} --reason ask"));
    wait_for("the job is deferred", || cluster.job(id).phase == "deferred");
    id
}

fn next_attempt_ms(cluster: &Cluster, id: u64) -> u64 {
    cluster.job(id).deferral.unwrap().retry_ms
}

/// Waits until a job has ended or is deferred anew, and returns whether it has succeeded.
#[track_caller]
fn succeeds_in_next_round(cluster: &Cluster, id: u64, attempt_ms: u64) -> bool {
    wait_for("the round is over", || {
        cluster.job(id).phase == "done" || next_attempt_ms(cluster, id) != attempt_ms
    });
    let job = cluster.job(id);
    assert_eq!(job.error, None);
    job.status() == JobStatus::Success
}

#[track_caller]
fn retry_approves(cluster: &Cluster, id: u64) -> bool {
    let attempt_ms = next_attempt_ms(cluster, id);
    cluster.ok(&format!("job retry {id}"));
    succeeds_in_next_round(cluster, id, attempt_ms)
}

/// Retries a job whose effects have changed. The command must say so, and approve nothing.
#[track_caller]
fn retry_tells_of_the_change(cluster: &Cluster, id: u64) {
    let attempt_ms = next_attempt_ms(cluster, id);
    cluster.ok(&format!("job retry {id}")).says(&["no approval", "effects have changed"]);
    assert!(!succeeds_in_next_round(cluster, id, attempt_ms));
}

fn disks(cluster: &Cluster) -> String {
    cluster.ok("instance list --no-headers -o disk.names db").stdout.trim().to_owned()
}

#[test]
fn w7_changed_effects_void_a_retry_and_the_job_asks_again() {
    let cluster = guarded("1h");
    cluster.ok(&format!("{ADD} {NAMED_DISKS} db"));
    let [first, second] = [(); 2].map(|()| deferred(&cluster, REMOVE_DISK));
    assert!(retry_approves(&cluster, first));
    cluster.ok(&format!("job info {second}")).says(&["destroy disk scratch"]);

    assert!(!retry_approves(&cluster, second));
    assert_eq!(disks(&cluster), "root,ledger");
    assert_eq!(cluster.job(second).deferral.unwrap().retried_by, [""; 0]);
    cluster.ok(&format!("job info {second}")).says(&["destroy disk ledger", "effects have changed"]);
    // The approver may not have looked again, because the first retry was answered like any other.
    retry_tells_of_the_change(&cluster, second);
    assert!(retry_approves(&cluster, second));
    assert_eq!(disks(&cluster), "root");
}

#[test]
fn w7_other_objects_under_the_same_words_void_a_retry() {
    let cluster = guarded("1h");
    let nics = "--net 0:mode=user --net 1:mode=user";
    cluster.ok(&format!("{ADD} --disk 0:size=1M --disk 1:size=1M --disk 2:size=1M {nics} db"));
    cluster.ok("instance snapshot create db old");
    cluster.ok("instance add -t diskless -n node1 -m 64M -o none web1");
    let remove_snapshot = "instance snapshot remove -f db old";
    let replace_snapshot = [remove_snapshot, "instance snapshot create db old"];
    let remove_nic = "instance modify -f --net 0:remove db";
    let cases: [(&str, &[&str]); 5] = [
        ("instance snapshot rollback -f db old", &replace_snapshot),
        (remove_snapshot, &replace_snapshot),
        (REMOVE_DISK, &[REMOVE_DISK]),
        (remove_nic, &[remove_nic]),
        ("node migrate -f node1", &["instance add -t diskless -n node1 -m 64M -o none web2"]),
    ];
    for (line, meanwhile) in cases {
        let id = deferred(&cluster, line);
        let shown = cluster.job(id).effects;
        for other in meanwhile {
            cluster.ok(other);
        }
        assert!(!retry_approves(&cluster, id), "{line}");
        assert_eq!(cluster.job(id).effects, shown, "{line}");
        retry_tells_of_the_change(&cluster, id);
        assert!(retry_approves(&cluster, id), "{line}");
    }
}

#[test]
fn w7_a_retry_outlasts_changes_that_leave_the_effects_alone() {
    let cluster = guarded("1h");
    cluster.ok("network add --network 192.0.2.0/24 lan");
    cluster.ok("network connect -N mode=routed lan default");
    cluster.ok(&format!("{ADD} {NAMED_DISKS} db"));
    let lines = [
        "instance modify -f --disk scratch:remove db",
        "instance modify --disk add:size=1M --net add:network=lan,ip=pool db",
        "instance snapshot create db",
        "instance remove -f db",
    ];
    for (line, number) in lines.into_iter().zip(1..) {
        let id = deferred(&cluster, line);
        cluster.ok(&format!("instance modify -m {}M db", 64 + number));
        cluster.ok(&format!("instance add-tags db tag{number}"));
        // It takes the address that the job had drawn.
        cluster.ok(&format!("{ADD} -s 1M --net 0:network=lan,ip=pool other{number}"));
        assert!(retry_approves(&cluster, id), "{line}");
    }
}

#[test]
fn w7_the_first_retry_after_an_unattended_change_is_no_approval() {
    let cluster = guarded("1s");
    cluster.ok(&format!("{ADD} {NAMED_DISKS} db"));
    let id = deferred(&cluster, REMOVE_DISK);
    cluster.ok(&format!("job info {id}")).says(&["destroy disk scratch"]);
    cluster.ok(REMOVE_DISK);
    wait_for("a new plan", || cluster.job(id).effects.iter().any(|effect| effect.contains("ledger")));

    cluster.ok(&format!("job retry {id}")).says(&["no approval", "effects have changed"]);
    for _ in 0..2 {
        assert!(!succeeds_in_next_round(&cluster, id, next_attempt_ms(&cluster, id)));
    }
    assert_eq!(disks(&cluster), "root,ledger");
    cluster.ok(&format!("job retry {id}"));
    assert_eq!(cluster.job_end(id).status(), JobStatus::Success);
}

#[test]
fn w7_a_change_while_the_job_waits_for_locks_voids_its_retry_also_under_a_new_master() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "3"]);
    (1..=3).for_each(|node| guard(&cluster, node));
    cluster.ok("hooks policy set global-pre.d defer=on defer_interval=1h");
    cluster.ok(&format!("{ADD} {NAMED_DISKS} db"));
    let id = deferred(&cluster, REMOVE_DISK);
    let attempt_ms = next_attempt_ms(&cluster, id);

    let [held, go] = ["held", "go"].map(|name| cluster.dir().join(name));
    let body = format!("touch {}; until [ -e {} ]; do sleep 0.1; done", held.display(), go.display());
    cluster.script(2, "instance-modify-pre.d", "10-hold", &body);
    let rival = cluster.submit(REMOVE_DISK);
    wait_for("the rival has the lock", || held.exists());
    cluster.ok(&format!("job retry {id}"));
    cluster.devcluster(&["kill", "master"]).exits(0);
    wait_for("a new master", || cluster.gnt_at(2, "job list").status.success());
    cluster.devcluster(&["start", "master"]).exits(0);
    wait_for("the old master follows", || cluster.gnt("job list").status.success());
    fs::write(go, "").unwrap();

    assert_eq!(cluster.job_end(rival).status(), JobStatus::Success);
    assert!(!succeeds_in_next_round(&cluster, id, attempt_ms));
    assert_eq!(disks(&cluster), "root,ledger");
}
