//! Placement, capacity and balancing on real daemons, and as Ganeti's htools judge them.

mod allocators;
mod balancing;
mod capacity;
mod choice;
mod hooks;
mod judged;

use std::collections::BTreeMap;

use crate::harness::cluster::{Cluster, wait_for};

/// Enforces capacity, and leaves each node this much memory for instances. All nodes have the same host.
fn limit_memory(cluster: &Cluster, mib: u64) {
    wait_for("all nodes have reported", || cluster.nodes().iter().all(|node| node.commit_limit.is_some()));
    let total = cluster.nodes()[0].host.as_ref().and_then(|host| host.memory_mib).unwrap();
    let reserve = total - mib - 1;
    cluster.ok(&format!(
        "cluster modify --enforce-capacity yes --ipolicy-vcpu-ratio 1000 --ipolicy-host-memory {reserve}"
    ));
}

fn small_cluster(nodes: u32, mib: u64) -> Cluster {
    let cluster = Cluster::up(nodes);
    limit_memory(&cluster, mib);
    cluster
}

/// Returns the command that adds an instance with 100 MiB of memory.
fn add(name: &str, template: &str, more: &str) -> String {
    format!("instance add -t {template} -s 1M -m 100M -o none --no-start {more} {name}")
}

fn primary(cluster: &Cluster, name: &str) -> String {
    cluster.instance(name).primary
}

/// Counts the primary instances of each node that has any.
fn counts(cluster: &Cluster) -> BTreeMap<String, u64> {
    let mut counts = BTreeMap::new();
    cluster.instances().into_iter().for_each(|instance| *counts.entry(instance.primary).or_default() += 1);
    counts
}
