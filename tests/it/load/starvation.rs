//! An injected load, as lists, `verify`, the console and `/metrics` show it.

use serde_json::json;

use super::{assert_contains, inject, listed, page};
use crate::{
    harness::cluster::{Cluster, start, wait_for},
    web::{ask, checked_metrics, pages, serve},
};

const NODE2: &str = "-o cpu_use,load,cpu_pressure,memory_pressure,io_pressure,overloaded node2";
const BUSY: &str =
    "cpu = 100\nload_average = 30.5\ncpu_pressure = 90\nmemory_pressure = 12\nio_pressure = 85";
const STARVED: &str = "no_psi = true\nfor_s = 300\nguests.web1 = { cpu = 7, wait = 80 }";

#[test]
fn only_sustained_pressure_is_a_finding_and_a_new_master_knows_it() {
    let cluster = Cluster::up(2);
    inject(&cluster, 1, "");
    inject(&cluster, 2, "for_s = 9999");
    assert_eq!(listed(&cluster, "node", NODE2), "0:0.0:0:0:0:N");
    inject(&cluster, 2, &format!("{BUSY}\nfor_s = 299"));
    assert_eq!(listed(&cluster, "node", NODE2), "100:30.5:90:12:85:N");
    assert_eq!(listed(&cluster, "node", "-o name -F load>4"), "node2");
    cluster.ok("cluster verify").does_not_say("overloaded");

    inject(&cluster, 2, &format!("{BUSY}\nfor_s = 300"));
    let findings = ["ENODELOAD", "node2", "short of CPU time for more than 5 minutes", "short of memory"];
    cluster.gnt("cluster verify --error-codes").says(&findings).does_not_say("I/O");
    cluster.ok("node info node2").says(&["load: 30.5", "overloaded: "]);
    for verb in ["kill", "start"] {
        cluster.devcluster(&[verb, "master"]).exits(0);
    }
    cluster.gnt("cluster verify --error-codes").says(&findings);
    let web = serve(&cluster, "");
    let series = [
        r#"muster_node_overloaded{node="node1"} 0"#,
        r#"muster_node_overloaded{node="node2"} 1"#,
        r#"muster_node_load1{node="node2"} 30.5"#,
        r#"muster_node_pressure_ratio{node="node2",resource="io"} 0.85"#,
    ];
    assert_contains(&checked_metrics(&web), &series);
    assert_contains(&page(&web, "reader", "nodes"), &["up, overloaded", "100%", "30.5"]);

    inject(&cluster, 2, "cpu_presure = 1");
    cluster.gnt("cluster verify").says(&["cannot use fault file", "cpu_presure"]);
    inject(&cluster, 2, "io_pressure = 85\nfor_s = 1800");
    cluster.gnt("cluster verify").says(&["short of disk I/O"]).does_not_say("CPU time");

    cluster.devcluster(&["kill", "node2"]).exits(0);
    wait_for("the dead node's load is unknown", || listed(&cluster, "node", NODE2) == "?:?:?:?:?:?");
    cluster.gnt("cluster verify").does_not_say("overloaded");
    assert!(!checked_metrics(&web).contains(r#"muster_node_overloaded{node="node2"}"#));
}

#[test]
fn a_starved_guest_is_found_without_psi_and_hidden_from_other_projects() {
    let cluster = Cluster::up(2);
    cluster.ok("instance add -t diskless -n node2 -o none -p 2 web1");
    inject(&cluster, 2, STARVED);
    assert!(listed(&cluster, "node", NODE2).ends_with(":?:?:?:Y"));
    assert_eq!(listed(&cluster, "instance", "-o cpu_use,cpu_wait,starved"), "7:80:Y");
    cluster.ok("instance info web1").says(&["80%, starved"]);
    cluster.gnt("cluster verify").says(&["node2", "short of CPU time"]);
    let web = serve(&cluster, "");
    let metrics = checked_metrics(&web);
    assert_contains(&metrics, &[r#"muster_guest_starved{guest="web1",node="node2"} 1"#]);
    assert!(!metrics.contains(r#"muster_node_pressure_ratio{node="node2""#), "{metrics}");
    assert_contains(&page(&web, "reader", "nodes/node2"), &["CPU unknown", "Assigned vCPUs", ">starved<"]);
    assert_contains(&page(&web, "reader", "instances/web1"), &["Starved: its vCPUs spend 80%"]);

    cluster.ok("project add red");
    start(cluster.gnt_command(&["user", "add", "reduser", "--password-stdin"]), "reduser\n")
        .finish()
        .exits(0);
    cluster.ok("grant add --user reduser --project red --role operator");
    let paths = ["nodes/node2?span=month", "instances/web1?span=month", "balance?load=yes&attempt=1"];
    for (_, text) in pages(&web, "reduser", &paths.map(|path| json!([format!("/console/{path}")]))) {
        assert!(["Resource use", "tarved", "busiest"].iter().all(|part| !text.contains(part)), "{text}");
    }
    let (status, text) = ask(&web, 1, &[json!(["GET", "/metrics", "reduser:reduser", ""])]).remove(0);
    assert!(status == 200 && !text.contains("node2"), "{status} {text}");
}
