//! Judges the load in a node's report. Findings, listings and metrics all show this verdict.

use std::sync::Arc;

use muster_core::{model::Node, starvation::Threshold};
use muster_proto::v1;

use super::NodeRegistry;

/// Returns a node's last report, unless the node is offline or not reached: an old load would be misleading.
pub(crate) fn current_report(nodes: &NodeRegistry, node: &Node) -> Option<Arc<v1::NodeState>> {
    let (state, _) = nodes.state(&node.name)?;
    (!node.offline && nodes.not_reached(&node.name).is_none()).then_some(state)
}

fn is_sustained(stall: Option<v1::Stall>, threshold: Threshold) -> bool {
    stall.is_some_and(|stall| threshold.is_sustained(stall.high_s))
}

/// Whether a guest has been waiting for a CPU too much, for too long.
pub(crate) fn is_starved(guest: &v1::GuestState) -> bool {
    is_sustained(guest.stats.as_ref().and_then(|stats| stats.load?.cpu_wait), Threshold::CPU_WAIT)
}

/// Returns the texts of a node's findings, one for each resource that it lacks. A text contains no measurement, so
/// it stays the same while its problem is open.
pub(crate) fn starvation(state: &v1::NodeState) -> Vec<String> {
    let Some(load) = &state.load else { return Vec::new() };
    let resources = [
        ("CPU time", load.cpu_pressure, Threshold::CPU_PRESSURE, state.guests.iter().any(is_starved)),
        ("memory", load.memory_pressure, Threshold::MEMORY_PRESSURE, false),
        ("disk I/O", load.io_pressure, Threshold::IO_PRESSURE, false),
    ];
    let findings = resources.into_iter().filter_map(|(resource, pressure, threshold, starves_guests)| {
        let minutes = threshold.minutes;
        let text = || format!("overloaded: short of {resource} for more than {minutes} minutes");
        (starves_guests || is_sustained(pressure, threshold)).then(text)
    });
    findings.collect()
}
