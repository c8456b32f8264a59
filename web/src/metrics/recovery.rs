//! Metrics of automatic recovery and maintenance.

use muster_proto::v1::{ClusterInfo, InstanceInfo, NodeInfo, RecoveryInfo};

use super::{Page, state};

pub(super) fn add(page: &mut Page, cluster: &ClusterInfo, nodes: &[NodeInfo], instances: &[InstanceInfo]) {
    page.gauge(
        "recovery_suspended",
        "Whether recovery waits for an operator after a restore or a forced takeover.",
        u8::from(cluster.recovery_suspended),
    );
    let has_stopped = cluster.roll.as_ref().is_some_and(|roll| roll.job.is_none());
    page.gauge("roll_stopped", "Whether a roll has stopped before its end.", u8::from(has_stopped));
    for (mode, help) in [
        ("lost", "Whether the node has been declared lost."),
        ("maintenance", "Whether the node is in maintenance."),
    ] {
        page.of_nodes(&format!("node_{mode}"), help, nodes, |node| Some(u8::from(node.mode == mode)));
    }
    let frozen = |node: &NodeInfo| Some(state(node)?.guests.iter().filter(|guest| guest.frozen).count());
    page.of_nodes(
        "node_guests_frozen",
        "Number of guests that are frozen for lack of a degrade permit.",
        nodes,
        frozen,
    );
    let mut of_guests = |name: &str, help: &str, value: fn(&RecoveryInfo) -> Option<u64>| {
        page.head(name, "gauge", help);
        for instance in instances {
            if let Some(value) = instance.recovery.as_ref().and_then(value) {
                page.line(name, &[("guest", &instance.name)], value);
            }
        }
    };
    of_guests(
        "guest_recoverable",
        "Whether a guest with on_failure=recover has what its recovery needs.",
        |it| Some(it.obstacle.is_none().into()),
    );
    of_guests("guest_recovery_pending", "Whether its recovery is unfinished.", |it| {
        Some(it.waiting_for.is_some().into())
    });
    of_guests("guest_recovered_timestamp_seconds", "Time of its last recovery.", |it| {
        Some(it.recovered_ms? / 1000)
    });
}
