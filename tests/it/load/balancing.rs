//! `gnt-cluster balance --load`.

use super::{assert_contains, inject, page};
use crate::{
    harness::cluster::{Cluster, wait_for},
    web::serve,
};

#[test]
fn busy_guests_are_separated_on_request_and_within_the_rules() {
    let cluster = Cluster::up(2);
    wait_for("the nodes have reported", || cluster.nodes().iter().all(|node| node.host.is_some()));
    let cpus = cluster.nodes()[0].host.as_ref().unwrap().cpus().min(64);
    for (name, node) in [("busy1", 1), ("busy2", 1), ("idle1", 2), ("idle2", 2)] {
        cluster
            .ok(&format!("instance add -t sharedfile -s 1M -m 64M -p {cpus} -o none -n node{node} {name}"));
    }
    let (by_size, by_load) = ("cluster balance --dry-run", "cluster balance --dry-run --load");
    let unloaded = cluster.ok(by_size).says(&["Nothing to move"]).stdout;
    let load = "guests.'*' = { cpu = 50, wait = 30 }\nguests.idle1 = {}\nguests.idle2 = {}";
    inject(&cluster, 1, load);
    inject(&cluster, 2, "");
    cluster.ok(by_load).says(&["Nothing to move", "no load is measured for 2 instances (idle1, idle2)"]);
    inject(&cluster, 2, load);
    assert_eq!(cluster.ok(by_size).stdout, unloaded);
    cluster.ok(by_load).says(&["migrate", "CPU demand on the busiest node"]).does_not_say("Note");
    let web = serve(&cluster, "");
    let preview = || page(&web, "writer", "balance?load=yes&attempt=1");
    wait_for("the plan is shown", || preview().contains("Run this plan"));
    assert_contains(&preview(), &["CPU demand on the busiest node"]);

    cluster.ok("instance modify -B auto_balance=false busy1");
    cluster.ok("cluster balance --load -f");
    assert_eq!(["busy1", "busy2"].map(|name| cluster.instance(name).primary), ["node1", "node2"]);
    cluster.ok("cluster verify");
    cluster.ok(by_load).says(&["Nothing to move"]);

    cluster.gnt("cluster balance --load --from state").exits(2).says(&["--load", "--from"]);
    cluster.devcluster(&["kill", "node2"]).exits(0);
    wait_for("node2 is missed", || cluster.nodes()[1].not_reached.is_some());
    cluster.ok(by_load).says(&["Nothing to move", "no load is measured", "busy2"]);
}
