//! The orderly shutdown of a host, through the commands of muster-guests.service.

mod commands;
mod guests;
pub(crate) mod lab;
mod systemd;

use std::{fs, path::Path, process::Command};

use crate::harness::cluster::{Cluster, Output, devcluster_program, run};

/// Returns a setting of muster-guests.service.
fn unit_setting(name: &str) -> String {
    let unit = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/systemd/muster-guests.service");
    let text = fs::read_to_string(unit).unwrap();
    text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('=')).unwrap().to_owned()
}

/// Returns `muster-noded` with a line of arguments and a node's configuration.
pub(crate) fn noded(cluster: &Cluster, node: u32, arguments: &str) -> Command {
    let mut command = Command::new(devcluster_program().with_file_name("muster-noded"));
    command.args(arguments.split(' ')).arg("--config").arg(cluster.node_dir(node).join("noded.toml"));
    command
}

/// Runs the unit's `ExecStart` or `ExecStop` on a node.
#[track_caller]
fn exec(cluster: &Cluster, node: u32, setting: &str) -> Output {
    let line = unit_setting(setting);
    let command = noded(cluster, node, line.strip_prefix("/usr/sbin/muster-noded ").unwrap());
    run(command).exits(0)
}
