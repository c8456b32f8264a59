//! The status of instances and nodes, in words and colours.

use maud::{Markup, html};
use muster_client::{fields, words::text::size};
use muster_proto::v1::{InstanceInfo, NodeInfo};

use super::{Severity, badge, link, links, table};

/// The state in words. What should be and what is are one matter where they agree.
pub(crate) fn of_instance(instance: &InstanceInfo) -> (Severity, &'static str) {
    match instance.status.as_str() {
        "running" if instance.degraded => (Severity::Warning, "running, replica out of sync"),
        "running" if fields::is_starved(instance) => (Severity::Warning, "running, starved of CPU"),
        "paused" => match fields::io_error(instance) {
            Some(error) if error.no_space => (Severity::Bad, "paused, storage full"),
            Some(_) => (Severity::Bad, "paused, I/O error"),
            None => (Severity::Warning, "paused"),
        },
        "ERROR_down" if fields::is_down_with_host(instance) => (Severity::Bad, "shut down with its host"),
        status => of_keyword(status).unwrap_or((Severity::Warning, "unknown")),
    }
}

/// Translates a value of an instance's field `status`.
pub(crate) fn of_keyword(status: &str) -> Option<(Severity, &'static str)> {
    Some(match status {
        "running" => (Severity::Good, "running"),
        "ADMIN_down" => (Severity::Off, "shut down"),
        "ADMIN_offline" => (Severity::Off, "marked offline"),
        "USER_down" => (Severity::Warning, "shut down by the guest"),
        "ERROR_crashed" => (Severity::Bad, "crashed"),
        "ERROR_down" => (Severity::Bad, "down, should be running"),
        "ERROR_up" => (Severity::Bad, "running, should be down"),
        "ERROR_wrongnode" => (Severity::Bad, "running on the wrong node"),
        "ERROR_nodedown" => (Severity::Bad, "node unreachable"),
        "ERROR_nodeoffline" => (Severity::Bad, "node offline"),
        _ => return None,
    })
}

pub(crate) fn instance_badge(instance: &InstanceInfo) -> Markup {
    let (mood, text) = of_instance(instance);
    badge(mood, text)
}

pub(crate) fn of_node(node: &NodeInfo) -> (Severity, &'static str) {
    match node {
        NodeInfo { mode, .. } if mode == "lost" => (Severity::Bad, "lost"),
        NodeInfo { mode, .. } if mode == "maintenance" => (Severity::Off, "in maintenance"),
        NodeInfo { offline: true, .. } => (Severity::Off, "offline"),
        NodeInfo { incompatible: true, .. } => (Severity::Bad, "incompatible release"),
        NodeInfo { not_reached: Some(_), .. } => (Severity::Bad, "unreachable"),
        NodeInfo { drained: true, .. } => (Severity::Warning, "drained"),
        NodeInfo { state: None, .. } => (Severity::Warning, "no response yet"),
        NodeInfo { master: true, .. } => (Severity::Good, "up, master"),
        NodeInfo { .. } => (Severity::Good, "up"),
    }
}

pub(crate) fn node_badge(node: &NodeInfo) -> Markup {
    let (mood, text) = of_node(node);
    badge(mood, text)
}

/// Renders a table of instances with their status and nodes.
pub(crate) fn instance_table(instances: &[InstanceInfo]) -> Markup {
    let row = |it: &InstanceInfo| {
        let secondaries = links("nodes", &it.secondaries).unwrap_or_default();
        [
            link("instances", &it.name),
            instance_badge(it),
            html! { (size(it.memory_mib)) },
            link("nodes", &it.primary),
            secondaries,
        ]
    };
    table(["Instance", "Status", "Memory", "Node", "Secondary node"], instances.iter().map(row))
}
