//! The nodes that the built-in allocator considers.

use super::{add, counts, primary, small_cluster};
use crate::harness::cluster::wait_for;

#[test]
fn instances_spread_over_the_nodes_that_take_them() {
    let cluster = small_cluster(5, 1000);
    cluster.ok("node modify --drained yes node4");
    cluster.devcluster(&["kill", "node5"]).exits(0);
    wait_for("node5 is unreachable", || {
        cluster.ok("cluster capacity").stdout.contains("node5: is unreachable")
    });
    for index in 0..6 {
        cluster
            .ok(&add(&format!("i{index}"), "file", if index < 3 { "" } else { "-I hail" }))
            .says(&["selected node"]);
    }
    assert_eq!(
        Vec::from_iter(counts(&cluster)),
        ["node1", "node2", "node3"].map(|node| (node.to_owned(), 2))
    );
    cluster.ok(&add("half", "mirror", "-n node2")).says(&["as the secondary node"]);
    assert_eq!(primary(&cluster, "half"), "node2");
    let ranking =
        cluster.ok(&add("dry", "file", "--dry-run")).says(&["rank 1: node", "rank 3: node", "cluster score"]);
    ranking.does_not_say("rank 4");
    let refusal = cluster.gnt(&add("large", "file", "").replace("100M", "2G")).exits(1);
    refusal.says(&[
        "node1: has 800M of memory left, but 2.0G",
        "node4: is drained",
        "node5: is unreachable",
        "would fit with",
    ]);
}

#[test]
fn groups_are_chosen_by_name_policy_and_network() {
    let cluster = small_cluster(3, 250);
    for (group, policy, node) in [("spare", "last_resort", "node2"), ("closed", "unallocable", "node3")] {
        cluster.ok(&format!("group add {group}"));
        cluster.ok(&format!("group assign-nodes {group} {node}"));
        cluster.ok(&format!("group modify --alloc-policy {policy} {group}"));
    }
    cluster.ok("network add --network 192.0.2.0/24 lab");
    cluster.ok("network connect -N mode=bridged,link=br0 lab spare");
    cluster.ok(&add("networked", "file", "--net 0:network=lab,ip=pool"));
    assert_eq!(primary(&cluster, "networked"), "node2");
    cluster.ok("instance remove -f networked");
    cluster.ok(&add("named", "file", "-g spare"));
    for name in ["first", "second", "third"] {
        cluster.ok(&add(name, "file", ""));
    }
    assert_eq!(
        ["named", "first", "second", "third"].map(|it| primary(&cluster, it)),
        ["node2", "node1", "node1", "node2"]
    );
    cluster.gnt(&add("fourth", "file", "")).exits(1).says(&["group closed", "unallocable"]);
    cluster.gnt(&add("fourth", "file", "-g spar")).exits(1).says(&["spar", "spare"]);
    cluster.gnt(&add("fourth", "mirror", "")).exits(1).says(&["no group has two available nodes"]);
}

#[test]
fn node_filters_and_tags_steer_the_choice() {
    let cluster = small_cluster(3, 1000);
    cluster.ok("node add-tags node3 gpu");
    cluster.ok("cluster add-tags htools:iextags:service");
    let with_filter = |name: &str, parameter: &str, more: &str| {
        let line = add(name, "file", more);
        let mut words: Vec<&str> = line.split_whitespace().collect();
        let filter = format!("{parameter}=\"gpu\" in tags");
        words.extend(["-B", &filter]);
        crate::harness::cluster::run(cluster.gnt_command(&words))
    };
    with_filter("one", "required_nodes", "--tags service:ai").exits(0);
    with_filter("two", "preferred_nodes", "").exits(0);
    with_filter("three", "preferred_nodes", "--tags service:ai").exits(0);
    assert_eq!(["one", "two"].map(|it| primary(&cluster, it)), ["node3"; 2]);
    assert_ne!(primary(&cluster, "three"), "node3");
    with_filter("four", "required_nodes", "--tags service:ai").exits(1).says(&[
        "node3",
        "one",
        "service:ai",
        "required_nodes",
    ]);
    cluster.gnt("instance move -f -n node1 one").exits(1).says(&["node1", "required_nodes"]);
    cluster.gnt(&add("five", "file", "-B required_nodes=colour")).exits(2).says(&["colour"]);
    cluster.ok("instance add-tags two service:ai");
    cluster.gnt("cluster verify").says(&["two", "shares node3", "service:ai"]);
}

#[test]
fn moves_and_evacuations_go_where_there_is_room() {
    let cluster = small_cluster(4, 450);
    cluster.ok(&add("full", "file", "-n node1").replace("100M", "400M"));
    for (name, template, nodes) in
        [("local", "file", "node2"), ("shared", "sharedfile", "node2"), ("mirrored", "mirror", "node3:node2")]
    {
        cluster.ok(&add(name, template, &format!("-n {nodes}")));
    }
    cluster.ok("instance move -f local").says(&["selected node4"]);
    cluster.ok("node evacuate -f -I hail node2");
    assert_eq!(cluster.instance("mirrored").secondaries, ["node4"]);
    assert!(["node3", "node4"].contains(&primary(&cluster, "shared").as_str()));
    cluster.ok("instance replace-disks -I hail mirrored").says(&["selected node2 as the secondary node"]);
}
