//! Copies of disks: which way their data takes, what holes cost, resuming, limits, and clones.

mod clones;
mod full_target;
mod holes;
mod limits;
mod lvm;
mod resume;
mod routes;

use std::{
    fs::{self, File},
    ops::Range,
    os::unix::fs::{FileExt, MetadataExt},
    path::{Path, PathBuf},
};

use muster_proto::v1::CopyProgress;
use serde_json::json;

use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        guests::disk_file,
    },
    io_errors::Monitor,
    storage_lab::sh,
};

const MIB: u64 = 1 << 20;
const IMPORT: &str = "backup import -t file --src-node node3 --src-dir web1 --no-start";

/// Writes data to some MiB of a file. No two MiB are the same.
fn fill(path: &Path, mebibytes: Range<u64>) {
    let file = File::options().write(true).create(true).truncate(false).open(path).unwrap();
    for mib in mebibytes {
        file.write_all_at(&(!mib).to_be_bytes().repeat(1 << 17), mib * MIB).unwrap();
    }
    file.sync_all().unwrap();
}

/// Creates a stopped web1 on node2 with so much data. Returns a file with the same content.
fn add_with_data(cluster: &Cluster, data_mib: u64) -> PathBuf {
    cluster.ok("instance add -t file -n node2 -s 256M -m 32M --no-nics -o none --no-start web1");
    let expected = cluster.dir().join("expected");
    for path in [&disk(cluster, "web1"), &expected] {
        fill(path, 8..8 + data_mib);
    }
    expected
}

fn disk(cluster: &Cluster, instance: &str) -> PathBuf {
    let info = cluster.instance(instance);
    disk_file(cluster, &info.primary, &info.disks[0].uuid)
}

fn allocated(path: &Path) -> u64 {
    fs::metadata(path).unwrap().blocks() * 512
}

/// Checks that a volume reads as the `expected` file, and takes at most 2 MiB more.
#[track_caller]
fn assert_copy(volume: &Path, expected: &Path) {
    sh(&format!("qemu-img compare -U -f raw -F raw {} {} >&2", volume.display(), expected.display()));
    assert!(allocated(volume) <= allocated(expected) + 2 * MIB, "{volume:?} takes {}", allocated(volume));
}

/// Sends qemu-io commands through the first disk device of web1.
fn guest_io(cluster: &Cluster, commands: impl IntoIterator<Item = String>) {
    let mut monitor = Monitor::on(cluster, cluster.instance("web1").primary["node".len()..].parse().unwrap());
    let device = monitor.execute("query-block", json!({}))[0]["qdev"].as_str().unwrap().to_owned();
    for command in commands.into_iter().chain(["flush".to_owned()]) {
        let line = format!("qemu-io -d {device} \"{command}\"");
        assert_eq!(monitor.execute("human-monitor-command", json!({ "command-line": line })), "");
    }
}

/// Returns the directory in `/proc` of the first master daemon or of a node daemon.
fn process(cluster: &Cluster, daemon: &str) -> PathBuf {
    let file = if daemon == "master" { "masterd.pid" } else { "noded.pid" };
    Path::new("/proc").join(fs::read_to_string(cluster.dir().join(daemon).join(file)).unwrap().trim())
}

fn number_after(path: &Path, key: &str) -> u64 {
    let text = fs::read_to_string(path).unwrap();
    text.split_once(key).unwrap().1.split_whitespace().next().unwrap().parse().unwrap()
}

/// Starts three nodes in a network namespace, so that [`traffic`] is theirs alone.
fn on_own_network(args: &[&str]) -> Cluster {
    Cluster::isolated(&[&["--nodes", "3"], args].concat(), &["--net"], "ip link set lo up", |_| {})
}

/// Returns the bytes that have crossed the cluster's network, with all headers and calls.
fn traffic(cluster: &Cluster) -> u64 {
    number_after(&process(cluster, "node1").join("net/dev"), " lo:")
}

/// Runs a shell line in that network.
fn in_network(cluster: &Cluster, line: &str) {
    let user = if rustix::process::geteuid().is_root() { "" } else { "--user --preserve-credentials" };
    let pid = process(cluster, "node1").file_name().unwrap().to_str().unwrap().to_owned();
    sh(&format!("nsenter --target {pid} {user} --net {line}"));
}

/// Waits until a job has copied some data, and the master has estimated its rate.
#[track_caller]
fn copying(cluster: &Cluster, job: u64) -> CopyProgress {
    let mut found = None;
    wait_for("the job copies", || {
        found = cluster.job(job).progress.and_then(|it| it.copy);
        found.is_some_and(|it| it.done_bytes > 0 && it.seconds_left.is_some())
    });
    found.unwrap()
}
