//! The master's host is lost, and a backup is restored on another one: with the cluster's keys, and without them.

use std::fs;
use std::path::Path;

use super::remote::remote;
use crate::harness::cluster::{Cluster, Output, run};

fn restore(cluster: &Cluster, file: &Path, more: &[&str]) -> Output {
    let file = file.display().to_string();
    let arguments: Vec<&str> = ["--restore", file.as_str()].iter().chain(more).copied().collect();
    cluster.program("masterd", 2, &arguments).exits(0)
}

/// The lines of a text that are commands to be run.
fn commands(text: &str) -> Vec<Vec<&str>> {
    let lines = text.lines().filter_map(|line| line.strip_prefix("    "));
    lines.map(|line| line.split_whitespace().collect()).collect()
}

#[test]
fn a_backup_is_restored_on_another_host_with_the_keys_or_by_the_commands_that_it_prints() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "2"]);
    let (file, keys) = (cluster.dir().join("backup"), cluster.dir().join("keys").display().to_string());
    cluster.ok(&format!("cluster client-cert sign --role reader --out {} ci", cluster.dir().display()));
    cluster.ok(&format!("cluster backup {}", file.display()));
    cluster.ok(&format!("cluster export-keys {keys}")).says(&["gives full control of all nodes"]);
    let old_key = cluster.info().master_key;
    for daemon in ["master", "master2"] {
        cluster.devcluster(&["kill", daemon]).exits(0);
    }
    let add = |name: &str| {
        let line = format!("instance add -t file -s 1M -n node3 -m 64M -o none --no-start {name}");
        cluster.gnt_at(2, &line)
    };

    restore(&cluster, &file, &["--keys", &keys]).does_not_say("trust-master");
    cluster.devcluster(&["start", "master2"]).exits(0);
    add("web1").exits(0);
    cluster.nodes_have_seen(&[1, 2, 3], "web1");
    cluster.devcluster(&["kill", "master2"]).exits(0);

    // The keys are lost, too.
    fs::remove_dir_all(cluster.node_dir(2).join("state/master")).unwrap();
    let told = restore(&cluster, &file, &[]).says(&["the nodes do not know the cluster's current keys"]);
    let commands = commands(&told.stdout);
    let programs: Vec<&str> = commands.iter().map(|command| command[0]).collect();
    assert_eq!(programs, ["muster-noded", "gnt-cluster", "gnt-cluster"], "{told}");
    for node in [1, 3] {
        cluster.program("noded", node, &commands[0][1..]).exits(0).says(&["now trusts the master"]);
    }
    // The first restored master has added web1.
    cluster.devcluster(&["start", "master2"]).exits(1).says(&["--accept-loss"]);
    cluster.accept_loss(2);
    cluster.devcluster(&["start", "master2"]).exits(0);
    add("web2").exits(0);
    cluster.gnt_at(2, &format!("cluster {}", commands[1][1..].join(" "))).exits(0);
    let ca = cluster.gnt_at(2, &format!("cluster {}", commands[2][1..].join(" "))).exits(0).stdout;
    fs::write(cluster.dir().join("ca.pem"), ca).unwrap();
    run(remote(&cluster, 2, "ci", "node list")).exits(0);
    assert_ne!(
        serde_json::from_str::<serde_json::Value>(&cluster.gnt_at(2, "cluster info --json").stdout).unwrap()
            ["master_key"],
        old_key
    );
    cluster.gnt_at(2, "cluster verify").does_not_say("old master key");
}
