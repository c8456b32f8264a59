//! Two of three candidates are down: nothing new is answered, and whoever asks is told why.

use std::time::Instant;

use muster_proto::v1::JobStatus;

use super::group::{Group, NODES, daemon};
use crate::harness::{
    ask,
    cluster::{Output, Running, run, wait_for},
};

/// The end of a command that began while there was no majority, with the time that it took.
fn told(what: &str, begun: Instant, running: Running) -> Output {
    let output = running.finish();
    eprintln!("{what}: {:?}, exit {:?}: {}", begun.elapsed(), output.status.code(), output.stderr.trim());
    output
}

#[test]
fn a_candidate_that_is_left_alone_says_so() {
    let group = Group::up();
    let all: Vec<u32> = (1..=NODES).collect();
    group.gnt("instance add -t diskless -n node1 -m 64M -o none --no-start web1").exits(0);
    let master = group.master(&all);
    let [left, other] = group.others(&[master])[..] else { unreachable!("there are three") };
    group.daemon("kill", master);
    group.daemon("kill", other);
    let begun = Instant::now();
    let list = told(&format!("a list on {}", daemon(left)), begun, group.begin_at(left, "instance list"));
    list.exits(3).says(&["gnt-cluster master-failover shows why"]);
    let why = group.begin_at(left, "cluster master-failover -f").finish().exits(1);
    why.says(&["a majority of the master candidates is required"]);
    let modify = group.begin("instance modify -m 96M web1");
    group.daemon("start", other);
    group.master(&[left, other]);
    modify.finish().exits(0);
    group.gnt("instance list -o name,memory").exits(0).says(&["web1", "96M"]);
}

mod labs {
    use super::*;

    #[test]
    fn m7_without_a_majority_nothing_is_done_and_nothing_is_lost() {
        let group = Group::up();
        let all: Vec<u32> = (1..=NODES).collect();
        group.gnt("instance add -t diskless -n node1 -m 64M -o none --no-start web1").exits(0);
        run(group.cluster.gnt_command(&["cluster", "modify", "--allow-command", "/usr/bin/touch *"]))
            .exits(0);
        let master = group.master(&all);
        let others = group.others(&[master]);
        for other in &others {
            group.daemon("kill", *other);
        }
        let ran = group.cluster.dir().join("ran");
        let touch = format!("cluster command /usr/bin/touch {}", ran.display());
        let begun = Instant::now();
        // These come before the master can know.
        let waits = group.begin("instance modify -m 96M --reason waits web1");
        let command = group.begin(&touch);
        let missing: Vec<String> = others.iter().map(|node| format!("node{node}")).collect();
        let is_named = |output: &Output| missing.iter().all(|node| output.to_string().contains(node));
        let is_known =
            || group.gnt("cluster verify").to_string().contains("cannot make changes without a quorum");
        wait_for("the master knows that it has no majority", is_known);
        // What is known can be read.
        group.gnt("instance list -o name,memory").exits(0).says(&["web1", "64M"]);
        for line in ["instance modify -m 112M --reason refused web1", &touch] {
            let refused = told(line, begun, group.begin(line));
            assert!(!refused.status.success() && is_named(&refused), "{refused}");
            refused.does_not_say("may still be carried out");
        }
        let waits = told("what came before", begun, waits);
        assert!(!waits.status.success() && is_named(&waits), "{waits}");
        let command = told("a command that came before", begun, command);
        assert!(!command.status.success(), "{command}");
        assert!(!ran.exists(), "a master without a majority ran a command");

        // One of them is enough.
        group.daemon("start", others[0]);
        let next = group.master(&[master, others[0]]);
        // The candidate can know the master before the master has its reply.
        wait_for("the master knows that it has a majority", || !is_known());
        group.gnt("instance modify -m 128M web1").exits(0);
        let socket = &group.sockets()[usize::try_from(next).unwrap() - 1];
        let of = |reason: &str| {
            ask::jobs(socket).into_iter().filter(|job| job.reason == reason).collect::<Vec<_>>()
        };
        assert_eq!(of("refused"), []);
        // It was done after all, or never was a job.
        let waited = of("waits");
        assert!(
            waited.len() <= 1 && waited.iter().all(|job| job.status() == JobStatus::Success),
            "{waited:#?}"
        );
        assert_eq!(group.gnt("instance list --no-headers -o memory").stdout.trim(), "128M");
    }
}
