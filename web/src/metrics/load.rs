//! The load of each node. A value that a node does not know has no series.

use muster_client::fields::{PRESSURES, load_average};
use muster_proto::v1::NodeInfo;

use super::{Page, ratio, state};

pub(super) fn add(page: &mut Page, nodes: &[NodeInfo]) {
    page.of_nodes("node_cpus", "Number of logical CPUs.", nodes, |it| Some(state(it)?.cpus));
    let help = "Number of vCPUs of the node's primary instances.";
    page.of_nodes("node_assigned_vcpus", help, nodes, |it| Some(it.committed?.vcpus));
    let help = "Share of the CPUs' time that was in use, averaged over a minute.";
    page.of_nodes("node_cpu_usage_ratio", help, nodes, |it| it.load?.cpu_permille.map(ratio));
    page.of_nodes("node_load1", "Load average of one minute.", nodes, load_average);
    let help = "Whether the node or its guests have been short of a resource for minutes.";
    page.of_nodes("node_overloaded", help, nodes, |it| it.load.map(|_| u8::from(!it.starvation.is_empty())));
    let name = "node_pressure_ratio";
    page.head(name, "gauge", "Share of time in which tasks waited for a resource, averaged over a minute.");
    for node in nodes {
        for (resource, _, pressure) in PRESSURES {
            if let Some(stall) = node.load.and_then(pressure) {
                page.line(name, &[("node", &node.name), ("resource", resource)], ratio(stall.permille));
            }
        }
    }
}
