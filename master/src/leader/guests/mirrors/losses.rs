//! Passes the replicas that are out of sync to the engine, which commits that without a job.
//!
//! The last report of a node counts even if the node has died since: that is when a failover depends on it.

use std::{
    collections::{BTreeSet, HashMap, HashSet},
    sync::Arc,
    time::{Duration, Instant},
};

use muster_core::{
    calls::{Call, MirrorStatus, NodeCall},
    engine::{Input, ReplicaLoss},
    model::{Cluster, CopyState, Instance, Mirror},
    names::NodeName,
};
use muster_host::tasks;
use muster_proto::v1;
use tokio::time::{sleep, timeout};
use uuid::Uuid;

use super::observed::mirrors_of;
use crate::leader::{cluster_handle::ClusterHandle, reconcile::NodeStates};

/// The longest and the shortest time between two passes.
const PERIOD: Duration = Duration::from_secs(1);
const PASS_GAP: Duration = Duration::from_millis(50);
/// How long a node has to correct its report. One that was gathered while a guest stopped can lack its mirrors.
const CORRECTION_LIMIT: Duration = Duration::from_secs(1);

/// A replica whose recorded state is too good.
struct Suspect<'a> {
    instance: &'a Instance,
    replica: &'a Mirror,
    state: CopyState,
    witness: &'a NodeName,
}

/// Records losses until the daemon stops.
pub(crate) async fn run_loss_recorder(handle: ClusterHandle) {
    let mut changes = handle.nodes.guest_changes();
    loop {
        tasks::pass();
        changes.mark_unchanged();
        let began = Instant::now();
        // Before the reports, which must not be older than the configuration.
        let cluster = handle.view.cluster().filter(|it| it.hypervisor.writes_to_disks());
        if let Some(cluster) = cluster.filter(|_| (handle.no_majority)().is_none()) {
            pass(&handle, &cluster).await;
        }
        sleep((began.elapsed() * 4).clamp(PASS_GAP, PERIOD)).await;
        let _either_is_a_reason = timeout(PERIOD, changes.changed()).await;
    }
}

async fn pass(handle: &ClusterHandle, cluster: &Cluster) {
    let cached = |node: &NodeName| Some((node.clone(), handle.nodes.state(node)?.0));
    let first: NodeStates = cluster.nodes.keys().filter_map(cached).collect();
    let suspects = suspects(handle, cluster, &first);
    if suspects.is_empty() {
        return;
    }
    let witnesses = Vec::from_iter(BTreeSet::from_iter(suspects.iter().map(|it| it.witness.clone())));
    // A task of its own, so that a late answer is still stored.
    let asked = tokio::spawn({
        let (nodes, witnesses) = (handle.nodes.clone(), witnesses.clone());
        async move { nodes.refresh_live(&witnesses).await }
    });
    let _silence_corrects_nothing = timeout(CORRECTION_LIMIT, asked).await;
    let mut second = first.clone();
    second.extend(witnesses.iter().filter_map(cached));
    let suspected: HashSet<Uuid> = suspects.iter().map(|it| it.replica.volume.name).collect();
    let mut losses = Vec::new();
    for Suspect { instance, replica, state, witness } in self::suspects(handle, cluster, &second) {
        // An old list of files may predate the replica.
        let is_current = *witness == instance.primary || !Arc::ptr_eq(&first[witness], &second[witness]);
        if is_current && suspected.contains(&replica.volume.name) {
            tracing::warn!(instance = %instance.name, node = %replica.node, state = state.as_str(), "a replica is out of sync");
            losses.push(ReplicaLoss::new(instance, replica.volume.name, state));
        }
    }
    if !losses.is_empty() {
        handle.answer(Input::ReplicasLost(losses)).await;
    }
}

fn suspects<'a>(handle: &ClusterHandle, cluster: &'a Cluster, states: &NodeStates) -> Vec<Suspect<'a>> {
    let (mut guests, mut files) = (HashMap::new(), HashSet::new());
    for (node, state) in states {
        guests.extend(
            state.guests.iter().filter_map(|it| Some(((node, Uuid::try_parse(&it.instance_uuid).ok()?), it))),
        );
        files.extend(state.disks.iter().filter_map(|it| Uuid::try_parse(&it.uuid).ok()));
    }
    let is_missing = |Mirror { node, volume, .. }: &Mirror| {
        volume.is_in_storage_dir()
            && !files.contains(&volume.name)
            && states.get(node).is_some_and(|state| state.problems.is_empty())
            && handle.nodes.not_reached(node).is_none()
    };
    let launching = launching(handle);
    let mut found = Vec::new();
    for instance in cluster.instances.values() {
        let guest = guests
            .get(&(&instance.primary, instance.uuid))
            .filter(|it| it.generation >= instance.generation && !launching.contains(&instance.uuid));
        for replica in instance.replicas() {
            let (witness, state) = if instance.up {
                (&instance.primary, guest.and_then(|it| observed(it, replica)))
            } else {
                (&replica.node, is_missing(replica).then_some(CopyState::Inconsistent))
            };
            found.extend(state.filter(|it| *it > replica.state).map(|state| Suspect {
                instance,
                replica,
                state,
                witness,
            }));
        }
    }
    found
}

/// Lists the guests that jobs are launching paused. Until QEMU answers, their nodes report them as running without mirrors.
fn launching(handle: &ClusterHandle) -> HashSet<Uuid> {
    let jobs = handle.view.jobs();
    let guests = jobs.iter().filter_map(|view| {
        let call = view.job.present_call()?;
        call.file().filter(|_| matches!(call, Call::Node(_, NodeCall::GuestStart { paused: true, .. })))
    });
    guests.collect()
}

/// Returns the best state that a replica can have, by the report on its guest.
fn observed(guest: &v1::GuestState, replica: &Mirror) -> Option<CopyState> {
    let state = match mirrors_of(guest).get(&replica.volume.name).map(|it| it.status) {
        Some(MirrorStatus::Ready) => return None,
        Some(MirrorStatus::Syncing) => CopyState::Inconsistent,
        Some(MirrorStatus::Broken) | None => CopyState::Stale,
    };
    let counts = match guest.state() {
        v1::RunState::Running
        | v1::RunState::ShutDown
        | v1::RunState::Crashed
        | v1::RunState::HostShutdown => true,
        // A start, a shutdown and a migration pause the guest while its mirrors begin or end in order.
        v1::RunState::Paused => guest.io_error.is_some() || guest.frozen,
        v1::RunState::Unspecified | v1::RunState::Stopped => false,
    };
    counts.then_some(state)
}

#[cfg(test)]
mod tests {
    use muster_core::ops::examples;
    use v1::{MirrorStatus::*, RunState};

    use super::*;

    #[test]
    fn a_mirror_that_ends_in_order_is_not_a_loss() {
        let cluster = examples::in_sync("mail1");
        let replica = cluster.instances.values().flat_map(Instance::replicas).next().unwrap();
        for (run, frozen, mirror, expected) in [
            (RunState::Running, false, Some(Ready), None),
            (RunState::Running, false, Some(Broken), Some(CopyState::Stale)),
            (RunState::Running, false, None, Some(CopyState::Stale)),
            (RunState::Running, false, Some(Syncing), Some(CopyState::Inconsistent)),
            (RunState::Crashed, false, Some(Ready), None),
            (RunState::Crashed, false, Some(Broken), Some(CopyState::Stale)),
            (RunState::Paused, false, Some(Broken), None),
            (RunState::Paused, true, Some(Broken), Some(CopyState::Stale)),
        ] {
            let copy_uuid = replica.volume.name.to_string();
            let mirrors = Vec::from_iter(mirror.map(|it| v1::MirrorState {
                copy_uuid,
                status: it.into(),
                ..Default::default()
            }));
            let guest = v1::GuestState { state: run.into(), frozen, mirrors, ..Default::default() };
            assert_eq!(observed(&guest, replica), expected, "{run:?} {mirror:?}");
        }
    }
}
