//! No copy of a disk is trusted, overwritten or deleted on the word of the configuration alone.

mod adoption;
mod failovers;
mod losses;
mod restores;
mod survivors;

use std::{fs, os::unix::fs::FileExt, path::Path};

use rustix::process::{Signal, kill_process};
use serde_json::json;

use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        guests::{self, processes_on},
    },
    io_errors::Monitor,
};

/// Returns a cluster in which web1, a QEMU process without a system, is mirrored from node2 to node3 and has written a 1.
fn mirrored() -> Cluster {
    let cluster = guests::cluster(3);
    add(&cluster, "-t mirror -n node2:node3 web1");
    write(&cluster, 2, 1);
    cluster
}

fn add(cluster: &Cluster, arguments: &str) {
    cluster.ok(&format!("instance add -s 4M -m 32M --no-nics -o none {arguments}"));
}

/// Writes a byte through the disk device of web1.
fn write(cluster: &Cluster, node: u32, byte: u8) {
    let mut monitor = Monitor::on(cluster, node);
    let device = monitor.execute("query-block", json!({}))[0]["qdev"].as_str().unwrap().to_owned();
    let completed = |monitor: &mut Monitor| {
        monitor.execute("query-blockstats", json!({}))[0]["stats"]["wr_operations"].clone()
    };
    let (before, line) =
        (completed(&mut monitor), format!("qemu-io -d {device} \"aio_write -q -P {byte} 0 4k\""));
    assert_eq!(monitor.execute("human-monitor-command", json!({ "command-line": line })), "");
    wait_for("the write is acknowledged", || completed(&mut monitor) != before);
}

fn byte(volume: &Path) -> u8 {
    let mut first = [0];
    fs::File::open(volume).unwrap().read_exact_at(&mut first, 0).unwrap();
    first[0]
}

fn kill_qemu(cluster: &Cluster, node: u32) {
    for process in processes_on(cluster, node) {
        let _gone_is_fine = kill_process(process, Signal::KILL);
    }
}

pub(crate) fn power_off(cluster: &Cluster, node: u32) {
    cluster.devcluster(&["kill", &format!("node{node}")]).exits(0);
    kill_qemu(cluster, node);
}

#[track_caller]
fn shows(cluster: &Cluster, command: &str, text: &str) {
    wait_for(&format!("{command} shows {text}"), || cluster.gnt(command).stdout.contains(text));
}

fn back_up(cluster: &Cluster) {
    cluster.ok(&format!("cluster backup {}/saved", cluster.dir().display()));
}

/// Restores the configuration. `meanwhile` runs while there is no master.
fn restore(cluster: &Cluster, meanwhile: impl FnOnce()) {
    cluster.devcluster(&["kill", "master"]).exits(0);
    meanwhile();
    cluster.program("masterd", 1, &["--restore", &format!("{}/saved", cluster.dir().display())]).exits(0);
    cluster.accept_loss(1);
    cluster.devcluster(&["start", "master"]).exits(0);
}

/// Waits until every node answers a comparison.
fn all_answer(cluster: &Cluster) {
    wait_for("all nodes answer", || !cluster.gnt("cluster reconcile").stdout.contains("waiting"));
}
