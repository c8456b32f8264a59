//! Live operations on a real guest that its operator has paused. Some pause it only in certain pools.

use serde_json::json;

use super::{directory_pool, loop_pool};
use crate::{
    harness::{
        cluster::wait_for,
        guests::{self, has_status, in_sync},
    },
    io_errors::Monitor,
    storage_lab::is_root,
};

#[track_caller]
fn assert_never_resumed(monitor: &mut Monitor, after: &str) {
    assert_eq!(monitor.execute("query-status", json!({}))["status"], "paused", "{after}");
    assert!(monitor.events.iter().all(|event| event != "RESUME"), "it ran during {after}");
}

#[test]
fn no_live_operation_resumes_a_paused_guest() {
    if !is_root() {
        return;
    }
    let cluster = guests::cluster(3);
    let _pools = (directory_pool(&cluster, "fast", "file"), loop_pool(&cluster));
    cluster.ok("instance add --pool san -n node2 --disk 0:size=5M --disk 1:size=2M -m 64M -o none web1");
    let mut monitor = Monitor::open(&cluster);
    monitor.execute("stop", json!({}));
    has_status(&cluster, "web1", "paused");
    for (line, refusal) in [
        // The provider rounds up, so the volume is larger than the disk.
        ("instance grow-disk web1 0 4M", None),
        ("instance migrate -f -n node1 web1", Some("a migration would resume it")),
        ("instance modify --pool fast web1", None),
        ("instance grow-disk web1 0 1M", None),
        ("instance snapshot create web1 first", None),
        ("instance snapshot remove web1 first", None),
        ("backup export -n node1 --noshutdown web1", None),
        ("backup export -n node1 --incremental web1", None),
        ("instance move -f --live -n node1 web1", Some("a migration would resume it")),
        ("instance modify --hotplug --net add web1", Some("paused")),
        ("instance modify --hotplug --disk add:size=1M web1", Some("paused")),
        ("instance modify --hotplug --disk 1:remove web1", Some("paused")),
        ("instance modify -t mirror -n node1 web1", None),
        ("instance grow-disk web1 0 1M", None),
        ("instance sync-mirrors web1", None),
        ("instance replace-disks -s web1", None),
        ("instance replace-disks -n node3 web1", None),
    ] {
        cluster.gnt(line).exits(refusal.map_or(0, |_| 1)).says(refusal.as_slice());
        assert_never_resumed(&mut monitor, line);
    }
    in_sync(&cluster, "web1");
    cluster.gnt("instance migrate -f web1").exits(1).says(&["a migration would resume it"]);
    cluster.ok("instance modify -t file web1");
    assert_never_resumed(&mut monitor, "the end of its mirrors");

    // The delay holds back the call that ends the move, so that another daemon gets it.
    cluster.faults(2, "[volume]\ndelay_ms = 1000");
    let job = cluster.submit("instance modify --pool san web1");
    wait_for("the commit", || cluster.instance("web1").disks[0].pool == "san");
    cluster.devcluster(&["kill", "node2"]).exits(0);
    cluster.faults(2, "");
    cluster.devcluster(&["start", "node2"]).exits(0);
    cluster.ok(&format!("job wait {job}"));
    assert_never_resumed(&mut monitor, "a move across a restart");

    // A pause that the operator has ended does not prolong the next one.
    monitor.execute("cont", json!({}));
    cluster.ok("instance grow-disk web1 0 2M");
    assert_eq!(monitor.execute("query-status", json!({}))["status"], "running");
    assert_eq!(monitor.events.iter().filter(|event| *event == "RESUME").count(), 2);
    for line in ["instance start web1", "instance reboot -t reset web1"] {
        monitor.execute("stop", json!({}));
        cluster.ok(line);
        assert_eq!(monitor.execute("query-status", json!({}))["status"], "running", "{line}");
    }
}
