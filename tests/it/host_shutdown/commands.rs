//! `stop-guests` and `allow-guests` with fake guests: refusals, parallelism, and daemons that die.

use std::{fs, path::PathBuf, process::Command, time::Duration};

use super::{exec, noded, unit_setting};
use crate::harness::{
    cluster::{Cluster, devcluster_program, run, start, wait_for},
    guests::has_status,
};

const REFUSAL: [&str; 2] = ["its host is shutting down", "muster-noded allow-guests"];
const HOUR_MS: u64 = 3_600_000;

fn cluster(instances: &[&str]) -> Cluster {
    let cluster = Cluster::up(2);
    for name in instances {
        cluster.ok(&format!("instance add -t diskless -n node2 -m 16M -o none {name}"));
    }
    cluster
}

fn guest_file(cluster: &Cluster, instance: &str) -> PathBuf {
    cluster.node_dir(2).join(format!("state/node/guests/{}.json", cluster.instance(instance).uuid))
}

fn set_shutdown_ms(cluster: &Cluster, instance: &str, ms: u64) {
    let path = guest_file(cluster, instance);
    let mut guest: serde_json::Value = serde_json::from_slice(&fs::read(&path).unwrap()).unwrap();
    guest["shutdown_ms"] = ms.into();
    let new = cluster.dir().join("guest.json");
    fs::write(&new, guest.to_string()).unwrap();
    fs::rename(new, path).unwrap();
}

fn is_stopping(cluster: &Cluster) -> bool {
    cluster.node_dir(2).join("run/stopping").exists()
}

#[test]
fn a_stopping_node_refuses_starts_until_guests_are_allowed() {
    let cluster = cluster(&["web1", "web2"]);
    cluster.ok("instance shutdown web2");
    assert_eq!(exec(&cluster, 2, "ExecStop").stdout, "web1: shut down\n");
    has_status(&cluster, "web1", "ERROR_down");
    cluster.gnt("instance start web2").exits(1).says(&REFUSAL);
    assert_eq!(exec(&cluster, 2, "ExecStop").stdout, "no guests are running\n");

    cluster.devcluster(&["kill", "node2"]).exits(0);
    cluster.devcluster(&["start", "node2"]).exits(0);
    wait_for("verify reports the shutdown", || {
        cluster.gnt("cluster verify").stdout.contains("shutting down")
    });
    cluster.gnt("instance start web2").exits(1).says(&REFUSAL);
    has_status(&cluster, "web1", "ERROR_down");

    exec(&cluster, 2, "ExecStart").does_not_say("cannot");
    has_status(&cluster, "web1", "running");
    has_status(&cluster, "web2", "ADMIN_down");
    cluster.ok("instance start web2");
}

#[test]
fn guests_share_one_timeout() {
    // One after the other, they would take longer than a test's command may.
    let names: Vec<String> = (1..=16).map(|number| format!("web{number}")).collect();
    let cluster = cluster(&names.iter().map(String::as_str).collect::<Vec<_>>());
    for (index, name) in names.iter().enumerate() {
        set_shutdown_ms(&cluster, name, if index < 8 { HOUR_MS } else { 2000 });
    }
    let stopped = run(noded(&cluster, 2, "stop-guests --timeout 15s")).exits(0);
    let count = |outcome: &str| stopped.stdout.lines().filter(|line| line.ends_with(outcome)).count();
    assert_eq!([count(": shut down"), count("did not shut down in time")], [8, 8], "{stopped}");
}

#[test]
fn running_jobs_are_interrupted_and_the_command_outlives_the_daemon() {
    let cluster = cluster(&["stopping", "slow"]);
    set_shutdown_ms(&cluster, "stopping", HOUR_MS);
    set_shutdown_ms(&cluster, "slow", HOUR_MS);
    let shutdown = cluster.submit("instance shutdown --timeout 1h stopping");
    wait_for("the job has reached the node", || cluster.job(shutdown).phase == "steps");
    let command = start(noded(&cluster, 2, "stop-guests --timeout 5s"), "");
    command.finish().exits(0).says(&["stopping: forced off", "slow: forced off"]);

    exec(&cluster, 2, "ExecStart");
    has_status(&cluster, "slow", "running");
    set_shutdown_ms(&cluster, "slow", 8000);
    let command = start(noded(&cluster, 2, "stop-guests"), "");
    wait_for("the shutdown has begun", || is_stopping(&cluster));
    cluster.devcluster(&["kill", "node2"]).exits(0);
    command.finish().exits(0);
    assert!(fs::read_to_string(guest_file(&cluster, "slow")).unwrap().contains("host_shutdown"));
    exec(&cluster, 2, "ExecStart");
    assert!(!is_stopping(&cluster));
}

#[test]
fn a_guest_that_cannot_be_stopped_fails_the_command() {
    let cluster = cluster(&["web1", "web2"]);
    // The fake hypervisor replaces a guest's file through this name.
    fs::create_dir(guest_file(&cluster, "web1").with_extension("json.new")).unwrap();
    let failed = run(noded(&cluster, 2, "stop-guests")).exits(1);
    failed.says(&["web1: could not be stopped: ", "web2: shut down", "muster-noded: could not stop web1\n"]);
}

#[test]
fn bad_timeouts_and_the_hook_daemon_are_refused() {
    let refused = |program: &str, arguments: &[&str]| {
        let mut command = Command::new(devcluster_program().with_file_name(program));
        command.args(arguments).args(["--config", "/nonexistent/noded.toml"]);
        run(command).exits(2)
    };
    refused("muster-noded", &["stop-guests", "--timeout", "120"]).says(&["'120'", "with a unit"]);
    refused("muster-noded", &["stop-guests", "--timeout", "25h"]).says(&["'25h'", "at most 24h"]);
    for subcommand in ["stop-guests", "allow-guests"] {
        refused("muster-hooksrv", &[subcommand]).says(&["unrecognized subcommand"]);
    }
}

#[test]
fn systemd_waits_longer_than_the_command() {
    let stop = unit_setting("ExecStop");
    let ms = |option| {
        muster_core::duration::parse_ms(stop.split(' ').skip_while(|it| *it != option).nth(1).unwrap())
            .unwrap()
    };
    let longest = Duration::from_millis(ms("--timeout") + 500 * ms("--per-guest")) + Duration::from_secs(60);
    assert!(Duration::from_secs(unit_setting("TimeoutStopSec").parse().unwrap()) > longest);
}
