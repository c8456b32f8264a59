//! Which guests are restarted, and in which order.

use std::fs;

use muster_proto::v1::JobStatus;

use super::{PRE, add, end_guest, is_back, restart_jobs, restarted, set_state, waits_for};
use crate::harness::{
    cluster::{Cluster, wait_for},
    guests::has_status,
};

#[test]
fn guests_are_restarted_unless_they_were_meant_to_end() {
    let cluster = Cluster::up(2);
    for name in ["crashed1", "gone1", "host1", "user1"] {
        add(&cluster, 2, name, "");
    }
    add(&cluster, 2, "none1", "-B on_failure=none");
    add(&cluster, 2, "admin1", "--no-start");
    end_guest(&cluster, "user1", "shut_down");
    end_guest(&cluster, "none1", "crashed");
    for (name, state, reason, attempts) in [
        ("crashed1", "crashed", "the guest crashed", 1),
        ("gone1", "stopped", "the guest disappeared", 1),
        ("host1", "host_shutdown", "the guest was shut down with its host", 0),
    ] {
        end_guest(&cluster, name, state);
        is_back(&cluster, name);
        let job = restart_jobs(&cluster).pop().unwrap();
        assert_eq!(
            (job.user.as_str(), &job.reason),
            ("muster-masterd", &format!("automatic restart on node2: {reason}"))
        );
        let restart = cluster.instance(name).restart.unwrap();
        assert_eq!(
            (restart.attempts, restart.last_job, restart.last_failure),
            (attempts, Some(job.id), None)
        );
    }
    assert_eq!(restarted(&cluster), ["crashed1", "gone1", "host1"]);
    for (name, status) in [("user1", "USER_down"), ("none1", "ERROR_crashed"), ("admin1", "ADMIN_down")] {
        let instance = cluster.instance(name);
        assert_eq!((instance.status.as_str(), instance.restart), (status, None));
    }
    cluster.ok("instance modify -B on_failure=restart none1");
    is_back(&cluster, "none1");
}

#[test]
fn a_node_starts_four_guests_at_a_time_by_priority() {
    let cluster = Cluster::up(2);
    let priorities = [("a1", 0), ("b1", 60), ("c1", 10), ("d1", 100), ("e1", 50), ("f1", 70)];
    cluster.ok("cluster watcher pause 1h");
    for (name, priority) in priorities {
        add(&cluster, 2, name, &format!("-B start_priority={priority}"));
        end_guest(&cluster, name, "crashed");
    }
    add(&cluster, 1, "other1", "-B start_priority=0");
    let gate = |name: &str| cluster.dir().join(format!("gate-{name}"));
    let hold = format!("until [ -e {}$GANETI_INSTANCE_NAME ]; do sleep 0.1; done", gate("").display());
    cluster.script(2, PRE, "10-hold", &hold);
    cluster.ok("cluster watcher continue");
    waits_for(&cluster, "c1", "4 other guests are starting on node2");
    end_guest(&cluster, "other1", "crashed");
    is_back(&cluster, "other1");
    assert_eq!(restarted(&cluster), ["d1", "f1", "b1", "e1", "other1"]);

    fs::write(gate("b1"), "").unwrap();
    waits_for(&cluster, "c1", "is starting it");
    waits_for(&cluster, "a1", "4 other guests");
    priorities.iter().for_each(|(name, _)| fs::write(gate(name), "").unwrap());
    priorities.iter().for_each(|(name, _)| is_back(&cluster, name));
    assert_eq!(restarted(&cluster)[5..], ["c1", "a1"]);
}

#[test]
fn an_instance_is_left_to_the_job_that_locks_it() {
    let cluster = Cluster::up(1);
    add(&cluster, 1, "web1", "");
    let gate = cluster.dir().join("gate");
    let hold = format!("until [ -e {} ]; do sleep 0.1; done", gate.display());
    cluster.script(1, "instance-shutdown-pre.d", "10-hold", &hold);
    let shutdown = cluster.submit("instance shutdown web1");
    end_guest(&cluster, "web1", "crashed");
    waits_for(&cluster, "web1", "another job locks the instance");
    fs::write(gate, "").unwrap();
    assert_eq!(cluster.job_end(shutdown).status(), JobStatus::Success);
    has_status(&cluster, "web1", "ADMIN_down");
    assert_eq!((cluster.instance("web1").restart, restarted(&cluster).len()), (None, 0));
}

#[test]
fn a_node_starts_nothing_without_a_master() {
    let cluster = Cluster::up(2);
    add(&cluster, 2, "web1", "");
    let web = cluster.instance("web1");
    for daemon in ["master", "node2"] {
        cluster.devcluster(&["kill", daemon]).exits(0);
    }
    set_state(&cluster, 2, &web, "crashed");
    cluster.devcluster(&["start", "node2"]).exits(0);
    let file = cluster.node_dir(2).join(format!("state/node/guests/{}.json", web.uuid));
    assert!(fs::read_to_string(file).unwrap().contains("\"crashed\""));
    cluster.devcluster(&["start", "master"]).exits(0);
    wait_for("the master restarts it", || restarted(&cluster) == ["web1"]);
    is_back(&cluster, "web1");
}

#[test]
fn a_node_that_cannot_list_its_guests_proves_nothing() {
    let cluster = Cluster::up(1);
    add(&cluster, 1, "web1", "");
    let damaged = cluster.node_dir(1).join(format!("state/node/guests/{}.json", uuid::Uuid::from_u128(1)));
    fs::write(&damaged, "{").unwrap();
    cluster.ok("instance list --live");
    waits_for(&cluster, "web1", "node1 reports a problem");
    fs::remove_file(damaged).unwrap();
    cluster.ok("instance list --live");
    is_back(&cluster, "web1");
    assert_eq!(restarted(&cluster).len(), 0);
}

#[test]
fn after_a_site_boot_a_guest_waits_for_its_secondary() {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t mirror -n node2:node3 -s 1M -m 32M -o none web1");
    cluster.ok("cluster watcher pause 1h");
    end_guest(&cluster, "web1", "host_shutdown");
    for daemon in ["node3", "node2"] {
        cluster.devcluster(&["kill", daemon]).exits(0);
    }
    waits_for(&cluster, "web1", "its primary node2 is unreachable");
    cluster.ok("cluster watcher continue");
    cluster.devcluster(&["start", "node2"]).exits(0);
    waits_for(&cluster, "web1", "its secondary node3 is not back");
    assert!(cluster.instance("web1").restart.unwrap().next_attempt_in_ms.unwrap() <= 60_000);
    assert_eq!(restarted(&cluster).len(), 0);
    cluster.devcluster(&["start", "node3"]).exits(0);
    is_back(&cluster, "web1");
}
