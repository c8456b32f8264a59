//! Real guests across a reboot of their host.

use std::{
    fs,
    io::{BufRead, BufReader, Write},
    os::unix::net::UnixStream,
};

use rustix::process::{Signal, kill_process};

use super::{exec, noded};
use crate::{
    certificates::{Clock, signed_on},
    harness::{
        cluster::{Cluster, run, start, wait_for},
        guests::{
            ask, booted, cluster, copies_are_identical, folder, has_status, in_sync, last_ack, last_words,
            machines, processes_on, records, said, writes_past,
        },
    },
};

/// Does to a node whose daemon is dead what a power-off does: its storage daemons die, and `run_dir` is emptied.
fn power_off(cluster: &Cluster, node: u32) {
    for pid in processes_on(cluster, node) {
        kill_process(pid, Signal::KILL).unwrap();
    }
    wait_for("the storage daemons are gone", || processes_on(cluster, node).is_empty());
    fs::remove_dir_all(cluster.node_dir(node).join("run")).unwrap();
}

/// Boots a node. `allow-guests` does not wait for the daemon.
fn boot(cluster: &Cluster, node: u32) {
    exec(cluster, node, "ExecStart");
    cluster.devcluster(&["start", &format!("node{node}")]).exits(0);
}

/// Waits until an instance runs again with its replica in sync, which has been consistent all the time and was not copied.
#[track_caller]
fn returns_without_a_copy(cluster: &Cluster, instance: &str) {
    wait_for("the instance runs", || {
        let info = cluster.instance(instance);
        assert_eq!(info.disks[0].mirrors[0].state, "consistent");
        info.status == "running"
    });
    in_sync(cluster, instance);
    let jobs = cluster.jobs();
    let repairs: Vec<_> = jobs.iter().filter(|job| job.op_id.starts_with("OP_INSTANCE_MIRRORS_")).collect();
    assert!(repairs.is_empty(), "{repairs:?}");
}

fn pause(cluster: &Cluster, node: u32, instance: &str) {
    let socket = crate::harness::guests::monitor(cluster, node, instance);
    let mut stream = UnixStream::connect(socket).unwrap();
    stream.write_all(br#"{"execute":"qmp_capabilities"}{"execute":"stop"}"#).unwrap();
    assert!(BufReader::new(stream).lines().any(|line| line.unwrap().contains("STOP")));
    has_status(cluster, instance, "paused");
}

#[test]
fn guests_shut_down_with_their_site_and_return_without_a_copy() {
    let cluster = cluster(3);
    cluster.ok("instance add -t mirror -n node2:node3 -s 16M -m 96M -o tiny db1");
    cluster.ok("instance add -t diskless -n node2 -m 96M -o tiny done1");
    booted(&cluster, 2, "db1", 1);
    booted(&cluster, 2, "done1", 1);
    ask(&cluster, "db1", "record on\n", "ACK 3");
    last_words(&cluster, "done1", "poweroff -f\n");
    has_status(&cluster, "done1", "USER_down");

    assert_eq!(exec(&cluster, 2, "ExecStop").stdout, "db1: shut down\n");
    assert_eq!(exec(&cluster, 3, "ExecStop").stdout, "no guests are running\n");
    assert!(said(&cluster, 2, "db1").contains("GUEST DOWN"));
    has_status(&cluster, "db1", "ERROR_down");
    cluster.gnt("instance start db1").exits(1).says(&["its host is shutting down"]);
    assert_eq!(machines(&cluster), 0);
    let written = last_ack(&cluster, 2, "db1");
    for node in [2, 3] {
        cluster.devcluster(&["kill", &format!("node{node}")]).exits(0);
        power_off(&cluster, node);
    }
    copies_are_identical(&cluster, "db1");
    assert!(records(&cluster, "db1") >= written);

    boot(&cluster, 3);
    wait_for("node3 is back", || cluster.ok("node list node3").stdout.contains("online"));
    boot(&cluster, 2);
    returns_without_a_copy(&cluster, "db1");
    writes_past(&cluster, 2, "db1", written + 3);
    has_status(&cluster, "done1", "USER_down");
    cluster.ok("instance shutdown db1");
    copies_are_identical(&cluster, "db1");
}

/// QEMU goes by the real time, so the daemons' clock is set back before the hosts go down.
#[test]
fn a_guest_returns_without_a_copy_after_its_hosts_certificates_have_expired() {
    let cluster = cluster(3);
    let clock = Clock::of(&cluster, &["node1", "node2", "node3", "master"]);
    cluster.ok("instance add -t mirror -n node2:node3 -s 16M -m 96M -o tiny db1");
    booted(&cluster, 2, "db1", 1);
    clock.set_days(-400);
    for node in [1, 2, 3] {
        signed_on(&cluster, node, -400);
    }
    for node in [2, 3] {
        exec(&cluster, node, "ExecStop");
        cluster.devcluster(&["kill", &format!("node{node}")]).exits(0);
        power_off(&cluster, node);
    }

    // A restart that did not wait would overtake this renewal.
    cluster.ok("cluster modify --hooks-version 2");
    cluster.script(
        1,
        "global-pre.d",
        "10-slow",
        r#"[ "$GANETI_OP_CODE" != OP_CERTIFICATES_RENEW ] || sleep 3"#,
    );
    clock.set_days(0);
    for node in [3, 2] {
        exec(&cluster, node, "ExecStart");
        clock.start(&cluster, &format!("node{node}"));
    }
    returns_without_a_copy(&cluster, "db1");
}

mod labs {
    use super::*;

    #[test]
    fn a_guest_that_is_paused_for_a_migration_still_shuts_down() {
        let cluster = cluster(2);
        cluster.ok("cluster modify -H migration_bandwidth=6");
        cluster.ok("instance add -t diskless -n node2 -m 96M -o tiny web1");
        booted(&cluster, 2, "web1", 1);
        cluster.submit("instance migrate -f -n node1 web1");
        let sending = || fs::read(folder(&cluster, 2, "web1").join("sending.json")).unwrap_or_default();
        wait_for("the transfer has begun", || !sending().is_empty());
        // Holds back the step that would hand the guest over.
        cluster.faults(2, "[migration]\ndelay_ms = 3600000\n");
        let is_sent = || serde_json::from_slice::<serde_json::Value>(&sending()).unwrap()["ended"].is_array();
        wait_for("the transfer is complete", is_sent);

        assert_eq!(exec(&cluster, 2, "ExecStop").stdout, "web1: shut down\n");
        assert!(said(&cluster, 2, "web1").contains("GUEST DOWN"));
        has_status(&cluster, "web1", "ERROR_down");
    }
}

mod long {
    use super::*;

    #[test]
    fn paused_rebooting_and_arriving_guests_do_not_delay_the_host() {
        let cluster = cluster(2);
        // Without an OS, they never follow the power button.
        cluster.ok("instance add -t mirror -n node2:node1 -s 16M -m 32M -o none paused1");
        cluster.ok("instance add -t diskless -n node1 -m 32M -o none other1");
        cluster.ok("instance add -t diskless -n node2 -m 96M -o tiny web1");
        pause(&cluster, 2, "paused1");
        booted(&cluster, 2, "web1", 1);
        ask(&cluster, "web1", "killall -STOP dd; echo stopped $?\n", "stopped 0");
        let reboot = cluster.begin("instance reboot --shutdown-timeout 1h web1");
        let marker = folder(&cluster, 2, "web1").join("rebooting");
        wait_for("the reboot has begun", || marker.exists());

        let command = start(noded(&cluster, 2, "stop-guests --timeout 1s --per-guest 1h"), "");
        reboot.finish().exits(1).says(&["interrupted, because this node's host is shutting down"]);
        last_words(&cluster, "web1", "killall -CONT dd\n");
        command.finish().exits(0).says(&["paused1: forced off, because it was paused", "web1: shut down"]);
        has_status(&cluster, "web1", "ERROR_down");
        cluster.gnt("instance migrate -f -n node2 other1").exits(1).says(&["its host is shutting down"]);
        has_status(&cluster, "other1", "running");

        exec(&cluster, 2, "ExecStart");
        returns_without_a_copy(&cluster, "paused1");
        has_status(&cluster, "web1", "running");
    }

    #[test]
    fn without_a_daemon_a_guest_that_ignores_the_button_is_forced_off_in_sync() {
        let cluster = cluster(2);
        cluster.ok("instance add -t mirror -n node2:node1 -s 16M -m 96M -o tiny db1");
        booted(&cluster, 2, "db1", 1);
        // `dd` is the guest's listener for the power button.
        ask(&cluster, "db1", "killall -STOP dd; record on\n", "ACK 3");

        cluster.devcluster(&["kill", "node2"]).exits(0);
        let stopped = run(noded(&cluster, 2, "stop-guests --timeout 3s")).exits(0);
        assert_eq!(stopped.stdout, "db1: forced off, because it did not shut down in time\n");
        assert!(!said(&cluster, 2, "db1").contains("GUEST DOWN"));
        assert_eq!(machines(&cluster), 0);
        power_off(&cluster, 2);
        copies_are_identical(&cluster, "db1");
        boot(&cluster, 2);
        returns_without_a_copy(&cluster, "db1");

        booted(&cluster, 2, "db1", 1);
        cluster.devcluster(&["kill", "node2"]).exits(0);
        assert_eq!(exec(&cluster, 2, "ExecStop").stdout, "db1: shut down\n");
        assert!(said(&cluster, 2, "db1").contains("GUEST DOWN"));
        cluster.devcluster(&["start", "node2"]).exits(0);
        has_status(&cluster, "db1", "ERROR_down");
    }
}
