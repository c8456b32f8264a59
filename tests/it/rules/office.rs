//! R3: a node that has seen a newer master refuses the older one, which gives way when most nodes do.

use crate::harness::cluster::{Cluster, run, start, wait_for};

/// Somebody takes the master's host for lost, and makes a new cluster of a backup on another one. It was merely cut off.
#[test]
fn r3_a_master_that_most_nodes_refuse_changes_nothing_and_gives_way() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "2"]);
    cluster.ok("instance add -t diskless -n node3 -m 64M -o none --no-start web1");
    let (backup, keys) = (cluster.dir().join("backup"), cluster.dir().join("keys"));
    cluster.ok(&format!("cluster backup {}", backup.display()));
    cluster.ok(&format!("cluster export-keys {}", keys.display()));
    cluster.ok("instance modify -m 96M web1");

    cluster.devcluster(&["kill", "master2"]).exits(0);
    let (backup, keys) = (backup.display().to_string(), keys.display().to_string());
    cluster.program("masterd", 2, &["--restore", &backup, "--keys", &keys]).exits(0);
    // The backup is behind what the nodes have seen: it must be told to go on with that.
    cluster.devcluster(&["start", "master2"]).exits(1).says(&["--accept-loss"]);
    cluster.accept_loss(2);
    cluster.devcluster(&["start", "master2"]).exits(0);
    let second = |line: &str| cluster.gnt_at(2, line);
    assert_eq!(second("instance list --no-headers -o memory").exits(0).stdout.trim(), "64M");

    // The first master hears of it at its next call, and changes nothing.
    let gives_way = || {
        let refused = cluster.gnt("instance modify -m 128M web1");
        assert_ne!(refused.status.code(), Some(0), "{refused}");
        refused.stderr.contains("not a master candidate")
    };
    wait_for("the first master gives way", gives_way);
    second("instance modify -m 80M web1").exits(0);
    assert_eq!(second("instance list --no-headers -o memory").exits(0).stdout.trim(), "80M");
}

#[test]
fn commands_find_the_master_wherever_it_is() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "3"]);
    // As `DIR/env` has them.
    let sockets = [1, 2, 3].map(|node| cluster.node_dir(node).join("run/master.sock").display().to_string());
    let gnt = |line: &str| {
        let mut command = cluster.gnt_command(&line.split_whitespace().collect::<Vec<_>>());
        command.env("MUSTER_SOCKET", sockets.join(","));
        command
    };
    let add =
        |name: &str| gnt(&format!("instance add -t diskless -n node3 -m 64M -o none --no-start {name}"));
    assert_eq!(run(gnt("cluster getmaster")).exits(0).stdout.trim(), "node1");
    // Some are sent while the office changes hands.
    let mut going = Vec::new();
    for number in 1..=4 {
        going.push(start(add(&format!("before{number}")), ""));
    }
    let failover = || cluster.gnt_at(2, "cluster master-failover -f").status.success();
    wait_for("the office has changed hands", failover);
    for number in 1..=4 {
        going.push(start(add(&format!("after{number}")), ""));
    }
    for add in going {
        add.finish().exits(0);
    }
    assert_eq!(run(gnt("cluster getmaster")).exits(0).stdout.trim(), "node2");
    cluster.devcluster(&["kill", "master"]).exits(0);
    assert_eq!(run(gnt("instance list --no-headers")).exits(0).stdout.lines().count(), 8);
    cluster.gnt_at(3, "cluster master-failover -f").exits(0);
    assert_eq!(run(gnt("cluster getmaster")).exits(0).stdout.trim(), "node3");
    for daemon in ["master2", "master3"] {
        cluster.devcluster(&["kill", daemon]).exits(0);
    }
    run(gnt("instance list")).exits(3).says(&["there is no master at present", &sockets[0], &sockets[1]]);
}
