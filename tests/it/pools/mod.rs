//! Storage pools through the commands. `noded/tests/it/pool_contract.rs` tests each driver by itself.

mod ceph;
mod commands;
mod ext;
mod lvm;
mod moves;
mod node_space;
mod paused;
mod sharing;

use std::fs;

use crate::{
    harness::{
        cluster::Cluster,
        guests::{ask, booted, last_ack, writes_past},
    },
    storage_lab::{self, VolumeDir},
};

/// Adds a pool of files.
fn directory_pool(cluster: &Cluster, name: &str, kind: &str) -> VolumeDir {
    let dir = VolumeDir::new();
    cluster.ok(&format!("storage add {name} {kind} dir={dir}"));
    dir
}

/// Installs the provider `loop`, and adds its pool `san`.
pub(crate) fn loop_pool(cluster: &Cluster) -> VolumeDir {
    let dir = VolumeDir::new();
    storage_lab::sh(&format!("cp -a {}/providers {}/extstorage", storage_lab::DIR, cluster.dir().display()));
    cluster.ok(&format!("storage add san ext provider=loop dir={dir}"));
    dir
}

fn field(cluster: &Cluster, fields: &str) -> String {
    cluster.ok(&format!("instance list --no-headers --separator=: -o {fields} web1")).stdout.trim().to_owned()
}

fn files(dir: &VolumeDir) -> usize {
    fs::read_dir(dir.to_string()).unwrap().count()
}

/// Creates the guest `web1`, which writes numbered records without end.
fn writer(cluster: &Cluster, node: u32, flags: &str) {
    cluster.ok(&format!("instance add {flags} -m 96M -o tiny web1"));
    booted(cluster, node, "web1", 1);
    ask(cluster, "web1", "record on\n", "ACK 3");
}

/// Waits for more records, and returns the last.
fn keeps_writing(cluster: &Cluster, node: u32) -> u64 {
    writes_past(cluster, node, "web1", last_ack(cluster, node, "web1") + 3);
    last_ack(cluster, node, "web1")
}

/// Returns the path of a stopped instance's first disk.
fn activate(cluster: &Cluster) -> String {
    cluster
        .ok("instance activate-disks web1")
        .stdout
        .lines()
        .next()
        .unwrap()
        .split_once(":disk/0:")
        .unwrap()
        .1
        .to_owned()
}

/// Stops the guest, and checks on the host that its disk has every record that it has acknowledged.
fn has_every_record(cluster: &Cluster, node: u32) {
    let acknowledged = keeps_writing(cluster, node);
    cluster.ok("instance shutdown --timeout 0 web1");
    let disk = fs::read(activate(cluster)).unwrap();
    for (number, block) in (1..=acknowledged).zip(disk.chunks(512).skip(1)) {
        assert!(
            block.starts_with(format!("record {number}\n").as_bytes()),
            "record {number} of {acknowledged} is lost"
        );
    }
    cluster.ok("instance deactivate-disks web1");
}
