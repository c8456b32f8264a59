//! A replica's server replies to each write at once.

use std::fs;

use rustix::{
    net::{getpeername, sockopt::tcp_nodelay},
    process::{PidfdFlags, PidfdGetfdFlags, pidfd_getfd, pidfd_open},
};

use crate::{
    harness::guests::{cluster, in_sync, processes_on},
    storage_lab::is_root,
};

/// With Nagle's algorithm, the second of two replies waits 40 ms for a delayed ACK.
#[test]
fn the_connections_of_a_replica_have_tcp_nodelay() {
    if !is_root() {
        return;
    }
    let cluster = cluster(2);
    cluster.ok("instance add -t mirror -n node1:node2 -s 1M -m 32M --no-nics -o none web1");
    in_sync(&cluster, "web1");
    let server = processes_on(&cluster, 2)[0];
    let handle = pidfd_open(server, PidfdFlags::empty()).unwrap();
    let flags: Vec<bool> = fs::read_dir(format!("/proc/{}/fd", server.as_raw_nonzero()))
        .unwrap()
        .filter_map(|entry| entry.ok()?.file_name().to_str()?.parse().ok())
        .filter_map(|fd| pidfd_getfd(&handle, fd, PidfdGetfdFlags::empty()).ok())
        .filter_map(|socket| getpeername(&socket).and(tcp_nodelay(&socket)).ok())
        .collect();
    assert!(!flags.is_empty() && !flags.contains(&false), "{flags:?}");
}
