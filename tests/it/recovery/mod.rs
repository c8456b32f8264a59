//! Automatic recovery, resyncs and maintenance. `netns::schedules` has the failures of whole hosts with real guests.

mod default_guards;
mod guarded;
mod jobs;
mod maintenance;
mod obstacles;
mod rehearsal;
mod resync;
mod roll;
mod simulated;

use std::{fs, path::PathBuf, process::Command};

use crate::{
    harness::{
        cluster::{Cluster, STATE_LIMIT, run, wait_for, wait_until, wrapped},
        guests::{give_guest, in_sync},
    },
    sparse_disks::in_guest,
};

/// Returns a cluster with the fake hypervisor and three master candidates. There, a killed node daemon is a dead host.
fn cluster(nodes: u32) -> Cluster {
    Cluster::with(&["--nodes", &nodes.to_string(), "--masters", "3"])
}

/// Returns three candidates with a real guest `web1`, mirrored from node2 to node3.
fn with_guest(options: &str) -> Cluster {
    let args = ["--nodes", "3", "--masters", "3", "--hypervisor", "qemu"];
    let cluster = Cluster::with_prepared(&args, |cluster| give_guest(cluster, 3));
    cluster.ok("cluster modify --accel tcg");
    cluster.ok(&format!("instance add -t mirror -n node2:node3 -m 96M -o tiny {options} web1"));
    crate::harness::guests::booted(&cluster, 2, "web1", 1);
    in_sync(&cluster, "web1");
    cluster
}

/// Waits until a command's output has these words.
#[track_caller]
fn shows(cluster: &Cluster, line: &str, words: &str) {
    let is_shown = wait_until(STATE_LIMIT, || cluster.gnt(line).stdout.contains(words));
    assert!(is_shown, "no {words:?} in {}\n{}", cluster.gnt(line), cluster.gnt("job list"));
}

/// Waits until an instance could be recovered from its replicas.
#[track_caller]
pub(crate) fn is_protected(cluster: &Cluster, instance: &str) {
    in_sync(cluster, instance);
    shows(cluster, &format!("instance list -o recovery {instance}"), "\nready");
}

/// Makes the guest of `web1` fill a range of a disk with data that depends on where the range starts.
#[track_caller]
pub(crate) fn write_mib(cluster: &Cluster, device: &str, start: u32, count: u32) {
    let write = format!("dd of=/dev/{device} bs=1M seek={start} count={count} iflag=fullblock conv=fsync");
    in_guest(cluster, &format!("yes $(seq -s- {start} 999) | {write}"));
}

/// Starts a node's daemon with a new boot ID. This needs root.
#[track_caller]
pub(crate) fn boot(cluster: &Cluster, node: u32) {
    let id = cluster.node_dir(node).join("boot_id");
    fs::write(&id, fs::read("/proc/sys/kernel/random/uuid").unwrap()).unwrap();
    let start = cluster.devcluster_command(&["start", &format!("node{node}")]);
    let mut command = Command::new("unshare");
    command.args([
        "--mount",
        "sh",
        "-ec",
        "mount --bind \"$0\" /proc/sys/kernel/random/boot_id; exec \"$@\"",
    ]);
    command.arg(id);
    run(wrapped(command, &start)).exits(0);
}

/// A hook script that waits until the test lets it pass.
pub(crate) struct Gate(PathBuf);

impl Gate {
    pub(crate) fn new(cluster: &Cluster, nodes: &[u32], directory: &str) -> Self {
        let path = cluster.dir().join(directory);
        fs::create_dir(&path).unwrap();
        let body = format!(
            "cd {}; echo $$ >pid; touch reached; until test -e open; do sleep 0.1; done",
            path.display()
        );
        nodes.iter().for_each(|node| cluster.script(*node, directory, "50-gate", &body));
        Gate(path)
    }

    #[track_caller]
    pub(crate) fn is_reached(&self) {
        wait_for(&format!("the script in {:?} runs", self.0), || self.0.join("reached").exists());
    }

    pub(crate) fn open(self) {
        fs::write(self.0.join("open"), "").unwrap();
    }
}
