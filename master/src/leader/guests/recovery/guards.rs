//! Passes the write guards that nodes report to the engine. A guest's writes may be waiting, so this loop asks no node, and
//! neither a pause nor a drained queue holds it.

use std::{
    collections::HashMap,
    time::{Duration, Instant},
};

use muster_core::{engine::Input, model::Cluster, names::NodeName, recovery::GuardReport};
use muster_host::tasks;
use tokio::time::{sleep, timeout};

use crate::leader::cluster_handle::ClusterHandle;

/// The time after which a permit that may have been lost is sent again.
const PERIOD: Duration = Duration::from_secs(1);
/// The shortest time between two passes.
const PASS_GAP: Duration = Duration::from_millis(50);

/// Handles guards until the daemon stops.
pub(crate) async fn run_guards(handle: ClusterHandle) {
    let (mut changes, mut settled) = (handle.nodes.guest_changes(), None);
    loop {
        tasks::pass();
        let (count, began) = (*changes.borrow_and_update(), Instant::now());
        if let Some(cluster) = handle.view.cluster().filter(|it| settled != Some((it.serial, count))) {
            let inputs = due(&handle, &cluster);
            settled = inputs.is_empty().then_some((cluster.serial, count));
            // A request that cannot be answered would only fill the log, or the driver's queue.
            let can_answer = |node: &NodeName| {
                handle.nodes.not_reached(node).is_none() && (handle.no_majority)().is_none()
            };
            for (node, reports) in inputs.into_iter().filter(|(node, _)| can_answer(node)) {
                handle.answer(Input::Guards(node, reports)).await;
            }
        }
        sleep((began.elapsed() * 4).clamp(PASS_GAP, PERIOD)).await;
        let _either_is_a_reason = timeout(PERIOD, changes.changed()).await;
    }
}

/// Returns the reports on which the engine will act.
fn due(handle: &ClusterHandle, cluster: &Cluster) -> Vec<(NodeName, Vec<GuardReport>)> {
    let states = cluster.nodes.keys().filter_map(|node| Some((node, handle.nodes.state(node)?.0)));
    let states: Vec<_> = states.filter(|(_, state)| !state.guards.is_empty()).collect();
    if states.is_empty() {
        return Vec::new();
    }
    let instances: HashMap<_, _> =
        cluster.instances.values().map(|instance| (instance.uuid, instance)).collect();
    let inputs = states.into_iter().filter_map(|(node, state)| {
        let reports = state.guards.iter().filter_map(|wire| GuardReport::try_from(wire).ok());
        let is_due =
            |it: &GuardReport| it.action(cluster, instances.get(&it.instance).copied(), node).is_some();
        let reports: Vec<_> = reports.filter(is_due).collect();
        (!reports.is_empty()).then(|| (node.clone(), reports))
    });
    inputs.collect()
}
