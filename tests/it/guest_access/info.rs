//! The running guest in `gnt-instance info`, in lists and in `gnt-cluster verify`.

use std::fs;

use serde_json::{Value, json};

use crate::harness::{
    cluster::{Cluster, wait_for},
    guests,
};

fn json(cluster: &Cluster, line: &str) -> Value {
    serde_json::from_str(&cluster.ok(&format!("{line} --json")).stdout).unwrap()
}

#[test]
fn info_shows_the_agents_addresses_and_what_makes_a_guest_slow_or_exposed() {
    let cluster = guests::cluster(1);
    cluster.ok("instance add -t diskless -n node1 -o tiny web1");
    guests::booted(&cluster, 1, "web1", 1);
    let notes = ["without KVM", "local services"];
    cluster.ok("instance info web1").says(&notes).says(&["Guest addresses: unknown (no agent is running"]);
    cluster.ok("cluster verify").says(&notes).says(&["0 errors, 0 warnings"]).does_not_say("VNC");

    guests::ask(&cluster, "web1", "ip addr add 192.0.2.7/24 dev eth0; agent\n", "AGENT READY");
    // An emulated agent can miss the short timeout on a busy machine.
    wait_for("info has the address", || cluster.ok("instance info web1").stdout.contains("- 192.0.2.7/24\n"));
    wait_for("the list has the address", || {
        json(&cluster, "instance list -o oper_ips") == json!([{"oper_ips": ["192.0.2.7"]}])
    });

    cluster.ok("instance shutdown --timeout 0 web1");
    cluster.ok("instance modify --net 0:modify,restrict=true -H vnc_bind_address=127.0.0.1 web1");
    cluster.ok("instance start -H use_guest_agent=false web1");
    let port = json(&cluster, "instance list --live -o network_port")[0]["network_port"].as_u64().unwrap();
    let shown = [&format!("vnc to 127.0.0.1:{port} (node node1)"), "without an agent port"];
    cluster.ok("instance info web1").says(&shown).does_not_say("local services");
    cluster.ok("cluster verify").does_not_say("local services").does_not_say("VNC");
}

#[test]
fn the_uefi_variable_store_is_known_wherever_disks_are() {
    let cluster = guests::cluster(2);
    cluster.ok("instance add -t mirror -n node1:node2 -s 4M -o none -H firmware=uefi web1");
    guests::in_sync(&cluster, "web1");
    let info = json(&cluster, "instance info web1");
    let store = &info["firmware_store"];
    assert_eq!((&info["disk.count"], &store["mirrors"][0]["mirror"]), (&json!(1), &json!("in sync")));
    let volumes = cluster.ok("node volumes --live --no-headers --separator : -o node,instance,disk");
    volumes.says(&["node1:web1:efivars\n", "node2:web1:efivars\n"]);
    cluster.ok("node info node2").says(&["replica of efivars of web1"]);
    cluster.ok("cluster verify").says(&["0 errors, 0 warnings"]);

    cluster.ok("instance shutdown --timeout 0 web1");
    fs::remove_file(guests::disk_file(&cluster, "node1", store["uuid"].as_str().unwrap())).unwrap();
    cluster.gnt("cluster verify").exits(1).says(&["missing disk files: efivars of web1"]);
}
