//! Capacity: the claims of concurrent jobs, the check of named nodes, and `gnt-cluster capacity`.

use std::{fs, thread};

use muster_proto::v1::JobStatus;
use serde_json::Value;

use super::{add, counts, limit_memory, small_cluster};
use crate::harness::{
    ask,
    cluster::{Cluster, wait_for},
};

#[test]
fn capacity_says_n_and_exactly_n_adds_succeed() {
    for template in ["mirror", "sharedfile", "file"] {
        let cluster = small_cluster(4, 600);
        cluster.ok(&add("large", "mirror", "-n node2:node3").replace("100M", "250M"));
        let capacity =
            |more: &str| cluster.ok(&format!("cluster capacity -t {template} -s 1M -m 100M {more}"));
        let count =
            serde_json::from_str::<Value>(&capacity("--json").stdout).unwrap()["count"].as_u64().unwrap();
        assert!(count >= 10, "{count} of {template}");
        capacity("").says(&[&format!("Capacity: {count}\n"), "Limited by: memory"]);
        for index in 0..count {
            cluster.ok(&add(&format!("i{index}"), template, ""));
        }
        cluster.gnt(&add("more", template, "")).exits(1).says(&["no node", "100M of memory"]);
        capacity("").says(&["Capacity: 0\n"]);
        cluster
            .gnt("cluster verify")
            .does_not_say("too little memory")
            .does_not_say("no other node could take");
    }
}

#[test]
fn every_command_that_puts_more_on_a_named_node_is_checked() {
    let cluster = small_cluster(3, 250);
    cluster.ok(&add("full", "file", "-n node3").replace("100M", "200M"));
    for (name, template, nodes) in [("local", "file", "node1"), ("shared", "sharedfile", "node2")] {
        cluster.ok(&add(name, template, &format!("-n {nodes}")));
    }
    cluster.ok("backup export -n node1 local");
    cluster.ok("instance modify --offline local");
    cluster.ok(&add("mirrored", "mirror", "-n node1:node3 --ignore-soft-errors").replace("100M", "160M"));
    for (command, cause) in [
        (add("new", "file", "-n node3"), "node3 has 50M of memory left, but 100M is needed"),
        (add("new", "file", "-n node2").replace("-s 1M", "-s 500T"), "of disk space left"),
        ("backup import -t file -n node3 --src-node node1 --src-dir local new".to_owned(), "node3 has 50M"),
        ("instance modify -m 300M full".to_owned(), "node3 has 50M"),
        ("instance modify --online local".to_owned(), "node1 has 90M"),
        ("instance modify --disk add:size=500T full".to_owned(), "of disk space left"),
        ("instance grow-disk full 0 500T".to_owned(), "of disk space left"),
        ("instance move -f -n node2 full".to_owned(), "node2 has 150M"),
        ("instance failover -f -n node3 shared".to_owned(), "node3 has 50M"),
        ("instance migrate -f --allow-failover -n node3 shared".to_owned(), "node3 has 50M"),
        ("instance failover -f mirrored".to_owned(), "node3 has 50M"),
        ("instance replace-disks -n node2 mirrored".to_owned(), "--ignore-soft-errors"),
    ] {
        cluster.gnt(&command).exits(1).says(&[cause]);
    }
    cluster.ok("instance modify -m 150M full");
    cluster.ok("instance modify -m 300M --ignore-capacity full").says(&["node3 has 100M of memory left"]);
    cluster
        .ok("node list --units m -o name,mcommit,mlimit,dcommit --no-headers --separator , node3")
        .says(&["node3,300,251,2"]);
    cluster.gnt("cluster verify").says(&["node3", "251M of memory for instances, but they need 300M"]);
}

#[test]
fn without_enforcement_a_named_node_only_warns() {
    let cluster = Cluster::up(2);
    wait_for("all nodes have reported", || cluster.nodes().iter().all(|node| node.commit_limit.is_some()));
    let huge = |more| add("huge", "file", more).replace("100M", "900G");
    cluster.gnt(&huge("")).exits(1).says(&["no node has room for 900.0G"]);
    cluster.ok(&huge("-n node2")).says(&["node2 has", "but 900.0G is needed"]);
}

#[test]
fn a_group_has_its_own_overcommit_ratio() {
    let cluster = small_cluster(2, 150);
    cluster.ok("group add dense");
    cluster.ok("group assign-nodes dense node2");
    cluster.ok("group modify --ipolicy-memory-ratio 3 dense");
    cluster.ok("cluster capacity -t file -s 1M -m 100M").says(&["Capacity: 5", "default: 1", "dense: 4"]);
    cluster
        .gnt("group modify --ipolicy-memory-ratio -1 dense")
        .exits(2)
        .says(&["ipolicy-memory-ratio", "-1"]);
}

#[test]
fn a_new_qemu_cluster_enforces_capacity_and_the_size_that_would_fit_does() {
    let cluster = Cluster::with(&["--nodes", "1", "--hypervisor", "qemu"]);
    wait_for("the node has reported", || cluster.nodes()[0].commit_limit.is_some());
    let with = |memory: &str| cluster.gnt(&add("web", "file", "-n node1").replace("100M", memory));
    let refusal = with("10T").exits(1).stderr;
    let fits: u64 =
        refusal.split("would fit with ").nth(1).unwrap().split('M').next().unwrap().parse().unwrap();
    with(&format!("{}M", fits + 1)).exits(1);
    with(&format!("{fits}M")).exits(0);
}

mod long {
    use super::*;

    #[test]
    fn of_200_concurrent_adds_with_room_for_150_exactly_150_succeed_although_the_master_is_killed() {
        let cluster = Cluster::with(&["--nodes", "5", "--masters", "3"]);
        limit_memory(&cluster, 3000);
        // The scripts of jobs after the 40th wait, so that the master dies while many of them hold claims.
        let dir = cluster.dir().display();
        let body = format!(
            "echo >>{dir}/asked; [ $(wc -l <{dir}/asked) -le 40 ] || while [ ! -e {dir}/gate ]; do sleep 0.1; done"
        );
        cluster.script(1, "instance-add-pre.d", "10-wait", &body);
        let ids: Vec<u64> = thread::scope(|scope| {
            let cluster = &cluster;
            let submit = |client| {
                move || {
                    Vec::from_iter(
                        (0..25).map(|it| cluster.submit(&add(&format!("i{client}x{it}"), "file", ""))),
                    )
                }
            };
            let clients = Vec::from_iter((0..8).map(|client| scope.spawn(submit(client))));
            clients.into_iter().flat_map(|client| client.join().unwrap()).collect()
        });
        wait_for("jobs hold claims", || {
            fs::read(cluster.dir().join("asked")).is_ok_and(|lines| lines.len() > 50)
        });
        cluster.devcluster(&["kill", "master"]).exits(0);
        let other = cluster.node_dir(2).join("run/master.sock");
        wait_for("another node is the master", || ask::master(&other).is_some_and(|name| name != "node1"));
        fs::write(cluster.dir().join("gate"), "").unwrap();
        cluster.devcluster(&["start", "master"]).exits(0);

        let jobs = Vec::from_iter(ids.iter().map(|id| cluster.job_end(*id)));
        let (succeeded, refused): (Vec<_>, Vec<_>) =
            jobs.iter().partition(|job| job.status() == JobStatus::Success);
        assert_eq!((succeeded.len(), refused.len()), (150, 50), "{:?}", refused.first());
        for job in refused {
            let message = &job.error.as_ref().unwrap().message;
            assert!(message.contains("has 0M of memory left, but 100M is needed"), "{message}");
        }
        assert_eq!(Vec::from_iter(counts(&cluster).into_values()), [30; 5]);
    }
}
