//! Automatic restarts of guests. The rules are tested with the fake hypervisor, whose state files simulate a guest's end.

mod backoff;
mod pause;
mod real_guests;
mod selection;

use std::fs;

use muster_proto::v1;
use serde_json::{Value, json};

use crate::harness::cluster::{Cluster, wait_for};

const PRE: &str = "instance-start-pre.d";

/// Adds a running instance without disks.
fn add(cluster: &Cluster, node: u32, name: &str, options: &str) {
    cluster.ok(&format!("instance add -t diskless -n node{node} -m 32M -o none {options} {name}"));
}

/// Sets the state of a fake guest. Its node reports that within 10 s, or when it is asked.
fn set_state(cluster: &Cluster, node: u32, instance: &v1::InstanceInfo, state: &str) {
    let file = cluster.node_dir(node).join(format!("state/node/guests/{}.json", instance.uuid));
    let mut guest: Value = serde_json::from_slice(&fs::read(&file).unwrap()).unwrap();
    guest["state"] = json!(state);
    let new = cluster.dir().join("guest.json");
    fs::write(&new, guest.to_string()).unwrap();
    fs::rename(new, file).unwrap();
}

/// Ends a fake guest in this state, and makes the master ask its node.
pub(crate) fn end_guest(cluster: &Cluster, name: &str, state: &str) {
    let instance = cluster.instance(name);
    set_state(cluster, instance.primary.trim_start_matches("node").parse().unwrap(), &instance, state);
    cluster.ok("instance list --live");
}

/// Returns the automatic restarts that have been submitted, oldest first.
pub(crate) fn restart_jobs(cluster: &Cluster) -> Vec<v1::Job> {
    let mut jobs = cluster.jobs();
    jobs.retain(|job| job.reason.starts_with("automatic restart"));
    jobs.sort_by_key(|job| job.id);
    jobs
}

/// Returns the instances of those jobs.
pub(crate) fn restarted(cluster: &Cluster) -> Vec<String> {
    let name =
        |job: &v1::Job| job.summary.trim_start_matches("INSTANCE_START(").trim_end_matches(')').to_owned();
    restart_jobs(cluster).iter().map(name).collect()
}

/// Waits until an instance's restart state satisfies a condition, and returns it.
#[track_caller]
fn restart_is(
    cluster: &Cluster,
    name: &str,
    what: &str,
    is_so: impl Fn(&v1::RestartInfo) -> bool,
) -> v1::RestartInfo {
    let mut found = None;
    wait_for(what, || {
        found = cluster.instance(name).restart.filter(&is_so);
        found.is_some()
    });
    found.unwrap()
}

#[track_caller]
fn waits_for(cluster: &Cluster, name: &str, words: &str) {
    restart_is(cluster, name, words, |restart| restart.waiting_for().contains(words));
}

/// Waits until the guest runs and its restart job has ended.
#[track_caller]
pub(crate) fn is_back(cluster: &Cluster, name: &str) {
    wait_for(&format!("{name} is back"), || {
        let instance = cluster.instance(name);
        let is_settled =
            |restart: v1::RestartInfo| restart.waiting_for.is_none() && restart.next_attempt_in_ms.is_none();
        instance.status == "running" && instance.restart.is_none_or(is_settled)
    });
}

/// Returns the time from the outcome of one job to the submission of another, in milliseconds. The watcher's pauses
/// begin with the outcome, which is known before the post hooks have run and the job has ended.
fn gap_ms(earlier: &v1::Job, later: &v1::Job) -> u64 {
    let times = earlier.timings.unwrap();
    later.submitted_ms.saturating_sub(earlier.started_ms.unwrap() + times.pre_ms() + times.steps_ms())
}
