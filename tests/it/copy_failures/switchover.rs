//! The end of a migration: its pause, and failures when an undo would stop the only QEMU that has the guest.

use std::{fs, os::unix::fs::MetadataExt, thread, time::Duration};

use rustix::process::{Signal, kill_process};
use serde_json::json;

use super::{
    guest::Guest,
    site::{MIRRORED, Site, Variant},
};
use crate::{
    backups::settle,
    harness::{
        cluster::wait_for,
        guests::{has_status, machines, pid, processes_on},
        node_programs::{has_qemu_7, restart_node},
        tools::not_run,
    },
};

/// Starts a migration of web1, and returns its job once the guest is paused and only the master's word is missing.
/// The job stays there until [`release_switchover`].
fn reach_switchover(site: &Site, guest: &mut Guest) -> u64 {
    site.cluster.faults(3, "[mirror]\nhold_ms = 60000\n");
    let job = site.cluster.submit("instance migrate -f web1");
    wait_until_sent(guest);
    wait_for("the master has recorded the transfer", || {
        site.cluster.ok(&format!("job info {job}")).stdout.contains("stop serving replicas")
    });
    job
}

fn wait_until_sent(guest: &mut Guest) {
    wait_for("the mirror has ended", || {
        guest.monitor.execute("query-migrate", json!({}))["status"] == "pre-switchover"
            && guest.other_drivers().is_empty()
    });
}

fn release_switchover(site: &Site) {
    site.cluster.faults(3, "");
}

/// Kills the master at the switchover, and then runs `meanwhile`.
fn resumes_without_a_master(meanwhile: impl FnOnce(&Site)) {
    let site = Site::new(Variant::Plain);
    let (cluster, mut guest) = (&site.cluster, site.add_guest(MIRRORED));
    guest.write_extents();
    let job = reach_switchover(&site, &mut guest);
    cluster.devcluster(&["kill", "master"]).exits(0);
    release_switchover(&site);
    meanwhile(&site);
    assert_undone(&site, guest, job, "the master did not continue the migration within 15 s");
}

/// Checks that the guest resumes on its source while the master is dead, and that the restarted master fails the job.
fn assert_undone(site: &Site, mut guest: Guest, job: u64, error: &str) {
    let cluster = &site.cluster;
    wait_for("the guest runs", || guest.monitor.execute("query-status", json!({}))["running"] == true);
    guest.write_some();

    cluster.devcluster(&["start", "master"]).exits(0);
    assert!(!settle(cluster, job));
    cluster.gnt(&format!("job info {job}")).says(&[error]);
    assert_eq!((cluster.instance("web1").primary.as_str(), machines(cluster)), ("node2", 1));
    assert_eq!(processes_on(cluster, 2), [pid(cluster, 2, "web1")], "no server is left on standby");
    site.assert_intact(&mut guest);
}

#[test]
fn a_source_without_a_master_resumes_its_guest_and_refuses_a_late_finish() {
    resumes_without_a_master(|_| ());
}

fn prepares_the_reverse_mirror(variant: Variant) {
    let site = Site::new(variant);
    let (cluster, mut guest) = (&site.cluster, site.add_guest(MIRRORED));
    guest.write_extents();
    let source = pid(cluster, 2, "web1");
    let job = reach_switchover(&site, &mut guest);
    let servers = Vec::from_iter(processes_on(cluster, 2).into_iter().filter(|it| *it != source));
    let mut target = Guest::connect(cluster, 3, 0);
    let nodes = target.monitor.execute("query-named-block-nodes", json!({ "flat": true }));
    let connection =
        nodes.as_array().unwrap().iter().find(|it| it["drv"] == "nbd").expect("it has connected");
    let open = fs::read_dir(format!("/proc/{}/fd", servers[0].as_raw_nonzero())).unwrap();
    let open = Vec::from_iter(open.flatten().flat_map(|it| fs::read_link(it.path())));
    assert!(
        !open.contains(&site.volumes("web1")[0]),
        "the server must not have the source's disk yet: {open:?}"
    );

    release_switchover(&site);
    assert!(settle(cluster, job), "{}", cluster.gnt(&format!("job info {job}")));
    cluster.ok(&format!("job info {job}")).says(&["the guest was paused for"]).does_not_say("warning");
    assert_eq!(processes_on(cluster, 2), servers);
    let nodes = target.monitor.execute("query-named-block-nodes", json!({ "flat": true }));
    assert!(nodes.as_array().unwrap().iter().any(|it| it["file"] == connection["file"]), "{nodes}");
    site.assert_intact(&mut target);

    let (replica, device) = (site.volumes("web1").remove(1), target.list("query-block").remove(0));
    let used = replica.metadata().unwrap().blocks();
    target.hmp(&format!("qemu-io -d {} \"write -q -P 0 0 8M\"", device["qdev"].as_str().unwrap()));
    assert!(replica.metadata().unwrap().blocks() < used, "zeros become holes of the replica");
}

#[test]
fn the_reverse_mirror_is_prepared_before_the_pause_and_gets_the_disk_after_it() {
    prepares_the_reverse_mirror(Variant::Plain);
}

mod labs {
    use super::*;

    #[test]
    fn a_restarted_source_without_a_master_resumes_its_guest() {
        resumes_without_a_master(|site| {
            site.cluster.devcluster(&["kill", "node2"]).exits(0);
            site.cluster.devcluster(&["start", "node2"]).exits(0);
        });
    }

    #[test]
    fn the_last_pass_may_take_as_long_as_the_downtime_allows() {
        let site = Site::new(Variant::Plain);
        let (cluster, mut guest) = (&site.cluster, site.add_guest(MIRRORED));
        guest.write_extents();
        // Most of the memory is left for the last pass.
        cluster.ok("cluster modify -H migration_bandwidth=1,migration_downtime=600000");
        let job = reach_switchover(&site, &mut guest);
        drop(guest);
        let target = pid(cluster, 3, "web1");
        kill_process(target, Signal::STOP).unwrap();
        release_switchover(&site);
        wait_for("the last pass", || {
            cluster.ok(&format!("job info {job}")).stdout.contains("finish sending")
        });
        // The length of the fault: more than two monitor commands may take.
        thread::sleep(Duration::from_secs(25));
        kill_process(target, Signal::CONT).unwrap();
        assert!(settle(cluster, job), "{}", cluster.gnt(&format!("job info {job}")));
        site.assert_intact(&mut Guest::connect(cluster, 3, 0));
    }

    #[test]
    fn a_guest_that_powers_off_in_a_migration_is_named_as_the_cause() {
        let site = Site::new(Variant::Plain);
        let (cluster, mut guest) = (&site.cluster, site.add_guest(MIRRORED));
        cluster.ok("cluster modify -H migration_bandwidth=1");
        let migration = cluster.begin("instance migrate -f web1");
        wait_for("it is sent", || guest.monitor.execute("query-migrate", json!({}))["status"] == "active");
        // It runs, as under KVM, and requests ACPI's state S5.
        guest.monitor.execute("cont", json!({}));
        guest.hmp("o /h 0x604 0x2000");
        migration.finish().exits(1).says(&["it has shut down during the migration"]).does_not_say("TLS");
        has_status(cluster, "web1", "USER_down");
        assert_eq!(machines(cluster), 0);
    }

    #[test]
    fn a_dead_server_on_standby_is_replaced() {
        let site = Site::new(Variant::Plain);
        let (cluster, mut guest) = (&site.cluster, site.add_guest(MIRRORED));
        guest.write_extents();
        let (source, job) = (pid(cluster, 2, "web1"), reach_switchover(&site, &mut guest));
        let server = processes_on(cluster, 2).into_iter().find(|it| *it != source).unwrap();
        kill_process(server, Signal::KILL).unwrap();
        release_switchover(&site);
        assert!(settle(cluster, job));
        cluster.ok(&format!("job info {job}")).does_not_say("stale");
        site.assert_intact(&mut Guest::connect(cluster, 3, 0));
    }

    #[test]
    fn a_failed_cleanup_on_the_source_does_not_undo_a_migration() {
        let site = Site::new(Variant::Plain);
        let cluster = &site.cluster;
        site.add_guest(MIRRORED).write_extents();
        // The daemon cannot unlink a directory that has the name of one of the guest's sockets.
        fs::create_dir(cluster.node_dir(2).join(format!("run/{}.n", cluster.instance("web1").uuid))).unwrap();
        cluster.ok("instance migrate -f web1");
        assert!(cluster.log("node2").contains("cannot clean up after a completed migration"));
        assert_eq!(machines(cluster), 1);
        site.assert_intact(&mut Guest::connect(cluster, 3, 0));
    }
}

mod long {
    use super::*;

    #[test]
    fn a_transfer_whose_end_no_daemon_has_recorded_is_undone() {
        let site = Site::new(Variant::Plain);
        let (cluster, mut guest) = (&site.cluster, site.add_guest(MIRRORED));
        guest.write_extents();
        cluster.ok("cluster modify -H migration_bandwidth=1");
        let job = cluster.submit("instance migrate -f web1");
        wait_for("it is sent", || guest.monitor.execute("query-migrate", json!({}))["status"] == "active");
        cluster.devcluster(&["pause", "master"]).exits(0);
        let journal = fs::read_dir(cluster.node_dir(2).join("state/node/calls/node")).unwrap().flatten();
        let journal = Vec::from_iter(journal.map(|it| (fs::read(it.path()).unwrap(), it.path())));
        guest.monitor.execute("migrate-set-parameters", json!({ "max-bandwidth": 1 << 30 }));
        wait_until_sent(&mut guest);
        cluster.devcluster(&["kill", "master"]).exits(0);
        // As if the source had died before it recorded the result, so that the step runs again.
        cluster.devcluster(&["kill", "node2"]).exits(0);
        for (content, path) in journal {
            fs::write(path, content).unwrap();
        }
        cluster.devcluster(&["start", "node2"]).exits(0);
        assert_undone(&site, guest, job, "only 0 of its 1 disks have a mirror in sync");
    }

    #[test]
    fn multifd_needs_two_processes_of_qemu_10_and_no_low_bandwidth_limit() {
        if !has_qemu_7() || !rustix::process::geteuid().is_root() {
            return not_run("migrations between QEMU 7.2 and 10: these need Debian 12 and root");
        }
        let site = Site::new(Variant::Qemu10);
        let cluster = &site.cluster;
        cluster.ok("cluster modify -H machine_version=pc-q35-7.2");
        site.add_guest(MIRRORED).write_extents();
        let mut records = 0;
        for (node, bandwidth, multifd) in
            [(3, 0, true), (2, 100, false), (3, 200, true), (2, 1000, false), (3, 0, false)]
        {
            cluster.ok(&format!("cluster modify -H migration_bandwidth={bandwidth}"));
            // From here on, node2 has QEMU 7.2.
            if bandwidth == 1000 {
                restart_node(cluster, 2, "true");
            }
            cluster.ok("instance migrate -f web1").does_not_say("stale");
            let mut guest = Guest::connect(cluster, node, records);
            let capabilities = guest.list("query-migrate-capabilities");
            assert!(
                capabilities.contains(&json!({ "capability": "multifd", "state": multifd })),
                "node{node}"
            );
            site.assert_intact(&mut guest);
            records = guest.records;
        }
    }

    #[test]
    fn the_last_of_the_memory_may_take_longer_than_a_monitor_command() {
        let site = Site::new(Variant::Plain);
        let (cluster, mut guest) = (&site.cluster, site.add_guest(MIRRORED));
        guest.write_extents();
        // Nearly all memory is left for the switchover.
        cluster.ok("cluster modify -H migration_bandwidth=1,migration_downtime=600000");
        cluster.faults(2, "[migration]\ndelay_ms = 3000\n");
        let job = cluster.submit("instance migrate -f web1");
        wait_for("the switchover is next", || {
            guest.monitor.execute("query-migrate", json!({}))["status"] == "pre-switchover"
        });
        let receiver = pid(cluster, 3, "web1");
        kill_process(receiver, Signal::STOP).unwrap();
        // The length of the fault: the delay, the 10 s that a command may take, and a margin.
        thread::sleep(Duration::from_secs(18));
        kill_process(receiver, Signal::CONT).unwrap();
        assert!(settle(cluster, job), "{}", cluster.gnt(&format!("job info {job}")));
        site.assert_intact(&mut Guest::connect(cluster, 3, 0));
    }

    #[test]
    fn a_guarded_reverse_mirror_is_prepared_too() {
        prepares_the_reverse_mirror(Variant::Guarded);
    }
}
