//! The trash through the commands. `core/tests/it/trash.rs` has its law, and the pool contract tests it on each kind of pool.

mod pressure;
mod restores;
mod teams;
mod writes;

use std::{fs, os::unix::fs::FileExt, path::PathBuf};

use crate::harness::{
    cluster::{Cluster, wait_for},
    guests::disk_file,
};

/// Adds a stopped instance whose first disk starts with a byte, and returns that disk's file.
fn add(cluster: &Cluster, flags: &str, name: &str, byte: u8) -> PathBuf {
    cluster.ok(&format!("instance add -s 2M -o none --no-start {flags} {name}"));
    mark(cluster, name, byte)
}

fn file(cluster: &Cluster, name: &str) -> PathBuf {
    let instance = cluster.instance(name);
    disk_file(cluster, &instance.primary, &instance.disks[0].uuid)
}

fn mark(cluster: &Cluster, name: &str, byte: u8) -> PathBuf {
    let file = file(cluster, name);
    fs::File::options().write(true).open(&file).unwrap().write_all_at(&[byte], 0).unwrap();
    file
}

fn byte(cluster: &Cluster, name: &str) -> u8 {
    fs::read(file(cluster, name)).unwrap()[0]
}

/// Lists the entries as `instance:kind`, from the oldest.
pub(crate) fn entries(cluster: &Cluster) -> Vec<String> {
    let listed = cluster.ok("trash list --no-headers --separator=: -o instance,kind").stdout;
    listed.lines().map(str::to_owned).collect()
}

/// Returns the ID of the newest entry.
fn newest(cluster: &Cluster) -> String {
    cluster.ok("trash list --no-headers -o id").stdout.lines().next_back().unwrap().trim().to_owned()
}

/// Deletes all that the trash has, also the writes that only an admin ends.
pub(crate) fn empty(cluster: &Cluster) {
    for id in cluster.ok("trash list --no-headers -o id").stdout.split_whitespace() {
        cluster.ok(&format!("trash purge -f {id}"));
    }
}

/// Gives a node of a development cluster the limit that a real one has.
pub(crate) fn use_default_limit(cluster: &Cluster, node: u32) {
    let (config, name) = (cluster.node_dir(node).join("noded.toml"), format!("node{node}"));
    let text = fs::read_to_string(&config).unwrap();
    let lines = text.split_inclusive('\n').filter(|line| !line.starts_with("trash_limit_percent"));
    fs::write(&config, String::from_iter(lines)).unwrap();
    cluster.devcluster(&["kill", &name]).exits(0);
    cluster.devcluster(&["start", &name]).exits(0);
    wait_for("the node answers", || cluster.gnt(&format!("node volumes {name}")).status.success());
}
