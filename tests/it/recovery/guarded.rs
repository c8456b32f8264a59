//! Write guards with a real guest: held writes, degrade permits, and the usual operations on a guarded mirror.

use std::{fs, thread, time::Duration};

use rustix::process::{Signal, kill_process};

use super::{Gate, is_protected, resync::stop_secondary, shows, with_guest, write_mib};
use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        guests::{ask, booted, copies_are_identical, last_ack, pid, process_status, writes_past},
    },
    sparse_disks::in_guest,
};

const GUARDED: &str = "--disk 0:size=32M --disk 1:size=16M -B on_failure=recover";

#[track_caller]
pub(super) fn keeps_writing(cluster: &Cluster, node: u32) {
    writes_past(cluster, node, "web1", last_ack(cluster, node, "web1") + 3);
}

pub(super) fn signal_masters(cluster: &Cluster, verb: &str) {
    for daemon in ["master", "master2", "master3"] {
        cluster.devcluster(&[verb, daemon]).exits(0);
    }
}

#[test]
fn writes_wait_until_the_masters_have_committed_a_permit() {
    let cluster = with_guest(GUARDED);
    is_protected(&cluster, "web1");
    ask(&cluster, "web1", "record on\n", "ACK 3");
    let (guest, log) =
        (pid(&cluster, 2, "web1"), crate::harness::guests::folder(&cluster, 2, "web1").join("console.log"));
    let count = || String::from_utf8_lossy(&fs::read(&log).unwrap()).matches("ACK").count();
    signal_masters(&cluster, "pause");
    // As in a revocation, the servers close their connections in order. That must not count as a failed write.
    cluster.devcluster(&["kill", "node3"]).exits(0);
    super::resync::signal_servers(&cluster, Signal::TERM);
    wait_for("the servers have ended", || crate::harness::guests::processes_on(&cluster, 3).is_empty());
    let before = count();
    wait_for("the guest is frozen", || process_status(guest, "State").starts_with('T'));
    // A new daemon must neither thaw it early nor forget it.
    cluster.devcluster(&["kill", "node2"]).exits(0);
    cluster.devcluster(&["start", "node2"]).exits(0);
    thread::sleep(Duration::from_secs(3));
    assert!(process_status(guest, "State").starts_with('T'));
    assert!(count() <= before + 1);
    signal_masters(&cluster, "resume");
    wait_for("the guest writes", || count() > before + 3);
    cluster.ok("instance info web1").says(&["is stale"]);
    cluster.devcluster(&["start", "node3"]).exits(0);
    is_protected(&cluster, "web1");
    assert_eq!(pid(&cluster, 2, "web1"), guest);
    cluster.ok("instance shutdown web1");
    copies_are_identical(&cluster, "web1");
}

mod labs {
    use super::*;

    #[test]
    fn a_permit_needs_no_lock_and_survives_the_commit_of_the_job_that_holds_it() {
        let cluster = with_guest(GUARDED);
        is_protected(&cluster, "web1");
        ask(&cluster, "web1", "record on\n", "ACK 3");
        let gate = Gate::new(&cluster, &[1], "instance-modify-pre.d");
        let modify = cluster.begin("instance modify -B start_priority=7 web1");
        gate.is_reached();
        cluster.ok("cluster queue drain");
        stop_secondary(&cluster);
        keeps_writing(&cluster, 2);
        gate.open();
        modify.finish().exits(0);
        cluster.ok("instance list -o recovery").says(&["is stale"]);
    }

    #[test]
    fn trimmed_and_zeroed_ranges_read_the_same_on_both_sides() {
        let cluster = with_guest(GUARDED);
        is_protected(&cluster, "web1");
        write_mib(&cluster, "vda", 8, 8);
        let trim =
            |start| in_guest(&cluster, &format!("blkdiscard -o $(({start} << 20)) -l $((2 << 20)) /dev/vda"));
        trim(8);
        in_guest(&cluster, "dd if=/dev/zero of=/dev/vda bs=1M seek=14 count=1 conv=fsync");
        copies_are_identical(&cluster, "web1");
        thread::sleep(super::super::resync::BITMAP_LAG);
        stop_secondary(&cluster);
        write_mib(&cluster, "vda", 20, 1);
        shows(&cluster, "instance info web1", "stale");
        trim(11);
        cluster.devcluster(&["start", "node3"]).exits(0);
        is_protected(&cluster, "web1");
        copies_are_identical(&cluster, "web1");
    }
}

mod long {
    use super::*;

    #[test]
    fn operations_keep_an_instance_protected() {
        let cluster = with_guest("-s 16M");
        ask(&cluster, "web1", "record on\n", "ACK 3");
        for (line, node) in [
            ("modify -B on_failure=recover web1", 2),
            ("migrate -f web1", 3),
            ("grow-disk web1 0 8M", 3),
            ("modify --hotplug --disk add:size=8M web1", 3),
            ("replace-disks -n node1 web1", 3),
            ("modify --hotplug --disk 1:remove web1", 3),
            ("failover -f web1", 1),
            ("reboot --type full web1", 1),
        ] {
            cluster.ok(&format!("instance {line}"));
            is_protected(&cluster, "web1");
            keeps_writing(&cluster, node);
        }
        kill_process(pid(&cluster, 1, "web1"), Signal::KILL).unwrap();
        shows(&cluster, "job list", "INSTANCE_START");
        crate::restarts::is_back(&cluster, "web1");
        booted(&cluster, 1, "web1", 1);
        cluster.ok("instance sync-mirrors web1");
        is_protected(&cluster, "web1");
        in_guest(&cluster, "record off; sleep 1");
        copies_are_identical(&cluster, "web1");
        cluster.ok("instance modify -B on_failure=restart web1");
        cluster.ok("instance modify -t file web1");
        write_mib(&cluster, "vda", 8, 1);
        cluster.ok("cluster verify");
    }

    #[test]
    fn a_guest_with_held_writes_stops_and_starts_without_its_secondary() {
        let cluster = with_guest(GUARDED);
        is_protected(&cluster, "web1");
        ask(&cluster, "web1", "record on\n", "ACK 3");
        let gate = Gate::new(&cluster, &[1], "instance-shutdown-pre.d");
        let stop = cluster.begin("instance shutdown web1");
        gate.is_reached();
        stop_secondary(&cluster);
        gate.open();
        stop.finish().exits(0);
        cluster.ok("instance start web1");
        keeps_writing(&cluster, 2);
        cluster.ok("instance list -o recovery").says(&["not possible"]);
    }
}
