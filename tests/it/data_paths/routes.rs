//! Data goes from node to node, and through the master only if it must.

use std::fs;

use super::{
    IMPORT, MIB, add_with_data, assert_copy, disk, in_network, number_after, on_own_network, process, traffic,
};
use crate::harness::{
    cluster::{Cluster, wait_for},
    node_programs::is_online,
};

const DATA_MIB: u64 = 100;
const RELAYED: &str = "the data passed through the master, because";

/// Runs a command, and returns the bytes that the master has written meanwhile, to sockets and to its store.
fn written_by_master(cluster: &Cluster, line: &str, warning: Option<&str>) -> u64 {
    let written = || number_after(&process(cluster, "master").join("io"), "wchar:");
    let (before, output) = (written(), cluster.ok(line));
    match warning {
        Some(warning) => output.says(&[RELAYED, warning]),
        None => output.does_not_say(RELAYED),
    };
    written() - before
}

#[test]
fn the_master_carries_less_than_a_hundredth_of_any_copy() {
    let cluster = Cluster::up(3);
    let expected = add_with_data(&cluster, DATA_MIB);
    let is_direct = |line: &str| {
        let written = written_by_master(&cluster, line, None);
        assert!(written < DATA_MIB * MIB / 100, "{line}: {written} bytes");
    };
    is_direct("backup export -n node3 web1");
    is_direct(&format!("{IMPORT} -n node2 plain"));
    is_direct("backup export -n node3 --incremental web1");
    is_direct(&format!("{IMPORT} -n node2 --generation 1 generation"));
    is_direct("instance move -f -n node3 web1");
    is_direct("instance clone -n node2 web1 clone");
    cluster.ok(&format!("os add data {}", expected.display()));
    is_direct("instance add -t file -n node2 -s 256M -o data --no-cloud-init --no-start installed");
    assert!(cluster.log("node2").matches("received an image").count() >= 4, "node2 had the image already");
    for instance in ["web1", "plain", "generation", "clone", "installed"] {
        assert_copy(&disk(&cluster, instance), &expected);
    }
}

#[test]
fn a_copy_within_a_node_uses_no_network_and_one_between_two_the_replication_network() {
    let cluster = on_own_network(&[]);
    let (expected, before) = (add_with_data(&cluster, 32), traffic(&cluster));
    cluster.ok("backup export -n node2 --incremental web1");
    cluster.ok("backup import -t file -n node2 --src-node node2 --src-dir web1 --no-start copy");
    assert!(traffic(&cluster) - before < 4 * MIB, "{} bytes", traffic(&cluster) - before);
    assert_copy(&disk(&cluster, "copy"), &expected);

    cluster.ok("node modify --secondary-ip 127.9.9.2 node2");
    let job = cluster.submit("instance move -f -n node3 --bwlimit 1M copy");
    wait_for("node2 has a connection at its secondary address", || {
        let table = fs::read_to_string(process(&cluster, "node1").join("net/tcp")).unwrap();
        let mut rows = table.lines().map(|line| Vec::from_iter(line.split_whitespace()));
        rows.any(|row| row[1].starts_with("0209097F:") && row[3] == "01")
    });
    cluster.ok(&format!("job cancel {job}"));
}

#[test]
fn the_master_relays_for_nodes_that_cannot_reach_each_other_and_says_so() {
    let cluster = on_own_network(&[]);
    let expected = add_with_data(&cluster, 16);
    let inside = |line: &str| in_network(&cluster, line);
    inside("ip address add 192.0.2.2/32 dev lo");
    cluster.ok("node modify --secondary-ip 192.0.2.2 node2");
    is_online(&cluster, 2);

    inside("ip address del 192.0.2.2/32 dev lo");
    let written =
        written_by_master(&cluster, "backup export -n node3 web1", Some("node2 cannot listen on 192.0.2.2"));
    assert!(written > 16 * MIB, "the measure of the other test sees a relay: {written} bytes");

    // Now node2 can listen, but the namespace has no route to that address.
    inside("sh -c 'echo 1 >/proc/sys/net/ipv4/ip_nonlocal_bind'");
    written_by_master(
        &cluster,
        "instance move -f -n node3 web1",
        Some("node3 cannot connect to node2: 192.0.2.2:"),
    );
    assert_copy(&disk(&cluster, "web1"), &expected);
}
