//! Idle connections without a certificate to a replica's port, more than its server accepts.

use std::{
    fs,
    io::Read,
    net::{SocketAddr, TcpStream},
    time::Duration,
};

use rustix::process::{Resource, Rlimit, Signal, getrlimit, kill_process, setrlimit};

use crate::harness::{
    cluster::{Cluster, wait_for, wait_until},
    guests::{ask, booted, cluster, copies_are_identical, in_sync, last_ack, processes_on, writes_past},
};

/// More than a server accepts.
const CONNECTIONS: usize = 1000;
/// Longer than the primary waits for a sign of life.
const OBSERVED: Duration = Duration::from_secs(5);

/// Returns the address at which node2 serves its only replica.
fn server_address(cluster: &Cluster) -> SocketAddr {
    let folder =
        fs::read_dir(cluster.node_dir(2).join("state/node/serving")).unwrap().next().unwrap().unwrap();
    let record = fs::read(folder.path().join("serving.json")).unwrap();
    let record: serde_json::Value = serde_json::from_slice(&record).unwrap();
    format!("{}:{}", record["listen"].as_str().unwrap(), record["port"]).parse().unwrap()
}

/// Opens connections until the server greets no more.
fn saturate(at: SocketAddr) -> Vec<TcpStream> {
    let maximum = getrlimit(Resource::Nofile).maximum;
    setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum }).unwrap();
    let idle: Vec<TcpStream> = (0..CONNECTIONS).map(|_| TcpStream::connect(at).unwrap()).collect();
    let mut last = idle.last().unwrap();
    last.set_read_timeout(Some(Duration::from_millis(200))).unwrap();
    assert!(last.read(&mut [0]).is_err(), "the server is not saturated");
    idle
}

fn is_cut_off(cluster: &Cluster) -> bool {
    cluster.log("node1").contains("disconnecting the replica")
}

mod long {
    use super::*;

    #[test]
    fn idle_connections_do_not_make_a_replica_stale_or_hide_a_hang() {
        let cluster = cluster(2);
        cluster.ok("instance add -t mirror -n node1:node2 -s 16M -m 96M -o tiny web1");
        booted(&cluster, 1, "web1", 1);
        in_sync(&cluster, "web1");
        let at = server_address(&cluster);

        // The guest writes nothing, so the mirror shows no progress.
        let idle = saturate(at);
        assert!(!wait_until(OBSERVED, || is_cut_off(&cluster)), "{}", cluster.log("node1"));
        drop(idle);
        let idle = saturate(at);
        let server = processes_on(&cluster, 2)[0];
        kill_process(server, Signal::STOP).unwrap();
        wait_for("the server that hangs is cut off", || is_cut_off(&cluster));
        let _may_be_replaced = kill_process(server, Signal::CONT);
        wait_for("the master has begun a resync", || cluster.ok("job list").stdout.contains("MIRRORS_SYNC"));
        in_sync(&cluster, "web1");
        drop(idle);

        ask(&cluster, "web1", "record on\n", "ACK 3");
        let at = server_address(&cluster);
        let _idle = saturate(at);
        let cuts = || cluster.log("node1").matches("disconnecting the replica").count();
        let before = cuts();
        assert!(!wait_until(OBSERVED, || cuts() > before), "{}", cluster.log("node1"));
        writes_past(&cluster, 1, "web1", last_ack(&cluster, 1, "web1") + 2);
        cluster.ok("instance shutdown web1");
        cluster.ok("instance info web1").says(&["consistent"]).does_not_say("stale");
        copies_are_identical(&cluster, "web1");
    }
}
