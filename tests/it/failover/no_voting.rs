//! Too few master candidates are left to elect a master: an admin has one of them continue alone. The others come back later.

use std::thread;
use std::time::{Duration, Instant};

use super::group::{Group, NODES, daemon};
use crate::harness::{
    ask,
    cluster::{Cluster, wait_for},
};

/// From the command to the new master's first answers, and a while longer.
const KILL_AFTER_MS: [u64; 6] = [0, 30, 100, 200, 400, 1000];

/// Everybody who asks on this host is told that its node is the master.
#[track_caller]
fn is_master_everywhere(cluster: &Cluster, node: u32) {
    let name = format!("node{node}");
    assert_eq!(cluster.gnt_at(node, "cluster getmaster").exits(0).stdout.trim(), name);
    cluster.gnt_at(node, "cluster info").exits(0).says(&[&name]);
    let roles = cluster.gnt_at(node, "node list --no-headers -o name,role").exits(0).stdout;
    let masters: Vec<&str> = roles.lines().filter(|line| line.trim_end().ends_with(" M")).collect();
    assert!(matches!(masters[..], [master] if master.starts_with(&name)), "{roles}");
}

/// A host whose daemon was a master candidate of the group before becomes one of the new group.
#[track_caller]
fn comes_back(cluster: &Cluster, master: u32, node: u32) {
    let waits = || cluster.gnt_at(node, "cluster getmaster").stderr.contains("not a master candidate");
    wait_for(&format!("node{node} has heard of the new master"), waits);
    let kept = std::fs::read_dir(cluster.node_dir(node).join("state/master")).unwrap();
    let names: Vec<String> = kept.map(|entry| entry.unwrap().file_name().into_string().unwrap()).collect();
    assert!(names.iter().any(|name| name.starts_with("cluster.db.replaced-")), "{names:?}");
    cluster.gnt_at(master, &format!("node modify --master-candidate yes node{node}")).exits(0);
    let socket = cluster.node_dir(node).join("run/master.sock");
    wait_for("it knows the master", || ask::master(&socket) == Some(format!("node{master}")));
}

fn print_time(what: &str, since: Instant) {
    eprintln!("{what}: {:?}", since.elapsed());
}

#[test]
fn the_second_of_two_candidates_continues_alone() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "2"]);
    cluster.ok("instance add -t diskless -n node3 -m 64M -o none --no-start web1");
    let forced = "cluster master-failover --no-voting -f";
    cluster.gnt_at(2, forced).exits(1).says(&["without --no-voting"]);
    cluster.gnt_at(1, forced).exits(0).says(&["node1 is already the master"]);
    cluster.devcluster(&["kill", "master"]).exits(0);

    let since = Instant::now();
    let refused = cluster.gnt_at(2, "cluster master-failover -f").exits(1);
    print_time("refused", since);
    refused.says(&["unreachable: node1.", "permanently down", "--no-voting", "two masters"]);
    // Nobody is there to confirm it.
    cluster.gnt_at(2, "cluster master-failover --no-voting").exits(2).says(&["node1", "two masters", "-f"]);
    let since = Instant::now();
    cluster.gnt_at(2, forced).exits(0).says(&["node2 is now the master", "node1"]);
    print_time("continued alone", since);
    is_master_everywhere(&cluster, 2);
    cluster.gnt_at(2, forced).exits(0).says(&["node2 is already the master"]);
    cluster.gnt_at(2, "instance modify -m 96M web1").exits(0);
    let jobs = ask::jobs(&cluster.node_dir(2).join("run/master.sock"));
    assert!(
        jobs.iter().any(|job| job.user == "muster-masterd" && job.summary.contains("node2")),
        "{jobs:#?}"
    );

    // The old master alone had the vote.
    cluster.devcluster(&["start", "master"]).exits(0);
    comes_back(&cluster, 2, 1);
    is_master_everywhere(&cluster, 2);
    cluster.gnt_at(1, "instance list --no-headers -o memory").exits(0).says(&["96M"]);
    cluster.gnt_at(1, "cluster master-failover -f").exits(0);
    is_master_everywhere(&cluster, 1);
}

mod labs {
    use super::*;

    #[test]
    fn the_last_of_three_candidates_continues_alone_and_the_others_elect_nobody() {
        let group = Group::up();
        let all: Vec<u32> = (1..=NODES).collect();
        group.gnt("instance add -t diskless -n node3 -m 64M -o none --no-start web1").exits(0);
        // The master itself is left: it still answers, and can change nothing.
        let left = group.master(&all);
        let others = group.others(&[left]);
        others.iter().for_each(|other| group.daemon("kill", *other));
        let missing: Vec<String> = others.iter().map(|node| format!("node{node}")).collect();
        let missing: Vec<&str> = missing.iter().map(String::as_str).collect();
        group
            .cluster
            .gnt_at(left, "cluster master-failover -f")
            .exits(1)
            .says(&missing)
            .says(&["--no-voting"]);
        group.cluster.gnt_at(left, "cluster master-failover --no-voting -f").exits(0).says(&missing);
        group.cluster.gnt_at(left, "instance modify -m 96M web1").exits(0);

        // Two of three: in the group of before they are enough for a master.
        others.iter().for_each(|other| group.daemon("start", *other));
        for other in &others {
            let changed = group.cluster.gnt_at(*other, "instance modify -m 112M web1");
            assert!(!changed.status.success(), "{changed}");
        }
        others.iter().for_each(|other| comes_back(&group.cluster, left, *other));
        assert_eq!(group.master(&all), left);
        group.gnt("instance list --no-headers -o memory").exits(0).says(&["96M"]);
        // The new group is like any other.
        group.daemon("kill", left);
        group.master(&others);
        group.gnt("instance modify -m 128M web1").exits(0);
    }
}

mod long {
    use super::*;

    #[test]
    fn a_candidate_that_is_killed_while_it_continues_alone_does_so_afterwards() {
        let group = Group::up();
        let all: Vec<u32> = (1..=NODES).collect();
        group.gnt("instance add -t diskless -n node3 -m 64M -o none --no-start web1").exits(0);
        for (round, delay) in KILL_AFTER_MS.into_iter().enumerate() {
            let master = group.master(&all);
            let [left, other] = group.others(&[master])[..] else { unreachable!("there are three") };
            let memory = format!("{}M", 96 + round);
            group.gnt(&format!("instance modify -m {memory} web1")).exits(0);
            group.daemon("kill", master);
            group.daemon("kill", other);
            let forced = "cluster master-failover --no-voting -f";
            let interrupted = group.begin_at(left, forced);
            // It first asks the others, as long as they may take to answer.
            thread::sleep(Duration::from_millis(delay));
            group.daemon("kill", left);
            group.daemon("start", left);
            // A command that found no daemon at all is given again.
            if !interrupted.finish().status.success() {
                group.cluster.gnt_at(left, forced).exits(0).says(&[&format!("node{left} is")]);
            }
            is_master_everywhere(&group.cluster, left);
            assert_eq!(
                group.cluster.gnt_at(left, "instance list --no-headers -o memory").stdout.trim(),
                memory
            );
            for node in [master, other] {
                group.cluster.devcluster(&["start", &daemon(node)]).exits(0);
                comes_back(&group.cluster, left, node);
            }
        }
    }
}
