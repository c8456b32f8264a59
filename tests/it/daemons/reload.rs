//! Reloading the configuration of the master and node daemons.

use std::{fs, path::Path, process::Command};

use rustix::process::{Pid, Signal, kill_process};

use crate::harness::cluster::{Cluster, Output, devcluster_program, run, wait_for};

/// Runs `PROGRAM --reload PID`.
pub(crate) fn request(program: &str, pid: &str) -> Output {
    let mut command = Command::new(devcluster_program().with_file_name(program));
    command.args(["--reload", pid]);
    run(command)
}

fn pid(cluster: &Cluster, daemon: &str) -> String {
    let dir = if daemon == "masterd" { "master" } else { "node1" };
    fs::read_to_string(cluster.dir().join(format!("{dir}/{daemon}.pid"))).unwrap().trim().to_owned()
}

/// Sets keys in the file of a daemon of node1, and reloads it.
fn reload(cluster: &Cluster, daemon: &str, keys: &str) -> Output {
    let path = cluster.node_dir(1).join(format!("{daemon}.toml"));
    let mut table: toml::Table = fs::read_to_string(&path).unwrap().parse().unwrap();
    table.extend(keys.parse::<toml::Table>().unwrap());
    fs::write(&path, table.to_string()).unwrap();
    request(&format!("muster-{daemon}"), &pid(cluster, daemon))
}

fn has_logged(log: &Path, text: &str) -> bool {
    fs::read_to_string(log).is_ok_and(|log| log.contains(text))
}

#[test]
fn a_node_applies_what_it_can_and_names_the_rest() {
    let cluster = Cluster::up(1);
    cluster.os(1, "late", "exit 0");
    let (other, log) = (cluster.dir().join("other-os"), cluster.dir().join("other.log"));
    fs::rename(cluster.node_dir(1).join("os"), &other).unwrap();
    cluster.ok("os list").does_not_say("late");
    let keys = format!("os_search_path = [{other:?}]\nlog = {log:?}");
    reload(&cluster, "noded", &keys).exits(0).says(&["applied: log, os_search_path"]);
    cluster.ok("os list").says(&["late"]);

    // An invalid file changes nothing, not even its valid keys.
    let invalid = reload(&cluster, "noded", "os_search_path = []\nlog = '/nonexistent/log'");
    invalid.exits(1).says(&["nothing was changed", "/nonexistent/log"]);
    reload(&cluster, "noded", "log = 'relative'").exits(1).says(&["noded.toml, line ", "an absolute path"]);
    cluster.ok("os list").says(&["late"]);

    let restart = "a restart is needed to apply: export_dir";
    let rest = reload(&cluster, "noded", &format!("{keys}\nexport_dir = '/other'\nhooks_source = '/hooks'"));
    rest.exits(1).says(&[restart, "hooks_source has no effect: it belongs in masterd.toml"]);
    reload(&cluster, "noded", "").exits(1).says(&[restart]);

    reload(&cluster, "noded", "name = 'other'").exits(1).says(&["name has no effect"]);

    // As logrotate does it.
    fs::remove_file(&log).unwrap();
    kill_process(Pid::from_raw(pid(&cluster, "noded").parse().unwrap()).unwrap(), Signal::HUP).unwrap();
    wait_for("the new log", || has_logged(&log, restart));
}

#[test]
fn a_smaller_limit_on_hook_output_applies_without_a_restart() {
    let cluster = Cluster::up(1);
    cluster.script(1, "global-post.d", "noisy", "head -c 900000 /dev/zero");
    let kept_kib = || {
        let du = Command::new("du").arg("-sk").arg(cluster.node_dir(1).join("state/node/runs")).output();
        String::from_utf8(du.unwrap().stdout).unwrap().split('\t').next().unwrap().parse::<u64>().unwrap()
    };
    for tag in ["a", "b", "c"] {
        cluster.ok(&format!("cluster add-tags {tag}"));
    }
    wait_for("the output of all three", || kept_kib() > 2500);
    reload(&cluster, "noded", "hook_output_mib = 1").exits(0).says(&["applied: hook_output_mib"]);
    cluster.ok("cluster add-tags d");
    wait_for("old output to be deleted", || kept_kib() < 2000);
}

#[test]
fn the_master_follows_a_new_hooks_source() {
    let cluster = Cluster::up(1);
    cluster.script(1, "instance-add-pre.d", "deny", "echo from the new source; exit 1");
    let source = cluster.dir().join("new-source");
    fs::create_dir(&source).unwrap();
    fs::rename(cluster.node_dir(1).join("hooks/instance-add-pre.d"), source.join("instance-add-pre.d"))
        .unwrap();
    reload(&cluster, "masterd", &format!("hooks_source = {source:?}"))
        .exits(0)
        .says(&["applied: hooks_source"]);
    cluster.ok("hooks sync");
    let add = || cluster.gnt("instance add --dry-run -t diskless -n node1 -o none web1");
    add().exits(1).says(&["from the new source"]);

    reload(&cluster, "masterd", "hooks_on_change = true").exits(0);
    fs::write(source.join("instance-add-pre.d/deny"), "#!/bin/sh\necho edited; exit 1\n").unwrap();
    wait_for("the automatic sync", || add().stderr.contains("edited"));
    reload(&cluster, "masterd", "listen = '127.0.0.1:1'")
        .exits(1)
        .says(&["a restart is needed to apply: listen"]);
}

#[test]
fn a_process_that_is_no_daemon_is_named() {
    let own = std::process::id().to_string();
    request("muster-masterd", &own).exits(1).says(&["cannot reach a Muster daemon", &own]);
}
