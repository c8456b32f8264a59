//! `gnt-node maintenance`, with the fake hypervisor.

use super::cluster;
use crate::harness::cluster::Cluster;

#[test]
fn maintenance_empties_a_node_and_hands_over_the_master_role() {
    let cluster = cluster(3);
    cluster.ok("instance add -t mirror -n node1:node3 -s 8M -m 32M -o none mirrored");
    cluster.ok("instance add -t sharedfile -n node1 -s 8M -m 32M -o none shared");
    cluster.ok("node maintenance on --dry-run node1");
    assert_eq!(cluster.ok("cluster getmaster").stdout, "node1\n");
    cluster.ok("node maintenance on node1");
    assert_eq!(cluster.ok("cluster getmaster").stdout, "node2\n");
    assert!(cluster.instances().iter().all(|it| it.primary != "node1" && it.status == "running"));
    cluster.ok("node list -o mode node1").says(&["maintenance"]);
    cluster.gnt("cluster verify").says(&["ENODEMAINTENANCE"]);
    cluster.gnt("instance failover -f mirrored").exits(1).says(&["node1"]);
    cluster.ok("node maintenance off node1");
    cluster.gnt("node maintenance off node1").exits(1).says(&["not in maintenance"]);
    cluster.ok("instance failover -f mirrored");
}

#[test]
fn maintenance_reports_what_it_cannot_move() {
    let cluster = Cluster::up(3);
    cluster.gnt("node maintenance on node1").exits(1).says(&["no other master candidate"]);
    cluster.ok("instance add -t file -n node2 -s 8M -m 32M -o none local");
    cluster.gnt("node maintenance on node2").exits(1).says(&["local", "--ignore-unmovable"]);
    cluster.ok("node list -o mode").does_not_say("maintenance");
    cluster.ok("instance add -t sharedfile -n node2 -s 8M -m 32M -o none shared");
    cluster.script(1, "instance-failover-pre.d", "10-no", "echo busy >&2; exit 1");
    let denied = cluster.gnt("node maintenance on --ignore-unmovable node2").says(&["busy"]);
    assert!(!denied.status.success(), "{denied}");
    cluster.unscript(1, "instance-failover-pre.d", "10-no");
    cluster.ok("node maintenance on --ignore-unmovable node2").says(&["local"]);
    assert_ne!(cluster.instance("shared").primary, "node2");
}

#[test]
fn a_node_in_maintenance_is_not_recovered() {
    let cluster = cluster(5);
    for node in [4, 5] {
        cluster.ok(&format!(
            "instance add -t mirror -n node{node}:node2 -s 8M -m 32M -o none -B on_failure=recover web{node}"
        ));
    }
    cluster.ok("node maintenance on --keep-instances node4");
    for node in ["node4", "node5"] {
        cluster.devcluster(&["kill", node]).exits(0);
    }
    super::shows(&cluster, "instance list -o pnode web5", "node2");
    assert_eq!(cluster.instance("web4").primary, "node4");
    cluster.gnt("node recover node4").exits(1).says(&["in maintenance"]);
}
