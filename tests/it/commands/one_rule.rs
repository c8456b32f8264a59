//! A rule holds on every path that leads to the state that it forbids.

use std::fs;

use crate::harness::cluster::{Cluster, wait_for};

#[test]
fn a_drained_node_takes_over_only_from_an_offline_one() {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t mirror -n node2:node3 -s 1M -o none --no-start a1");
    cluster.ok("node modify --drained yes node3");
    for line in [
        "instance failover -f a1",
        "instance recreate-disks -n node3:node2 a1",
        "node migrate -f node2",
        "node evacuate -f node2",
    ] {
        cluster.gnt(line).exits(1).says(&["node node3 is drained"]);
    }
    cluster.ok("node modify --offline yes node2");
    cluster.ok("instance failover -f --fenced a1").says(&["warning", "node3 is drained", "node2 is offline"]);
    assert_eq!(cluster.instance("a1").primary, "node3");
}

#[test]
fn the_jobs_of_an_evacuation_get_the_checks_of_submitted_ones() {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t mirror -n node2:node3 -s 1M -o none a1");
    cluster.devcluster(&["kill", "node3"]).exits(0);
    let words = "node3 is needed for this operation, but is unreachable";
    let is_refused = || cluster.gnt("instance failover -f --dry-run a1").stderr.contains(words);
    wait_for("the master knows that node3 is silent", is_refused);
    for line in ["node migrate -f node2", "node evacuate -f node2", "node maintenance on node2"] {
        cluster.gnt(line).exits(1).says(&[words]);
    }
}

#[test]
fn a_child_job_is_admitted_when_its_turn_comes() {
    let cluster = Cluster::up(2);
    cluster.os(2, "debian", "true");
    let file = cluster.dir().join("batch.json");
    let batch = r#"[{"instance_name": "b1", "disk_template": "file", "disks": [{"size": 1}],
        "os_type": "debian", "pnode": "node2"}]"#;
    fs::write(&file, batch).unwrap();
    cluster.ok("cluster queue pause");
    let parent = cluster.submit(&format!("instance batch-create {}", file.display()));
    fs::remove_dir_all(cluster.os_dir(2, "debian")).unwrap();
    cluster.ok("cluster queue resume");
    let child = cluster.job_end(cluster.job_end(parent).id + 1);
    let info = cluster.ok(&format!("job info {}", child.id));
    info.says(&["refused", "node2 has no OS definition debian"]).does_not_say("create disk");
}

#[test]
fn copyfile_reads_all_files_before_it_copies_one() {
    let cluster = Cluster::up(1);
    let file = cluster.dir().join("motd");
    fs::write(&file, "hello").unwrap();
    // The master would refuse the first file, as nothing is allowed.
    cluster
        .gnt(&format!("cluster copyfile {} /nonexistent", file.display()))
        .exits(1)
        .says(&["/nonexistent"]);
}

#[test]
fn the_master_address_is_checked_by_init_as_by_modify() {
    let cluster = Cluster::bare(1);
    let init =
        format!("cluster init --hypervisor fake --master-netdev lo --master-ip {} dev", cluster.address(1));
    cluster.gnt(&init).exits(1).says(&["node node1 already has the address"]);
    cluster.ok("cluster init --hypervisor fake dev");
    cluster.gnt("cluster modify --master-ip none --master-netdev lo").exits(1).says(&["has no effect"]);
}
