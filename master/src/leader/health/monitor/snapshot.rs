//! Takes a snapshot of the cluster's health, and detects cheaply when another one is worthwhile.

use std::collections::{BTreeMap, BTreeSet};

use muster_core::{
    model::{Cluster, MainPools, Node, NodeMode},
    names::NodeName,
    problems::Survey,
};
use muster_proto::v1;
use tokio::time::Instant;

use crate::leader::{
    cluster_handle::ClusterHandle,
    events::problems::Snapshot,
    guests::running_guests::RunningGuests,
    health::{
        checks::{Busy, Findings, check, exports::recorded_losses, polled_pools},
        volumes,
    },
    state::LeaderState,
};

/// The inputs whose change triggers a pass.
#[derive(Default, PartialEq, Eq)]
pub(super) struct Inputs {
    pub(super) away: BTreeSet<NodeName>,
    serial: u64,
    guest_changes: u64,
}

impl Inputs {
    pub(super) fn of(handle: &ClusterHandle, cluster: &Cluster) -> Self {
        let reports = |node: &Node| {
            handle.nodes.node(&node.name).is_ok_and(|it| it.not_reached().is_none() && it.state().is_some())
        };
        let away = cluster.nodes.values().filter(|node| node.offline || !reports(node));
        let guest_changes = *handle.nodes.guest_changes().borrow();
        Inputs { away: away.map(|node| node.name.clone()).collect(), serial: cluster.serial, guest_changes }
    }
}

/// Runs the checks that call no node. Also returns the nodes that are away.
pub(crate) fn cached_findings(
    term: &LeaderState,
    cluster: &Cluster,
    running: &RunningGuests,
    busy: &Busy,
) -> (Findings, BTreeSet<NodeName>) {
    let mut away = Inputs::of(&term.handle, cluster).away;
    let mut findings = check(term, cluster, running, busy, |_| true);
    // A node can fail during the checks.
    away.extend(Inputs::of(&term.handle, cluster).away);
    recorded_losses(cluster, &mut findings);
    volumes::findings(term, cluster, busy, &away, &mut findings);
    polled_pools(&term.host_facts, cluster, &away, &mut findings);
    (findings, away)
}

pub(crate) fn snapshot(term: &LeaderState, cluster: &Cluster) -> Snapshot {
    let (taken, busy) = (Instant::now(), Busy::begin(&term.handle.view));
    let running = RunningGuests::new(&term.handle, cluster);
    let (mut findings, away) = cached_findings(term, cluster, &running, &busy);
    findings.all.extend(term.upkeep.checks.get().findings(cluster));
    findings.all.extend(term.upkeep.verification.get().findings.iter().cloned());
    let (mut capacity, mut instances) = (capacity(term, cluster, &away), BTreeMap::new());
    for instance in cluster.instances.values() {
        *instances.entry((instance.project, running.status(cluster, instance).as_str())).or_default() += 1;
        if instance.up && !away.contains(&instance.primary) {
            capacity.vcpus += u64::from(cluster.be_of(instance).vcpus.0);
        }
    }
    Snapshot {
        taken,
        survey: Survey::new(cluster, findings.all, &away, findings.unchecked, |key| {
            term.problems.tracker.load().is_open(key)
        }),
        capacity,
        instances,
    }
}

fn capacity(term: &LeaderState, cluster: &Cluster, away: &BTreeSet<NodeName>) -> v1::ClusterCapacity {
    let (mut sum, pools) = (v1::ClusterCapacity::default(), MainPools::new(cluster));
    for node in cluster.nodes.values() {
        sum.nodes += 1;
        if node.mode() == Some(NodeMode::Maintenance) {
            sum.nodes_in_maintenance += 1;
            continue;
        }
        let Some((state, _)) = term.handle.nodes.state(&node.name).filter(|_| !away.contains(&node.name))
        else {
            continue;
        };
        sum.nodes_up += 1;
        let disk = match pools.added(node) {
            Some(pool) => term.host_facts.space(&node.name, &pool.name).unwrap_or_default(),
            None => v1::DiskSpace { total_mib: state.disk_total_mib, free_mib: state.disk_free_mib },
        };
        for (total, value) in [
            (&mut sum.memory_total_mib, state.memory_total_mib),
            (&mut sum.memory_free_mib, state.memory_free_mib),
            (&mut sum.disk_total_mib, disk.total_mib),
            (&mut sum.disk_free_mib, disk.free_mib),
            (&mut sum.cpus, state.cpus.into()),
        ] {
            *total = total.saturating_add(value);
        }
    }
    sum
}
