//! The programs of the previous release, which is the only one whose daemons work with this build's.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    sync::LazyLock,
    time::Duration,
};

use rustix::process::{Pid, Signal, kill_process};

use super::V0_4_0;
use crate::harness::{
    cluster::{Cluster, Output, run, start, wait_for},
    python::tests_dir,
    tools::lives,
};

const BUILD_LIMIT: Duration = Duration::from_secs(1500);

/// Returns the directory of the programs, built if necessary.
pub(crate) fn programs() -> PathBuf {
    static BUILT: LazyLock<PathBuf> = LazyLock::new(build);
    BUILT.clone()
}

fn build() -> PathBuf {
    // Tests must not build them side by side.
    let mut build = Command::new("flock");
    let script = tests_dir().join("releases/build.sh");
    build.arg(&script).arg(&script).arg(V0_4_0);
    Path::new(start(build, "").finish_within(BUILD_LIMIT).exits(0).stdout.trim()).join("bin")
}

/// Returns a command that runs the release's `gnt` on a node.
pub(super) fn gnt_command(cluster: &Cluster, node: u32, line: &str) -> Command {
    let mut command = Command::new(programs().join("gnt"));
    command.args(line.split_whitespace()).env("MUSTER_SOCKET", socket(cluster, node));
    command
}

/// Runs the release's `gnt` on node1.
#[track_caller]
pub(super) fn gnt(cluster: &Cluster, line: &str) -> Output {
    run(gnt_command(cluster, 1, line))
}

pub(super) fn socket(cluster: &Cluster, node: u32) -> PathBuf {
    cluster.node_dir(node).join("run/master.sock")
}

/// Returns the name that `muster-devcluster` has for a node's master daemon.
pub(super) fn master_daemon(node: u32) -> String {
    if node == 1 { "master".to_owned() } else { format!("master{node}") }
}

/// Stops a daemon as systemd does.
pub(super) fn stop(cluster: &Cluster, daemon: &str) {
    let name = if daemon.starts_with("node") { "noded.pid" } else { "masterd.pid" };
    let file = cluster.dir().join(daemon).join(name);
    let pid = fs::read_to_string(&file).unwrap().trim().parse().unwrap();
    kill_process(Pid::from_raw(pid).unwrap(), Signal::TERM).unwrap();
    wait_for("the daemon has stopped", || !lives(&file));
}

/// Starts daemons of the release side by side, since master candidates wait for each other.
pub(super) fn start_old(cluster: &Cluster, daemons: &[&str]) {
    let begin = |daemon: &&str| {
        let mut command = Command::new(programs().join("muster-devcluster"));
        command.arg("--dir").arg(cluster.dir()).args(["start", daemon]);
        start(command, "")
    };
    for starting in Vec::from_iter(daemons.iter().map(begin)) {
        starting.finish().exits(0);
    }
}

/// Replaces a running daemon with this build's.
pub(crate) fn upgrade(cluster: &Cluster, daemon: &str) {
    stop(cluster, daemon);
    cluster.devcluster(&["start", daemon]).exits(0);
}

/// Replaces a running daemon with the release's.
pub(super) fn downgrade(cluster: &Cluster, daemon: &str) {
    stop(cluster, daemon);
    start_old(cluster, &[daemon]);
}
