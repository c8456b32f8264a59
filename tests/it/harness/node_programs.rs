//! Nodes that differ from the test's machine, for example in their QEMU. All of this needs root.

use std::{
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use crate::harness::{
    cluster::{Cluster, run, start, wait_for, wrapped},
    python::tests_dir,
};

/// Returns shell commands that make a daemon prefer the programs in a directory: it searches a fixed `PATH`.
pub(crate) fn prefer(bin: &Path) -> String {
    format!("mount -t tmpfs none /usr/local/sbin; ln -s {}/* /usr/local/sbin", bin.display())
}

/// Starts a node's daemon in a mount namespace of its own, which shell commands set up.
pub(crate) fn start_node(cluster: &Cluster, node: u32, setup: &str) {
    let inner = cluster.devcluster_command(&["start", &format!("node{node}")]);
    let mut command = Command::new("unshare");
    command.args(["--mount", "sh", "-c", &format!("set -e; {setup}; exec \"$@\""), "sh"]);
    run(wrapped(command, &inner)).exits(0);
    is_online(cluster, node);
}

pub(crate) fn restart_node(cluster: &Cluster, node: u32, setup: &str) {
    cluster.devcluster(&["kill", &format!("node{node}")]).exits(0);
    start_node(cluster, node, setup);
}

pub(crate) fn is_online(cluster: &Cluster, node: u32) {
    wait_for("the node is reachable", || {
        cluster.ok(&format!("node list --live --no-headers -o state node{node}")).stdout.trim() == "online"
    });
}

/// Writes a shell script that stands in for a program.
pub(crate) fn wrapper(bin: &Path, program: &str, body: &str) {
    fs::create_dir_all(bin).unwrap();
    fs::write(bin.join(program), format!("#!/bin/sh\n{body}\n")).unwrap();
    fs::set_permissions(bin.join(program), fs::Permissions::from_mode(0o755)).unwrap();
}

/// Whether this machine has Debian 12's QEMU, as [`qemu_10`] requires.
pub(crate) fn has_qemu_7() -> bool {
    let mut version = Command::new("qemu-system-x86_64");
    version.arg("--version");
    run(version).stdout.contains("version 7.2")
}

/// Downloads QEMU 10 if necessary, and returns a directory whose `bin` has its programs.
pub(crate) fn qemu_10(cluster: &Cluster) -> PathBuf {
    let fetch = Command::new(tests_dir().join("guest/qemu10.sh"));
    let unpacked = start(fetch, "").finish_within(Duration::from_secs(600)).exits(0).stdout;
    // Guests run as users of their own, which may not be able to enter the checkout.
    let newer = cluster.dir().join("qemu10");
    let mut copy = Command::new("cp");
    copy.args(["-a", unpacked.trim()]).arg(&newer);
    run(copy).exits(0);
    newer
}
