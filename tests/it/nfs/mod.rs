//! Shared files on NFS: disks that another host still locks, and shares that guests cannot use.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use rustix::process::{Signal, kill_process};

use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        guests::{has_status, pid},
    },
    host_shutdown::lab,
};

/// A QEMU tool that holds the locks of a writer on a disk until it is dropped.
struct LockHolder(Child);

impl LockHolder {
    fn on(disk: &Path) -> Self {
        let mut command = Command::new("qemu-io");
        command.args(["-f", "raw"]).arg(disk).stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut child = command.spawn().unwrap();
        child.stdin.as_mut().unwrap().write_all(b"length\n").unwrap();
        let mut answer = String::new();
        BufReader::new(child.stdout.as_mut().unwrap()).read_line(&mut answer).unwrap();
        assert!(answer.contains("MiB"), "{answer}");
        LockHolder(child)
    }
}

impl Drop for LockHolder {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn shared_disk(cluster: &Cluster) -> PathBuf {
    cluster.dir().join(format!("shared/{}.raw", cluster.instance("web1").disks[0].uuid))
}

/// Submits a failover to node1, and waits until it waits for the locks.
fn fail_over(cluster: &Cluster) -> u64 {
    let waits = || cluster.log("node1").matches("waiting up to 180 s for the previous primary").count();
    let before = waits();
    let job = cluster.submit("instance failover -f --fenced -n node1 web1");
    wait_for("the job waits for the locks", || waits() > before);
    wait_for("the job says so", || {
        cluster.job(job).progress.is_some_and(|it| it.step.starts_with("start web1: waiting up to 180 s"))
    });
    job
}

#[test]
fn a_fenced_failover_waits_for_the_locks_of_the_old_primary() {
    let cluster = crate::harness::guests::cluster(2);
    cluster.ok("instance add -t sharedfile -n node2 -s 16M -m 32M -o none web1");
    cluster.ok("instance start web1");
    // Its guest keeps the locks, as the NFS server would for a dead node.
    cluster.devcluster(&["kill", "node2"]).exits(0);
    cluster.ok("node modify --offline yes node2");

    let canceled = fail_over(&cluster);
    cluster.ok(&format!("job cancel --kill {canceled}"));
    cluster.job_end(canceled);
    assert_eq!(cluster.instance("web1").primary, "node2");

    let failover = fail_over(&cluster);
    let old_guest = pid(&cluster, 2, "web1");
    kill_process(old_guest, Signal::KILL).unwrap();
    assert_eq!(cluster.job_end(failover).error, None);
    assert_eq!(cluster.instance("web1").primary, "node1");
    has_status(&cluster, "web1", "running");
}

#[test]
fn a_start_on_a_locked_disk_names_the_possible_holders() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t sharedfile -n node1 -s 16M -o none --no-start web1");
    let disk = shared_disk(&cluster);
    let holder = LockHolder::on(&disk);
    let locked = format!("its disk {} is locked", disk.display());
    cluster.gnt("instance start web1").exits(1).says(&[&locked, "another node", "qemu-img"]);
    drop(holder);
    cluster.ok("instance start web1");
}

#[test]
fn verify_reports_a_missing_share_until_it_is_back() {
    let cluster = Cluster::up(1);
    let shared = cluster.dir().join("shared");
    let unmounted = cluster.dir().join("unmounted");
    cluster.ok("instance add -t sharedfile -n node1 -s 16M -o none --no-start web1");
    cluster.ok("cluster verify");
    fs::rename(&shared, &unmounted).unwrap();
    let missing = format!("shared_storage_dir {} does not exist: mount the share", shared.display());
    cluster.gnt("instance start web1").exits(1).says(&[&missing]);
    cluster.gnt("cluster verify").exits(1).says(&["ENODESTORAGE", &missing]);
    fs::rename(&unmounted, &shared).unwrap();
    cluster.becomes_healthy();
    assert_eq!(fs::read_dir(&shared).unwrap().count(), 1, "the probe leaves no file");
}

mod labs {
    use super::*;

    #[test]
    fn a_real_server_squashes_root_hangs_and_expires_locks() {
        lab::run("nfs/server.sh");
    }
}
