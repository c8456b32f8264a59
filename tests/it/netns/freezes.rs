//! The master's host freezes in the middle of something, and wakes up when another one is the master: it starts no guest, runs no
//! script, and is a standby.

use std::fs;
use std::time::{Instant, SystemTime};

use rustix::process::Signal;

use super::{
    hosts::{Hosts, daemon, others, took},
    witness::{Hold, guests, ran_once, runs, wait_for_run},
};
use crate::harness::{cluster::wait_for, tools::not_run};

/// Host 4 is no candidate.
const HOSTS: u32 = 4;

/// When a candidate last wrote its log.
fn log_written(hosts: &Hosts, host: u32) -> SystemTime {
    let log = hosts.cluster.node_dir(host).join("state/master/log.db-wal");
    fs::metadata(log).unwrap().modified().unwrap()
}

/// Its log has what was asked for, and nobody else's: whoever asked gets no answer from it, and may ask the next master.
fn in_a_commit(hosts: &Hosts) {
    let old = hosts.master(&others(&[]));
    let rest = others(&[old]);
    // The master commits one batch at a time, so an event that is in flight at the cut would keep the job out of the log.
    wait_for("the event of the last instance", || {
        hosts.gnt(&[old], "cluster events --kind guest").stdout.contains("web4")
    });
    let before = log_written(hosts, old);
    hosts.network.cut(&[old], &rest);
    let start = hosts.begin(&[old], "instance start --reason commit web4");
    wait_for("the entry is in the master's log", || log_written(hosts, old) != before);
    hosts.signal(old, Signal::STOP);
    let since = Instant::now();
    let new = hosts.master(&rest);
    took("another one is the master", since);
    hosts.gnt(&rest, "instance modify -m 96M web4").exits(0);
    hosts.network.heal(&[old], &rest);
    let since = Instant::now();
    hosts.signal(old, Signal::CONT);
    assert_eq!(hosts.master(&others(&[])), new);
    took("all agree", since);
    let is_started = start.finish().status.success();
    let runs = runs(&hosts.cluster, "commit");
    assert!(runs.iter().all(|run| run.master == format!("node{new}")), "{runs:#?}");
    assert_eq!(guests(&hosts.cluster, 4).len(), usize::from(is_started));
    if is_started {
        ran_once(&hosts.cluster, "commit");
        hosts.gnt(&rest, "instance shutdown web4").exits(0);
    }
}

/// A script runs on host 4, whose answer the frozen master has in its connection. Another one goes on with the job, and when the old
/// one wakes up, somebody has undone what the job did.
fn in_a_call(hosts: &Hosts, reason: &str, signal: impl Fn(&Hosts, u32, Signal)) {
    let old = hosts.master(&others(&[]));
    let rest = others(&[old]);
    let hold = Hold::before(&hosts.cluster, reason);
    let start = hosts.begin(&others(&[]), &format!("instance start --reason {reason} web4"));
    wait_for_run(&hosts.cluster, reason);
    signal(hosts, old, Signal::STOP);
    drop(hold);
    let since = Instant::now();
    let new = hosts.master(&rest);
    took("another one is the master", since);
    start.finish().exits(0);
    took("the job is done", since);
    assert_eq!(guests(&hosts.cluster, 4), ["web4"]);
    hosts.gnt(&rest, "instance shutdown web4").exits(0);
    let since = Instant::now();
    signal(hosts, old, Signal::CONT);
    assert_eq!(hosts.master(&others(&[])), new);
    took("all agree", since);
    hosts.gnt(&[old], "instance modify -m 80M web4").exits(0);
    assert_eq!(guests(&hosts.cluster, 4), Vec::<String>::new());
    ran_once(&hosts.cluster, reason);
}

/// The script runs on the master's own host, which freezes as a whole; its guest is not started behind anybody's back.
fn with_a_script_on_its_host(hosts: &Hosts) {
    let old = hosts.master(&others(&[]));
    let rest = others(&[old]);
    let hold = Hold::before(&hosts.cluster, "own");
    let start = hosts.begin(&others(&[]), &format!("instance start --reason own web{old}"));
    wait_for_run(&hosts.cluster, "own");
    hosts.signal(old, Signal::STOP);
    let new = hosts.master(&rest);
    drop(hold);
    let is_started = start.finish().status.success();
    hosts.signal(old, Signal::CONT);
    assert_eq!(hosts.master(&others(&[])), new);
    hosts.settle();
    hosts.gnt(&[old], &format!("instance modify -m 80M web{old}")).exits(0);
    assert_eq!(guests(&hosts.cluster, old).len(), usize::from(is_started));
    ran_once(&hosts.cluster, "own");
}

mod long {
    use super::*;

    #[test]
    fn a_master_that_was_frozen_has_no_effect() {
        let Some(hosts) = Hosts::up(HOSTS) else {
            return not_run("hosts that freeze: this needs root, `ip`, network namespaces and bridges");
        };
        in_a_commit(&hosts);
        in_a_call(&hosts, "daemon", |hosts, old, signal| {
            let verb = if signal == Signal::STOP { "pause" } else { "resume" };
            hosts.cluster.devcluster(&[verb, &daemon(old)]).exits(0);
        });
        in_a_call(&hosts, "host", Hosts::signal);
        with_a_script_on_its_host(&hosts);
        hosts.settle();
    }
}
