//! The status of instances and nodes, in words and colours.

use maud::{Html, html};
use muster_client::{fields, words::text::size};
use muster_core::status::InstanceStatus;
use muster_proto::v1::{InstanceInfo, NodeInfo};

use super::{Severity, badge, link, links, table};

/// The state in words. What should be and what is are one matter where they agree.
pub(crate) fn of_instance(instance: &InstanceInfo) -> (Severity, &'static str) {
    match InstanceStatus::parse(&instance.status) {
        Some(InstanceStatus::Running) if instance.degraded => {
            (Severity::Warning, "running, replica out of sync")
        }
        Some(InstanceStatus::Running) if fields::is_starved(instance) => {
            (Severity::Warning, "running, starved of CPU")
        }
        Some(InstanceStatus::Paused) => match fields::io_error(instance) {
            Some(error) if error.no_space => (Severity::Bad, "paused, storage full"),
            Some(_) => (Severity::Bad, "paused, I/O error"),
            None => (Severity::Warning, "paused"),
        },
        Some(InstanceStatus::ErrorDown) if fields::is_down_with_host(instance) => {
            (Severity::Bad, "shut down with its host")
        }
        Some(_) | None => of_keyword(&instance.status).unwrap_or((Severity::Warning, "unknown")),
    }
}

/// Translates a value of an instance's field `status`.
pub(crate) fn of_keyword(status: &str) -> Option<(Severity, &'static str)> {
    Some(match InstanceStatus::parse(status)? {
        InstanceStatus::Running => (Severity::Good, "running"),
        InstanceStatus::AdminDown => (Severity::Off, "shut down"),
        InstanceStatus::AdminOffline => (Severity::Off, "marked offline"),
        InstanceStatus::UserDown => (Severity::Warning, "shut down by the guest"),
        InstanceStatus::Crashed => (Severity::Bad, "crashed"),
        InstanceStatus::ErrorDown => (Severity::Bad, "down, should be running"),
        InstanceStatus::ErrorUp => (Severity::Bad, "running, should be down"),
        InstanceStatus::WrongNode => (Severity::Bad, "running on the wrong node"),
        InstanceStatus::NodeDown => (Severity::Bad, "node unreachable"),
        InstanceStatus::NodeOffline => (Severity::Bad, "node offline"),
        // This keyword needs no translation.
        InstanceStatus::Paused => return None,
    })
}

pub(crate) fn instance_badge(instance: &InstanceInfo) -> Html {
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

pub(crate) fn node_badge(node: &NodeInfo) -> Html {
    let (mood, text) = of_node(node);
    badge(mood, text)
}

/// Renders a table of instances with their status and nodes.
pub(crate) fn instance_table(instances: &[InstanceInfo]) -> Html {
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
