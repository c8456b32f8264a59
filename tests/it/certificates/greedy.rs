//! Callers that take all they can get: everybody else is served as before.

use std::fs;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures::StreamExt;
use futures::stream::{self, FuturesUnordered};
use muster_core::engine::RUNNING_ON_NODE_MAX;
use muster_proto::transport::{CONNECTIONS_MAX, ClientRole, HANDSHAKES_MAX, LIST_ITEMS_MAX, TlsState};
use muster_proto::v1::ListInstancesRequest;
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::task::JoinHandle;
use tonic::transport::Channel;
use tonic::{Code, Request, Status};
use tonic_prost::ProstCodec;

use super::doors::{Door, Doors, HEALTH, Shown};
use crate::harness::cluster::{Cluster, wait_for};

/// Just below what a server reads.
const MESSAGE_BYTES: usize = 4_000_000;
/// Messages that are sent at once, and of which only some find room.
const MESSAGES: usize = 24;
/// The others are more than one caller's calls may hold.
const MESSAGES_REFUSED: usize = 3;
/// How much a master's memory may grow for one caller: what its calls may hold, and as much again for what is made of it.
const GROWTH_KIB_MAX: u64 = 192 * 1024;

/// As many connections as a server shakes hands with at a time, on which nothing is ever said; one that is closed is made again.
/// They end with the value.
struct Silence(Vec<JoinHandle<()>>);

impl Silence {
    fn at(doors: &Doors<'_>, door: Door) -> Self {
        let (address, made) = (doors.address(door), Arc::new(AtomicUsize::new(0)));
        let tasks = (0..HANDSHAKES_MAX).map(|_| doors.runtime.spawn(say_nothing(address, made.clone())));
        let silence = Silence(tasks.collect());
        wait_for("half of them are there", || made.load(Ordering::Relaxed) >= HANDSHAKES_MAX / 2);
        silence
    }
}

impl Drop for Silence {
    fn drop(&mut self) {
        self.0.iter().for_each(JoinHandle::abort);
    }
}

async fn say_nothing(address: SocketAddr, made: Arc<AtomicUsize>) {
    loop {
        if let Ok(mut stream) = TcpStream::connect(address).await {
            made.fetch_add(1, Ordering::Relaxed);
            drop(stream.read(&mut [0]).await);
        }
    }
}

/// Sends a list of names, and never says that it was the only one: the server waits for more.
async fn unfinished(channel: Channel, names: Vec<String>) -> Result<(), Status> {
    let mut client = tonic::client::Grpc::new(channel);
    client.ready().await.map_err(|error| Status::from_error(Box::new(error)))?;
    let long = ListInstancesRequest { names, live: false, ask_agents: false };
    let messages = stream::iter([long]).chain(stream::pending());
    let codec = ProstCodec::<ListInstancesRequest, ()>::default();
    let method = "/muster.v1.QueryService/ListInstances".parse().unwrap();
    client.client_streaming(Request::new(messages), method, codec).await.map(drop)
}

fn memory_kib(cluster: &Cluster) -> u64 {
    let pid = fs::read_to_string(cluster.dir().join("master/masterd.pid")).unwrap();
    let status = fs::read_to_string(format!("/proc/{}/status", pid.trim())).unwrap();
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:")).unwrap();
    line.trim().trim_end_matches(" kB").parse().unwrap()
}

fn fill_memory(doors: &Doors<'_>, own: &TlsState, names: &[String], expected: Code) {
    let before = memory_kib(doors.cluster);
    let channel = doors.connect(Door::Master, own).unwrap();
    let mut calls: FuturesUnordered<_> =
        (0..MESSAGES).map(|_| unfinished(channel.clone(), names.to_vec())).collect();
    for _ in 0..MESSAGES_REFUSED {
        let refused = doors.wait(calls.next()).unwrap().unwrap_err();
        assert_eq!(refused.code(), expected, "{refused}");
    }
    let growth = memory_kib(doors.cluster).saturating_sub(before);
    assert!(growth < GROWTH_KIB_MAX, "the master's memory grew by {growth} KiB");
}

/// Jobs on a node whose scripts hang hold up neither other nodes nor what helps against it.
fn hang(cluster: &Cluster) {
    cluster.ok("instance add -t diskless -n node1 -m 64M -o none --no-start healthy");
    let names: Vec<String> = (0..=RUNNING_ON_NODE_MAX).map(|number| format!("hung{number}")).collect();
    for name in &names {
        cluster.ok(&format!("instance add -t diskless -n node2 -m 64M -o none --no-start {name}"));
    }
    cluster.script(2, "instance-modify-pre.d", "10-guard", "exec sleep 300");
    let jobs: Vec<u64> =
        names.iter().map(|name| cluster.submit(&format!("instance modify -m 80M {name}"))).collect();
    cluster
        .ok(&format!("job info {}", jobs[RUNNING_ON_NODE_MAX]))
        .says(&["one of 10 running jobs on instances of node2 to finish"]);
    cluster.ok("instance modify -m 80M healthy");
    cluster.ok("cluster modify --hook-timeout-max 20h");
    cluster.ok("node modify --offline yes node2");
}

/// Limits are per address and per certificate. With a shared pool of TLS handshakes, idle connections would
/// make a node unreachable, which skips its guards.
#[test]
fn who_takes_all_there_is_harms_only_itself() {
    let cluster = Cluster::up(2);
    let doors = Doors::new(&cluster);
    let greedy = doors.client("greedy", ClientRole::Reader);
    let other = Shown::Certificate(doors.client("other", ClientRole::Reader));
    cluster.ok("instance add -t diskless -n node2 -m 64M -o none --no-start web1");
    cluster.script(2, "instance-modify-pre.d", "10-guard", "exit 1");

    // A new master has no connection to the node yet, and the node's guard is asked all the same.
    cluster.devcluster(&["kill", "master"]).exits(0);
    let silence = Silence::at(&doors, Door::Node(2));
    cluster.devcluster(&["start", "master"]).exits(0);
    cluster.gnt("instance modify -m 80M web1").exits(1).says(&["denied by hooks on node2"]);
    drop(silence);

    let silence = Silence::at(&doors, Door::Master);
    assert_eq!(doors.outcome(Door::Master, &other, HEALTH), "answered");
    drop(silence);

    let open: Vec<_> = (0..CONNECTIONS_MAX).map(|_| doors.connect(Door::Master, &greedy).unwrap()).collect();
    assert!(doors.connect(Door::Master, &greedy).is_err());
    assert_eq!(doors.outcome(Door::Master, &other, HEALTH), "answered");
    cluster.ok("node list");
    drop(open);
    wait_for("there is room again", || doors.connect(Door::Master, &greedy).is_ok());

    fill_memory(&doors, &greedy, &["x".repeat(MESSAGE_BYTES)], Code::ResourceExhausted);
    // Short on the wire, and long in memory. A reader for each, whose share is unused.
    for (items, expected) in
        [(LIST_ITEMS_MAX, Code::ResourceExhausted), (LIST_ITEMS_MAX + 1, Code::OutOfRange)]
    {
        let reader = doors.client(&format!("items{items}"), ClientRole::Reader);
        fill_memory(&doors, &reader, &vec![String::new(); items], expected);
    }
    assert_eq!(doors.outcome(Door::Master, &other, HEALTH), "answered");
    cluster.ok("node list");
    hang(&cluster);
}
