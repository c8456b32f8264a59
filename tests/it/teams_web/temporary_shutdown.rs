//! The console's actions that need a stopped guest, on a running one.

use std::{fs, path::PathBuf};

use muster_proto::v1::JobStatus;

use super::{add_user, http::Client};
use crate::{
    backups::disk_files,
    harness::cluster::{Cluster, wait_for},
    web::{Web, browser::Browser, serve},
};

const ROLL_BACK: &str = "/console/instances/web1/rollback";

/// Returns a cluster whose guest has grown from 64 to 128 MiB since its snapshot `small`.
fn site() -> (Cluster, Web, Client) {
    let cluster = Cluster::up(2);
    cluster.ok("project add shop --allow images --quota images=1M");
    cluster.ok("instance add -t file -s 2M -m 64M -o none -n node1 --project shop web1");
    cluster.ok("instance snapshot create web1 small");

    cluster.ok("instance modify -m 128M web1");
    add_user(&cluster, "ann", "--project shop --role operator");
    let web = serve(&cluster, "");
    let ann = Client::logged_in(&web, "ann");
    (cluster, web, ann)
}

/// Waits for the newest workflow, and returns how it has ended.
fn outcome(cluster: &Cluster) -> JobStatus {
    let workflows = cluster.jobs().into_iter().filter(|job| job.op_id == "OP_INSTANCE_WHILE_STOPPED");
    cluster.job_end(workflows.map(|job| job.id).max().unwrap()).status()
}

fn state(cluster: &Cluster) -> (String, u64) {
    let web1 = cluster.instance("web1");
    (web1.status, web1.memory_mib)
}

#[test]
fn a_denial_or_a_refusal_costs_no_restart() {
    let (cluster, web, ann) = site();
    for directory in ["instance-rollback-pre.d", "instance-start-pre.d", "instance-shutdown-pre.d"] {
        cluster.script(1, directory, "10-no", "exit 1");
        ann.post(&web, ROLL_BACK, &format!("confirm=web1&name=small&form={directory}"));
        assert_eq!(outcome(&cluster), JobStatus::Error, "{directory}");
        cluster.unscript(1, directory, "10-no");
    }
    ann.post(&web, ROLL_BACK, "confirm=web1&name=absent");
    assert_eq!(outcome(&cluster), JobStatus::Error);
    cluster.ok("project modify shop --allow none");
    ann.post(&web, "/console/instances/web1/make-image", "name=golden").has("--allow");
    let is_shutdown = |job: &muster_proto::v1::Job| job.op_id == "OP_INSTANCE_SHUTDOWN";
    assert!(cluster.jobs().into_iter().filter(is_shutdown).all(|job| job.status() == JobStatus::Error));
    assert_eq!(state(&cluster), ("running".to_owned(), 128));
}

#[test]
fn the_guest_starts_after_a_failed_job() {
    let (cluster, web, ann) = site();
    let noise = Vec::from_iter((0..1_u32 << 17).flat_map(|_| *uuid::Uuid::new_v4().as_bytes()));
    fs::write(&disk_files(&cluster, "web1")[0], noise).unwrap();
    // Only the capture itself finds that the image exceeds the quota.
    ann.post(&web, "/console/instances/web1/make-image", "name=golden");
    assert_eq!(outcome(&cluster), JobStatus::Error);
    let web1 = cluster.instance("web1");
    assert!(web1.status == "running" && web1.running.unwrap().pending.is_empty(), "it has been restarted");
}

/// Begins a rollback, and holds it after the shutdown until the returned file exists.
fn held_after_shutdown(cluster: &Cluster, web: &Web, ann: &Client) -> PathBuf {
    let (reached, gate) = (cluster.dir().join("reached"), cluster.dir().join("gate"));
    let wait = format!("touch {}; until [ -e {} ]; do sleep 0.1; done", reached.display(), gate.display());
    cluster.script(1, "instance-shutdown-post.d", "10-wait", &wait);
    ann.post(web, ROLL_BACK, "confirm=web1&name=small").is(303);
    wait_for("the shutdown", || reached.exists());
    gate
}

#[test]
fn a_drained_queue_and_a_dead_master_do_not_leave_the_guest_down() {
    let (cluster, web, ann) = site();
    let gate = held_after_shutdown(&cluster, &web, &ann);
    cluster.ok("cluster queue drain");
    cluster.devcluster(&["kill", "master"]).exits(0);
    fs::write(gate, "").unwrap();
    cluster.devcluster(&["start", "master"]).exits(0);
    assert_eq!(outcome(&cluster), JobStatus::Success);
    assert_eq!(state(&cluster), ("running".to_owned(), 64));
}

#[test]
fn a_backup_that_comes_between_the_jobs_does_no_harm() {
    let (cluster, web, ann) = site();
    let gate = held_after_shutdown(&cluster, &web, &ann);
    let backup = cluster.submit("backup export -n node2 --incremental web1");
    fs::write(gate, "").unwrap();
    assert_eq!(
        (outcome(&cluster), cluster.job_end(backup).status()),
        (JobStatus::Success, JobStatus::Success)
    );
    assert_eq!(state(&cluster), ("running".to_owned(), 64));
}

#[test]
fn a_dead_node_fails_the_workflow_and_leaves_the_instance_as_it_was() {
    let (cluster, web, ann) = site();
    held_after_shutdown(&cluster, &web, &ann);
    cluster.devcluster(&["kill", "node1"]).exits(0);
    assert_eq!(outcome(&cluster), JobStatus::Error);
    cluster.devcluster(&["start", "node1"]).exits(0);
    wait_for("the start", || cluster.gnt("instance start web1").status.success());
    assert_eq!(state(&cluster), ("running".to_owned(), 128));
}

fn shutdowns(cluster: &Cluster) -> usize {
    cluster
        .jobs()
        .iter()
        .filter(|job| {
            job.op_id == "OP_INSTANCE_SHUTDOWN" && !job.dry_run && job.status() == JobStatus::Success
        })
        .count()
}

#[test]
fn a_member_s_rollback_waits_for_a_second_person_while_the_guest_runs() {
    let (cluster, web, _) = site();
    add_user(&cluster, "bob", "--project shop --role operator");
    cluster.ok("user modify --add-groups dba ann");
    cluster.ok("user modify --add-groups dba bob");
    let runs = cluster.dir().join("runs");
    cluster.script(1, "effect-destroy-data-pre.d", "30-ask", "echo data would be lost; exit 1");
    cluster.script(1, "effect-destroy-data-post.d", "80-count", &format!("echo >> {}", runs.display()));
    cluster.ok("hooks mode 30-ask approve=dba");

    let Some(ann) = Browser::logged_in(&web, "ann") else { return };
    ann.visit("instances/web1/rollback?name=small");
    ann.until("return !!document.querySelector('form[data-check]')");
    ann.enter("confirm", "web1");
    ann.type_into("//form[@data-check]//button", "\n");
    let workflow =
        || cluster.jobs().into_iter().find(|job| job.op_id == "OP_INSTANCE_WHILE_STOPPED" && !job.dry_run);
    wait_for("the request", || workflow().is_some_and(|job| cluster.job(job.id).approval.is_some()));
    let id = workflow().unwrap().id;
    ann.visit(&format!("jobs/{id}"));
    ann.see(&["Needs an approval by the group dba", "data would be lost"]);
    ann.press("Review");
    ann.enter("reason", "it is mine");
    ann.press("Approve");
    ann.see(&["needs another person"]);
    assert_eq!((state(&cluster), shutdowns(&cluster)), (("running".to_owned(), 128), 0));

    let bob = Browser::logged_in(&web, "bob").unwrap();
    bob.visit("problems");
    bob.see(&["the group dba can decide"]);
    bob.visit(&format!("jobs/{id}/approval"));
    bob.see(&["Submitted by ann", "destroy disk"]);
    bob.fits("approval");
    bob.enter("reason", "CHG-1");
    bob.press("Approve");
    assert_eq!(outcome(&cluster), JobStatus::Success);
    assert_eq!((state(&cluster), shutdowns(&cluster)), (("running".to_owned(), 64), 1));
    assert_eq!(fs::read_to_string(runs).unwrap(), "\n");
    bob.visit(&format!("jobs/{id}"));
    bob.see(&["approved by bob", "CHG-1"]);
}

#[test]
fn w6_a_workflow_is_deferred_before_its_first_step() {
    let (cluster, web, ann) = site();
    let window = cluster.dir().join("window");
    let guard = format!("[ -e {} ] || {{ echo not now; exit 75; }}", window.display());
    cluster.script(1, "effect-destroy-data-pre.d", "20-window", &guard);
    cluster.ok("hooks policy set effect-destroy-data-pre.d defer=on defer_interval=1s");
    ann.post(&web, ROLL_BACK, "confirm=web1&name=small").is(303);
    let is_later_round = |it: muster_proto::v1::Deferral| it.retry_ms > it.since_ms + 1_500;
    wait_for("a second round", || {
        cluster.jobs().into_iter().filter_map(|job| job.deferral).any(is_later_round)
    });
    assert_eq!((state(&cluster), shutdowns(&cluster)), (("running".to_owned(), 128), 0));
    fs::write(window, "").unwrap();
    assert_eq!(outcome(&cluster), JobStatus::Success);
    assert_eq!(state(&cluster), ("running".to_owned(), 64));
}
