//! The progress of disk copies, and `gnt-instance sync-mirrors --wait`.

use std::{
    fs::{self, File},
    os::unix::fs::FileExt,
    sync::mpsc::{self, RecvTimeoutError},
    thread::{self, JoinHandle},
    time::Duration,
};

use muster_proto::v1::MirrorStatus;
use rustix::process::{Pid, Signal, kill_process};

use super::terminal::{OnTerminal, assert_plain};
use crate::harness::{
    cluster::{Cluster, wait_for},
    guests::{ask, booted, cluster, disk_file, in_sync, pid, processes_on},
};

/// Slows a process down to a small part of its speed, until this is dropped.
struct Brake(Option<(mpsc::Sender<()>, JoinHandle<()>)>);

impl Brake {
    fn on(process: Pid) -> Self {
        let (release, released) = mpsc::channel();
        let thread = thread::spawn(move || {
            while kill_process(process, Signal::STOP).is_ok() {
                let waited = released.recv_timeout(Duration::from_millis(100));
                if kill_process(process, Signal::CONT).is_err() || waited != Err(RecvTimeoutError::Timeout) {
                    return;
                }
                thread::sleep(Duration::from_millis(3));
            }
        });
        Brake(Some((release, thread)))
    }
}

impl Drop for Brake {
    fn drop(&mut self) {
        let (release, thread) = self.0.take().unwrap();
        drop(release);
        thread.join().unwrap();
    }
}

/// Writes 256 MiB of data to the disk of `web1`, after a hole.
fn fill(cluster: &Cluster) {
    let path = disk_file(cluster, "node1", &cluster.instance("web1").disks[0].uuid);
    let (file, data) = (File::options().write(true).open(path).unwrap(), vec![7; 1 << 20]);
    (64..320_u64).for_each(|mib| file.write_all_at(&data, mib << 20).unwrap());
}

#[test]
fn a_copy_has_a_bar_on_a_terminal_and_lines_in_a_pipe() {
    let cluster = Cluster::up(2);
    cluster.ok("instance add -t file -n node1 -s 1G -o none --no-start web1");
    fill(&cluster);
    let noded = fs::read_to_string(cluster.node_dir(2).join("noded.pid")).unwrap();
    let brake = Brake::on(Pid::from_raw(noded.trim().parse().unwrap()).unwrap());
    let moving = OnTerminal::start(&cluster, "xterm", "instance move -f -n node2 web1");
    moving.bars(1);
    drop(brake);
    moving.exits(0);
    assert_plain(&cluster.ok("instance move -f -n node1 web1").stderr);
}

fn mirror(cluster: &Cluster) -> MirrorStatus {
    cluster.instance("web1").disks[0].mirrors[0].mirror()
}

fn break_mirror(cluster: &Cluster) {
    // An empty replica needs all data again.
    let replica = crate::harness::guests::pairs(cluster, "web1").remove(0).1;
    fs::remove_file(&replica).unwrap();
    File::create(&replica).unwrap().set_len(1 << 30).unwrap();
    for server in processes_on(cluster, 2) {
        kill_process(server, Signal::KILL).unwrap();
    }
}

mod long {
    use super::*;

    #[test]
    fn sync_mirrors_waits_for_a_resync_and_does_not_restart_it() {
        let cluster = cluster(2);
        cluster.ok("instance add -t mirror -n node1:node2 -s 1G -m 96M -B on_failure=none -o tiny web1");
        booted(&cluster, 1, "web1", 1);
        in_sync(&cluster, "web1");
        cluster.ok("instance sync-mirrors --wait web1").says(&["the replicas of web1 are in sync"]);
        cluster.gnt("instance sync-mirrors --wait --submit web1").exits(2);
        fill(&cluster);
        ask(&cluster, "web1", "record on\n", "ACK 1");
        let guest = pid(&cluster, 1, "web1");
        let jobs = || cluster.ok("job list").stdout.matches("MIRRORS_SYNC").count();

        let brake = Brake::on(guest);
        break_mirror(&cluster);
        wait_for("the master has started a resync", || mirror(&cluster) == MirrorStatus::Syncing);
        let jobs_before = jobs();
        let waiting = OnTerminal::start(&cluster, "xterm", "instance sync-mirrors --wait web1");
        waiting.bars(1);
        drop(brake);
        assert!(waiting.exits(0).contains("a resync of web1 is already running"));
        assert_eq!(cluster.instance("web1").disks[0].mirrors[0].state, "consistent");
        assert_eq!(jobs(), jobs_before);

        let _brake = Brake::on(guest);
        break_mirror(&cluster);
        wait_for("the mirror has failed", || mirror(&cluster) != MirrorStatus::Ready);
        let waiting = OnTerminal::start(&cluster, "xterm", "instance sync-mirrors --wait web1");
        waiting.bars(1);
        kill_process(guest, Signal::KILL).unwrap();
        let output = waiting.exits(1);
        assert!(output.contains("error: the resync of web1 "), "{output:?}");
    }
}
