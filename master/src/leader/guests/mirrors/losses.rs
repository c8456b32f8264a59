//! Passes the replicas that are out of sync to the engine, which commits that without a job.
//!
//! A *loss* is a replica whose recorded state is better than a node's report allows. A *suspect* is a loss that has been seen
//! in one report. Its *witness* is the node whose report shows it: the primary of an instance that is up, and otherwise the
//! replica's own node. Each pass finds the suspects, lets their witnesses report again, and records those that remain.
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
        // The configuration is read before the reports, which must not be older than it.
        if let Some(cluster) = handle.view.cluster() {
            pass(&handle, &cluster).await;
        }
        sleep((began.elapsed() * 4).clamp(PASS_GAP, PERIOD)).await;
        let _either_is_a_reason = timeout(PERIOD, changes.changed()).await;
    }
}

async fn pass(handle: &ClusterHandle, cluster: &Cluster) {
    // Simulated guests write nothing that a replica could miss.
    if !cluster.hypervisor.writes_to_disks() {
        return;
    }
    // Without a majority, a loss could not be committed.
    if (handle.no_majority)().is_some() {
        return;
    }
    let first_reports = cached_reports(handle, cluster.nodes.keys());
    let first_suspects = suspects(handle, cluster, &first_reports);
    if first_suspects.is_empty() {
        return;
    }

    let witnesses = BTreeSet::from_iter(first_suspects.iter().map(|suspect| suspect.witness));
    ask_again(handle, &witnesses).await;
    let mut second_reports = first_reports.clone();
    second_reports.extend(cached_reports(handle, witnesses));

    let suspected =
        HashSet::<Uuid>::from_iter(first_suspects.iter().map(|suspect| suspect.replica.volume.name));
    let mut losses = Vec::new();
    for Suspect { instance, replica, state, witness } in suspects(handle, cluster, &second_reports) {
        // Its witness has had no chance to correct this report. The next pass gives it one.
        if !suspected.contains(&replica.volume.name) {
            continue;
        }
        // A primary's last word counts, but an old list of files may predate the replica.
        let has_reported_again = !Arc::ptr_eq(&first_reports[witness], &second_reports[witness]);
        if *witness != instance.primary && !has_reported_again {
            continue;
        }
        tracing::warn!(instance = %instance.name, node = %replica.node, state = state.as_str(), "a replica is out of sync");
        losses.push(ReplicaLoss::new(instance, replica.volume.name, state));
    }
    if !losses.is_empty() {
        handle.answer(Input::ReplicasLost(losses)).await;
    }
}

/// Returns the last report of each of these nodes that has made one.
fn cached_reports<'a>(handle: &ClusterHandle, nodes: impl IntoIterator<Item = &'a NodeName>) -> NodeStates {
    let mut reports = NodeStates::new();
    for node in nodes {
        if let Some((report, _age)) = handle.nodes.state(node) {
            reports.insert(node.clone(), report);
        }
    }
    reports
}

/// Asks nodes for a new report, and waits briefly for them.
async fn ask_again(handle: &ClusterHandle, witnesses: &BTreeSet<&NodeName>) {
    let nodes = handle.nodes.clone();
    let witnesses = Vec::from_iter(witnesses.iter().copied().cloned());
    // A task of its own, so that a late answer is still stored.
    let asked = tokio::spawn(async move { nodes.refresh_live(&witnesses).await });
    let _silence_corrects_nothing = timeout(CORRECTION_LIMIT, asked).await;
}

/// The guests and files in the nodes' reports, indexed.
struct Reported<'a> {
    reports: &'a NodeStates,
    guests: HashMap<(&'a NodeName, Uuid), &'a v1::GuestState>,
    files: HashSet<Uuid>,
    launching: HashSet<Uuid>,
}

impl<'a> Reported<'a> {
    fn new(handle: &ClusterHandle, reports: &'a NodeStates) -> Self {
        let mut guests = HashMap::new();
        let mut files = HashSet::new();
        for (node, report) in reports {
            for guest in &report.guests {
                if let Ok(instance) = Uuid::try_parse(&guest.instance_uuid) {
                    guests.insert((node, instance), guest);
                }
            }
            files.extend(report.disks.iter().filter_map(|disk| Uuid::try_parse(&disk.uuid).ok()));
        }
        Reported { reports, guests, files, launching: launching(handle) }
    }

    /// Returns the primary's report on an instance's guest, if that says anything about its replicas.
    fn guest_of(&self, instance: &'a Instance) -> Option<&'a v1::GuestState> {
        let guest = self.guests.get(&(&instance.primary, instance.uuid))?;
        // An older guest is left over from before a failover.
        if guest.generation < instance.generation || self.launching.contains(&instance.uuid) {
            return None;
        }
        Some(guest)
    }

    /// Whether a replica's node has shown that it lacks the replica's file.
    fn is_missing(&self, handle: &ClusterHandle, replica: &Mirror) -> bool {
        // A report lists no other pools.
        if !replica.volume.is_in_storage_dir() || self.files.contains(&replica.volume.name) {
            return false;
        }
        let Some(report) = self.reports.get(&replica.node) else { return false };
        // A node with problems may have listed only some of its files, and the list of an unreachable node is outdated.
        report.problems.is_empty() && handle.nodes.not_reached(&replica.node).is_none()
    }
}

fn suspects<'a>(handle: &ClusterHandle, cluster: &'a Cluster, reports: &NodeStates) -> Vec<Suspect<'a>> {
    let reported = Reported::new(handle, reports);
    let mut found = Vec::new();
    for instance in cluster.instances.values() {
        for replica in instance.replicas() {
            let suspect = if instance.up {
                let Some(guest) = reported.guest_of(instance) else { continue };
                let Some(state) = observed(guest, replica) else { continue };
                Suspect { instance, replica, state, witness: &instance.primary }
            } else if reported.is_missing(handle, replica) {
                Suspect { instance, replica, state: CopyState::Inconsistent, witness: &replica.node }
            } else {
                continue;
            };
            // States are ordered from good to bad. Only a job may record a better one.
            if suspect.state > replica.state {
                found.push(suspect);
            }
        }
    }
    found
}

/// Lists the guests that jobs are launching paused. Until QEMU answers, their nodes report them as running without mirrors.
fn launching(handle: &ClusterHandle) -> HashSet<Uuid> {
    let mut guests = HashSet::new();
    for view in handle.view.jobs().iter() {
        if let Some(call @ Call::Node(_, NodeCall::GuestStart { paused: true, .. })) = view.job.present_call()
        {
            guests.extend(call.file());
        }
    }
    guests
}

/// Returns the best state that a replica can have, by the report on its guest. `None` if the report shows no loss.
fn observed(guest: &v1::GuestState, replica: &Mirror) -> Option<CopyState> {
    let may_have_written = match guest.state() {
        v1::RunState::Running
        | v1::RunState::ShutDown
        | v1::RunState::Crashed
        | v1::RunState::HostShutdown => true,
        // A start, a shutdown and a migration pause the guest while its mirrors begin or end in order.
        v1::RunState::Paused => guest.io_error.is_some() || guest.frozen,
        v1::RunState::Unspecified | v1::RunState::Stopped => false,
    };
    if !may_have_written {
        return None;
    }
    match mirrors_of(guest).get(&replica.volume.name).map(|mirror| mirror.status) {
        Some(MirrorStatus::Ready) => None,
        Some(MirrorStatus::Syncing) => Some(CopyState::Inconsistent),
        Some(MirrorStatus::Broken) | None => Some(CopyState::Stale),
    }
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
