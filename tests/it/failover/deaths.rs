//! The master dies again and again while clients submit.

use std::process::Command;
use std::time::{Duration, Instant};

use super::{
    group::{Group, NODES, daemon},
    load::{self, Load},
};
use crate::harness::{
    ask,
    cluster::{self, STATE_LIMIT, wait_for, wait_until},
    small_disk::SmallDisk,
    tools::{lives, not_run},
};

/// Holds the store with the jobs of a run.
const DISK_MIB: u32 = 256;
/// Rounds with full counts.
const LONG: u32 = 200;

fn is_long() -> bool {
    std::env::var_os("MUSTER_TEST_LONG").is_some()
}

fn rounds(sample: u32) -> u32 {
    if is_long() { LONG } else { sample }
}

/// How the master goes, and how its host comes back.
trait Death {
    fn begin(&mut self, group: &Group, master: u32);
    fn end(&mut self, group: &Group, master: u32);
}

struct Kill;

impl Death for Kill {
    fn begin(&mut self, group: &Group, master: u32) {
        group.daemon("kill", master);
    }

    fn end(&mut self, group: &Group, master: u32) {
        group.daemon("start", master);
    }
}

struct Freeze;

impl Death for Freeze {
    fn begin(&mut self, group: &Group, master: u32) {
        group.daemon("pause", master);
    }

    fn end(&mut self, group: &Group, master: u32) {
        group.daemon("resume", master);
    }
}

/// All candidates have small disks of their own.
struct FullDisk {
    disks: Vec<SmallDisk>,
    /// How often a daemon ended for want of room.
    ends: u32,
}

impl FullDisk {
    /// `None` where nobody may mount.
    fn prepare(group: &Group) -> Option<Self> {
        let disks = (1..=NODES).map(|node| {
            group.daemon("kill", node);
            let disk = SmallDisk::mount(&group.cluster.node_dir(node).join("state/master"), DISK_MIB)?;
            group.daemon("start", node);
            Some(disk)
        });
        Some(FullDisk { disks: disks.collect::<Option<_>>()?, ends: 0 })
    }

    fn of(&self, node: u32) -> &SmallDisk {
        &self.disks[usize::try_from(node).unwrap() - 1]
    }

    /// Starts what has ended, as systemd does it.
    fn start_ended(&mut self, group: &Group) {
        for node in 1..=NODES {
            if !lives(&group.cluster.dir().join(daemon(node)).join("masterd.pid")) {
                self.ends += 1;
                group.daemon("start", node);
            }
        }
    }
}

impl Death for FullDisk {
    fn begin(&mut self, group: &Group, master: u32) {
        // One that went on when its round ended may have ended since.
        self.start_ended(group);
        self.of(master).fill();
    }

    fn end(&mut self, group: &Group, master: u32) {
        let pid_file = group.cluster.dir().join(daemon(master)).join("masterd.pid");
        // It goes on for as long as there is room in its files, which grows with what they have held. Once it has to end.
        let patience = if self.ends == 0 { STATE_LIMIT } else { Duration::from_secs(1) };
        wait_until(patience, || !lives(&pid_file));
        self.of(master).make_room();
        // One that was about to end does so now.
        let socket = &group.sockets()[usize::try_from(master).unwrap() - 1];
        wait_for("the daemon is there", || {
            self.start_ended(group);
            ask::master(socket).is_some()
        });
    }
}

/// In each round another one becomes the master, takes jobs, and the old one comes back. The times are those of a command which
/// somebody gives when the master has just died: until its job was accepted, and until it has ended.
fn run(what: &str, group: &Group, count: u32, death: &mut dyn Death) {
    let all: Vec<u32> = (1..=NODES).collect();
    // Candidates that have just started with a large store may take longer than a command waits.
    group.master(&all);
    group.gnt("instance add -t diskless -n node1 -o none --no-start typed").exits(0);
    let ((accepted, ended), answered) = Load::run(group, |load| {
        let (mut accepted, mut ended) = (Vec::new(), Vec::new());
        let mut master = group.master(&all);
        for round in 0..count {
            load.wait_for_each_client();
            death.begin(group, master);
            let begun = Instant::now();
            let modify = format!("instance modify --submit -m {}M typed", 64 + round % 2);
            let mut job = None;
            // On a machine that is busy enough, an election takes longer than a command waits.
            wait_for("the next job is accepted", || {
                let output = group.gnt(&modify);
                if !output.status.success() {
                    output.exits(3).says(&["no master"]);
                    return false;
                }
                job = Some(output.job());
                true
            });
            accepted.push(begun.elapsed());
            wait_for("it has ended", || group.gnt(&format!("job wait {}", job.unwrap())).status.success());
            ended.push(begun.elapsed());
            load.wait_for_each_client();
            death.end(group, master);
            master = group.master(&all);
            load::check(group, master, &load.answered());
        }
        (accepted, ended)
    });
    load::check_end(group, group.master(&all), &answered);
    load::print(&format!("{what}, until the next job is accepted"), accepted);
    load::print(&format!("{what}, until it has ended"), ended);
}

#[test]
fn nothing_is_lost_when_the_master_is_killed() {
    run("master killed", &Group::up(), rounds(2), &mut Kill);
}

fn add_old_jobs(group: &Group, count: u32) {
    let add = |count: u32| {
        let mut add = Command::new("python3");
        add.arg("-c").arg(include_str!("old_jobs.py")).arg(count.to_string());
        add.args((1..=NODES).map(|node| group.cluster.node_dir(node).join("state/master/cluster.db")));
        cluster::start(add, "").finish_within(std::time::Duration::from_secs(900))
    };
    // A store is written a moment after its log.
    wait_for("each store has the first jobs", || add(0).status.success());
    (1..=NODES).for_each(|node| group.daemon("kill", node));
    add(count).exits(0);
    // One alone would wait for the others.
    let start = |node| cluster::start(group.cluster.devcluster_command(&["start", &daemon(node)]), "");
    let started: Vec<_> = (1..=NODES).map(start).collect();
    started.into_iter().for_each(|start| drop(start.finish().exits(0)));
}

mod labs {
    use super::*;

    #[test]
    fn nothing_is_lost_when_the_masters_disk_is_full() {
        let group = Group::up();
        let Some(mut disks) = FullDisk::prepare(&group) else {
            return not_run("the disk of a master candidate is full: this needs root");
        };
        run("master's disk full", &group, rounds(1), &mut disks);
        assert!(disks.ends > 0, "no daemon was out of room");
    }
}

mod long {
    use super::*;

    /// The jobs are still listed, so each new master loads their summaries.
    #[test]
    fn nothing_is_lost_when_the_master_of_many_old_jobs_is_killed() {
        let group = Group::up();
        add_old_jobs(&group, if is_long() { 50_000 } else { 5_000 });
        run("master of many old jobs killed", &group, rounds(1), &mut Kill);
    }

    #[test]
    fn nothing_is_lost_when_the_master_freezes() {
        run("master frozen", &Group::up(), rounds(1), &mut Freeze);
    }
}
