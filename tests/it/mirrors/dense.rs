//! A node with many replicas and many processes.

use std::{
    fs,
    process::{Child, Command},
};

use rustix::process::{Signal, kill_process};

use crate::harness::{
    cluster::{Cluster, wait_for},
    guests::{cluster, has_status, pid, processes_on},
};

const REPORTS: u64 = 40;

/// Idle processes, which end with the value.
struct Crowd(Vec<Child>);

impl Drop for Crowd {
    fn drop(&mut self) {
        for child in &mut self.0 {
            let _may_have_exited = child.kill().and_then(|()| child.wait());
        }
    }
}

/// Returns the read calls of node2's daemon for one state report, and its CPU time in microseconds.
fn cost_of_a_report(cluster: &Cluster) -> [u64; 2] {
    let daemon = fs::read_to_string(cluster.node_dir(2).join("noded.pid")).unwrap();
    let field = |file: &str, index| -> u64 {
        let text = fs::read_to_string(format!("/proc/{}/{file}", daemon.trim())).unwrap();
        text.split_whitespace().nth(index).unwrap().parse().unwrap()
    };
    let counters = || [field("io", 5), (field("stat", 13) + field("stat", 14)) * 10_000];
    let before = counters();
    (0..REPORTS).for_each(|_| drop(cluster.ok("node list --live node2")));
    let after = counters();
    [0, 1].map(|index| (after[index] - before[index]) / REPORTS)
}

mod long {
    use super::*;

    #[test]
    fn a_node_with_150_replicas_and_1500_processes_verifies_and_restarts_a_guest() {
        let cluster = cluster(2);
        let _crowd = Crowd((0..1500).map(|_| Command::new("sleep").arg("1800").spawn().unwrap()).collect());
        let disks = String::from_iter((0..15).map(|index| format!(" --disk {index}:size=1M")));
        let add = |index| {
            cluster.ok(&format!(
                "instance add -t mirror -n node1:node2{disks} -m 32M -o none --ignore-soft-errors db{index}"
            ))
        };
        cluster.ok("instance add -t diskless -n node2 -m 32M -o none -B on_failure=restart web1");
        add(0);
        let few = cost_of_a_report(&cluster);
        (1..10).for_each(|index| drop(add(index)));
        assert_eq!(processes_on(&cluster, 2).len(), 151);
        let many = cost_of_a_report(&cluster);
        println!("reads and CPU microseconds of a report: {few:?} with 15 replicas, {many:?} with 150");
        assert!(many[0] < 150 * 100, "{many:?}: a scan of /proc takes thousands of reads for each replica");

        cluster.ok("cluster verify");
        let killed = pid(&cluster, 2, "web1");
        kill_process(killed, Signal::KILL).unwrap();
        wait_for("a new guest", || {
            let now = processes_on(&cluster, 2);
            now.len() == 151 && !now.contains(&killed)
        });
        has_status(&cluster, "web1", "running");
    }
}
