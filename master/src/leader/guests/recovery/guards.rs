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
    let mut changes = handle.nodes.guest_changes();
    // The serial of the configuration and the count of reports, if nothing was due for them.
    let mut settled = None;
    loop {
        tasks::pass();
        let report_count = *changes.borrow_and_update();
        let began = Instant::now();
        if let Some(cluster) = handle.view.cluster()
            && settled != Some((cluster.serial, report_count))
        {
            let inputs = due(&handle, &cluster);
            settled = if inputs.is_empty() { Some((cluster.serial, report_count)) } else { None };
            for (node, reports) in inputs {
                // A request that cannot be answered would only fill the log, or the driver's queue.
                if handle.nodes.not_reached(&node).is_none() && (handle.no_majority)().is_none() {
                    handle.answer(Input::Guards(node, reports)).await;
                }
            }
        }
        sleep((began.elapsed() * 4).clamp(PASS_GAP, PERIOD)).await;
        let _either_is_a_reason = timeout(PERIOD, changes.changed()).await;
    }
}

/// Returns the reports on which the engine will act.
fn due(handle: &ClusterHandle, cluster: &Cluster) -> Vec<(NodeName, Vec<GuardReport>)> {
    let mut states = Vec::new();
    for node in cluster.nodes.keys() {
        if let Some((state, _age)) = handle.nodes.state(node)
            && !state.guards.is_empty()
        {
            states.push((node, state));
        }
    }
    // A cluster without guards needs no index of its instances.
    if states.is_empty() {
        return Vec::new();
    }
    let instances: HashMap<_, _> =
        cluster.instances.values().map(|instance| (instance.uuid, instance)).collect();
    let mut inputs = Vec::new();
    for (node, state) in states {
        let mut reports = Vec::new();
        for wire in &state.guards {
            let Ok(report) = GuardReport::try_from(wire) else { continue };
            let instance = instances.get(&report.instance).copied();
            if report.action(cluster, instance, node).is_some() {
                reports.push(report);
            }
        }
        if !reports.is_empty() {
            inputs.push((node.clone(), reports));
        }
    }
    inputs
}
