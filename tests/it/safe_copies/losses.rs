//! The loss of a replica is recorded whatever holds the queue.

use super::{kill_qemu, mirrored, power_off, shows, write};
use crate::harness::cluster::Cluster;

fn lose_replica(cluster: &Cluster) {
    kill_qemu(cluster, 3);
    write(cluster, 2, 2);
    shows(cluster, "instance info web1", "stale");
}

#[test]
fn a_replica_lost_while_the_queue_is_drained_is_refused_by_a_failover() {
    let cluster = mirrored();
    cluster.ok("cluster queue drain");
    lose_replica(&cluster);
    power_off(&cluster, 2);
    cluster.devcluster(&["kill", "master"]).exits(0);
    cluster.devcluster(&["start", "master"]).exits(0);
    cluster.ok("cluster queue undrain");
    cluster.ok("node modify --offline yes node2");
    cluster.gnt("instance failover -f --fenced web1").exits(1).says(&["on node3 is stale"]);
    cluster.ok("instance failover -f --fenced --ignore-consistency web1");
}

#[test]
fn a_job_that_holds_the_instance_neither_delays_nor_reverts_the_loss() {
    let cluster = mirrored();
    let gate = cluster.dir().join("gate");
    let script = format!("touch {0}; while [ -e {0} ]; do sleep 0.1; done", gate.display());
    cluster.script(1, "instance-modify-pre.d", "wait", &script);
    let job = cluster.submit("instance modify -B vcpus=2 web1");
    crate::harness::cluster::wait_for("the hook runs", || gate.exists());
    cluster.ok("cluster queue drain");
    lose_replica(&cluster);
    std::fs::remove_file(gate).unwrap();
    cluster.ok(&format!("job watch {job}"));
    cluster.ok("instance info web1").says(&["stale"]);
}
