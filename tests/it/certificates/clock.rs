//! A master that starts while its host's clock is wrong, as a hardware clock in local time is, and a clock for other tests.

use std::fs;
use std::path::{Path, PathBuf};

use super::remote::remote;
use crate::harness::{
    cluster::{Cluster, run, wait_for},
    tools::faketime,
};

/// Has a daemon that is started go by a clock which a file sets.
fn start(cluster: &Cluster, daemon: &str, offset: &Path) {
    let mut start = cluster.devcluster_command(&["start", daemon]);
    start.env("LD_PRELOAD", faketime()).env("FAKETIME_TIMESTAMP_FILE", offset);
    start.env("FAKETIME_NO_CACHE", "1").env("FAKETIME_DONT_FAKE_MONOTONIC", "1");
    run(start).exits(0);
}

/// A wall clock that some daemons share, and that the test sets.
pub(crate) struct Clock(PathBuf);

impl Clock {
    /// Restarts these daemons with a new clock, which shows the real time.
    pub(crate) fn of(cluster: &Cluster, daemons: &[&str]) -> Self {
        let clock = Clock(cluster.dir().join(format!("clock-of-{}", daemons[0])));
        clock.set_days(0);
        for daemon in daemons {
            cluster.devcluster(&["kill", daemon]).exits(0);
            clock.start(cluster, daemon);
        }
        wait_for("all nodes to report", || {
            cluster.nodes().iter().all(|node| node.not_reached.is_none() && node.state.is_some())
        });
        clock
    }

    pub(crate) fn start(&self, cluster: &Cluster, daemon: &str) {
        start(cluster, daemon, &self.0);
    }

    /// Sets the distance from the real time. The daemons never see a half-written file.
    pub(crate) fn set_days(&self, days: i32) {
        let next = self.0.with_extension("next");
        fs::write(&next, format!("{days:+}d")).unwrap();
        fs::rename(next, &self.0).unwrap();
    }
}

/// A certificate that such a master issues to itself is not yet valid by the nodes' clocks. `verify` must
/// also compare clocks after the handshake, because one can go wrong later.
#[test]
fn a_master_that_started_with_a_wrong_clock_loses_nobody() {
    let cluster = Cluster::up(3);
    let dir = cluster.dir().display().to_string();
    cluster.ok(&format!("cluster client-cert sign --role reader --out {dir} ci"));
    cluster.script(2, "instance-add-pre.d", "10-deny", "echo 'no room'; exit 1");
    cluster.devcluster(&["kill", "master"]).exits(0);
    let offset = cluster.dir().join("clock");
    fs::write(&offset, "+3d").unwrap();
    start(&cluster, "master", &offset);
    assert!(run(remote(&cluster, 1, "ci", "node list")).stderr.contains("not yet valid"));

    fs::write(&offset, "+0").unwrap();
    wait_for("all nodes are there", || cluster.nodes().iter().all(|node| node.not_reached.is_none()));
    let add = "instance add -t diskless -n node2 -o none --no-start web1";
    cluster.gnt(add).exits(1).says(&["no room"]);
    wait_for("clients are back, too", || run(remote(&cluster, 1, "ci", "node list")).status.success());
    a_nodes_clock_that_goes_wrong_while_it_is_connected_is_seen(&cluster);

    // Nine years later.
    fs::write(&offset, "+3300d").unwrap();
    cluster.gnt("cluster verify").says(&["is valid for only 34", "gnt-cluster renew-certs --new-ca"]);
}

fn a_nodes_clock_that_goes_wrong_while_it_is_connected_is_seen(cluster: &Cluster) {
    let offset = cluster.dir().join("clock-of-node3");
    fs::write(&offset, "+0").unwrap();
    cluster.devcluster(&["kill", "node3"]).exits(0);
    start(cluster, "node3", &offset);
    wait_for("it is back", || cluster.nodes().iter().all(|node| node.not_reached.is_none()));
    cluster.gnt("cluster verify").does_not_say("ENODETIME");
    fs::write(&offset, "+90m").unwrap();
    cluster
        .gnt("cluster verify")
        .exits(1)
        .says(&["node3: ENODETIME: its clock is 1 h ", " ahead of the master's"]);
}
