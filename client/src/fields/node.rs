//! The fields of nodes.

use std::{sync::LazyLock, time::Duration};

use muster_proto::v1::{CopyState, DiskSpace, HostFacts, NodeInfo, NodeState, RunState};
use serde_json::{Value as Json, json};

use super::{Field, Kind, load};
use crate::words::short_digest;

type NodeField = Field<NodeInfo>;

/// A copy that is further behind has not just missed the last moment.
const COPY_BEHIND_MAX: u64 = 100;

static FIELDS: LazyLock<Vec<NodeField>> = LazyLock::new(|| {
    [identity(), resources(), load::node_fields(), status(), facts(), derived()]
        .into_iter()
        .flatten()
        .collect()
});

/// Returns all fields of nodes.
pub fn node_fields() -> &'static [Field<NodeInfo>] {
    &FIELDS
}

fn identity() -> Vec<NodeField> {
    vec![
        NodeField::new("name", "Node", Kind::Host, "Name of the node", |node| json!(node.name)),
        NodeField::new(
            "state",
            "State",
            Kind::Text,
            "online, drained, offline, silent (unreachable) or incompatible",
            |node| json!(state(node)),
        ),
        NodeField::new("pip", "PrimaryIP", Kind::Text, "Address for traffic between nodes", |node| {
            json!(node.primary_ip)
        }),
        NodeField::new("sip", "SecondaryIP", Kind::Text, "Address for disk replication", |node| {
            json!(node.secondary_ip)
        }),
        NodeField::new("port", "Port", Kind::Number, "Port of the node daemon", |node| json!(node.port)),
        NodeField::new("pinst_cnt", "Pinst", Kind::Number, "Number of primary instances", |node| {
            json!(node.primary_instances.len())
        }),
        NodeField::new("sinst_cnt", "Sinst", Kind::Number, "Number of secondary instances", |node| {
            json!(node.secondary_instances.len())
        }),
        NodeField::new("pinst_list", "PriInstances", Kind::Hosts, "Names of the primary instances", |node| {
            json!(node.primary_instances)
        }),
        NodeField::new(
            "sinst_list",
            "SecInstances",
            Kind::Hosts,
            "Names of the secondary instances",
            |node| json!(node.secondary_instances),
        ),
    ]
}

fn resources() -> Vec<NodeField> {
    vec![
        live("mtotal", "MTotal", Kind::Size, "Total memory", |it| json!(it.memory_total_mib)),
        live("mfree", "MFree", Kind::Size, "Free memory", |it| json!(it.memory_free_mib)),
        NodeField::new("dtotal", "DTotal", Kind::Size, "Size of its main storage pool", |node| {
            json!(disk_space(node).map(|it| it.total_mib))
        })
        .unknown_if(|node| disk_space(node).is_none()),
        NodeField::new("dfree", "DFree", Kind::Size, "Free space in that pool", |node| {
            json!(disk_space(node).map(|it| it.free_mib))
        })
        .unknown_if(|node| disk_space(node).is_none()),
        live("ctotal", "CTotal", Kind::Number, "Number of logical CPUs", |it| json!(it.cpus)),
        NodeField::new(
            "mcommit",
            "MCommit",
            Kind::Size,
            "Memory of its primary instances, also of stopped ones",
            |node| json!(node.committed.map(|it| it.memory_mib)),
        )
        .unknown_if(|node| node.committed.is_none()),
        NodeField::new("dcommit", "DCommit", Kind::Size, "Full size of its disks and replicas", |node| {
            json!(node.committed.map(|it| it.disk_mib))
        })
        .unknown_if(|node| node.committed.is_none()),
        NodeField::new("ccommit", "CCommit", Kind::Number, "vCPUs of its primary instances", |node| {
            json!(node.committed.map(|it| it.vcpus))
        })
        .unknown_if(|node| node.committed.is_none()),
        NodeField::new("mlimit", "MLimit", Kind::Size, "Limit of mcommit", |node| {
            json!(node.commit_limit.map(|it| it.memory_mib))
        })
        .unknown_if(|node| node.commit_limit.is_none()),
        NodeField::new("dlimit", "DLimit", Kind::Size, "Limit of dcommit", |node| {
            json!(node.commit_limit.map(|it| it.disk_mib))
        })
        .unknown_if(|node| node.commit_limit.is_none()),
        NodeField::new("climit", "CLimit", Kind::Number, "Limit of ccommit", |node| {
            json!(node.commit_limit.map(|it| it.vcpus))
        })
        .unknown_if(|node| node.commit_limit.is_none()),
    ]
}

fn status() -> Vec<NodeField> {
    vec![
        NodeField::new(
            "role",
            "Role",
            Kind::Text,
            "M master, C master candidate, R regular, D drained or O offline",
            |node| json!(node_role(node)),
        ),
        NodeField::new("group", "Group", Kind::Text, "Name of its group", |node| json!(node.group)),
        NodeField::new("tags", "Tags", Kind::Other, "Tags of the node", |node| json!(node.tags)),
        NodeField::new("offline", "Offline", Kind::Bool, "Whether it is marked offline", |node| {
            json!(node.offline)
        }),
        NodeField::new("mode", "Mode", Kind::Text, "normal, maintenance, lost or probation", |node| {
            json!(if node.mode.is_empty() { "normal" } else { &node.mode })
        }),
        NodeField::new("drained", "Drained", Kind::Bool, "Whether it is closed to new instances", |node| {
            json!(node.drained)
        }),
        NodeField::new(
            "master_candidate",
            "MasterC",
            Kind::Bool,
            "Whether it can become the master",
            |node| json!(node.master_candidate),
        ),
        NodeField::new(
            "copy",
            "Copy",
            Kind::Text,
            "Position of a master candidate's copy of the configuration",
            |node| json!(node.copy.as_ref().map(copy)),
        ),
        NodeField::new("master", "IsMaster", Kind::Bool, "Whether it is the master", |node| {
            json!(node.master)
        }),
        NodeField::new("uuid", "UUID", Kind::Text, "UUID of the node", |node| json!(node.uuid)),
        NodeField::new(
            "age",
            "Age",
            Kind::Duration,
            "Time since an unreachable node's last report",
            |node| seconds(node.state_age_ms.filter(|_| is_silent(node))),
        )
        .unknown_if(|node| is_silent(node) && node.state_age_ms.is_none()),
        live("version", "Version", Kind::Text, "Version of the node daemon", |it| json!(it.version)),
        live("hooks_only", "HooksOnly", Kind::Bool, "Whether it runs hooks but no guests", |it| {
            json!(it.hooks_only)
        }),
        live("cert_days", "CertDays", Kind::Number, "Days until its certificate expires", |it| {
            json!(it.certificate_days)
        }),
        NodeField::new("not_reached", "NotReached", Kind::Text, "Reason why it is unreachable", |node| {
            json!(node.not_reached)
        }),
        live("hook_set", "HookSet", Kind::Text, "Digest of the hook set that it uses", |it| {
            json!(short_digest(it.hook_set.as_deref().unwrap_or("none")))
        }),
        NodeField::new(
            "hook_backlog",
            "HookBacklog",
            Kind::Number,
            "Missed post hook runs that wait for redelivery",
            |node| json!(node.hook_backlog),
        ),
        NodeField::new("blocked", "Blocked", Kind::Number, "Killed job that still holds its lock", |node| {
            json!(node.blocked_by)
        }),
    ]
}

fn facts() -> Vec<NodeField> {
    vec![
        fact("cpus", "CPUs", Kind::Number, "Number of CPUs, from the host's facts", |it| json!(it.cpus)),
        fact("cpu_model", "CPUModel", Kind::Text, "Model name of the CPU", |it| json!(it.cpu_model)),
        fact("host_memory", "Memory", Kind::Size, "Memory, from the host's facts", |it| json!(it.memory_mib)),
        fact("host_disks", "Disks", Kind::Other, "Block devices with their sizes", |it| {
            json!(host_disks(it))
        }),
        fact("host_addresses", "Addresses", Kind::Other, "IP addresses of the host", |it| {
            json!(it.addresses)
        }),
        fact("os_name", "OS", Kind::Text, "ID of the host's operating system", |it| json!(it.os_name)),
        fact("os_version", "OSVersion", Kind::Text, "Version of that system", |it| json!(it.os_version)),
        fact("os_sp", "OSSP", Kind::Text, "Service pack of that system", |it| json!(it.os_sp)),
        fact("os_string", "System", Kind::Text, "Full name of that system", |it| json!(it.os_string)),
        fact("kernel", "Kernel", Kind::Text, "Kernel release", |it| json!(it.kernel)),
        fact("hypervisors", "Hypervisors", Kind::Other, "Hypervisors that it can run", |it| {
            json!(it.hypervisors)
        }),
        fact("qemu_version", "QEMU", Kind::Text, "Version of QEMU", |it| json!(it.qemu_version)),
        fact("hugepages", "HugePages", Kind::Other, "Reserved huge pages, by size", |it| json!(it.hugepages)),
        fact("pci_devices", "PCIDevices", Kind::Other, "PCI devices for guests, by name", |it| {
            json!(it.pci_devices)
        }),
        NodeField::new(
            "facts_age",
            "FactsAge",
            Kind::Duration,
            "Time since the host's facts were collected",
            |node| seconds(node.host_age_ms),
        )
        .unknown_if(|node| node.host_age_ms.is_none()),
    ]
}

fn derived() -> Vec<NodeField> {
    vec![
        NodeField::new("address", "PrimaryIP", Kind::Text, "Same as pip", |node| json!(node.primary_ip)),
        NodeField::in_context("group.uuid", "GroupUUID", Kind::Text, "UUID of its group", |node, context| {
            json!(context.group_of(&node.name).map(|group| &group.uuid))
        }),
        live("mnode", "MNode", Kind::Size, "Used memory, less that of the guests", |it| {
            json!(host_memory_used(it))
        }),
        NodeField::new(
            "master_capable",
            "MasterCapable",
            Kind::Bool,
            "Always true: any node can be made a master candidate",
            |_| json!(true),
        ),
        NodeField::new("vm_capable", "VMCapable", Kind::Bool, "Whether it can run guests", |node| {
            json!(is_vm_capable(node))
        }),
    ]
}

/// Makes a field of the node's own report, which is unknown while the node is silent.
fn live(name: &str, title: &str, kind: Kind, about: &str, read: fn(&NodeState) -> Json) -> NodeField {
    NodeField::new(name, title, kind, about, move |node| node_report(node).map_or(Json::Null, read))
        .unknown_if(|node| node_report(node).is_none())
}

/// Makes a field of the host's facts.
fn fact(name: &str, title: &str, kind: Kind, about: &str, read: fn(&HostFacts) -> Json) -> NodeField {
    NodeField::new(name, title, kind, about, move |node| node.host.as_ref().map_or(Json::Null, read))
        .unknown_if(|node| node.host.is_none())
}

fn seconds(ms: Option<u64>) -> Json {
    json!(ms.map(|ms| Duration::from_millis(ms).as_secs_f64()))
}

fn host_disks(host: &HostFacts) -> Vec<Json> {
    host.disks.iter().map(|disk| json!({ "name": disk.name, "size": disk.size_mib })).collect()
}

/// Returns the space in the pool that the master has chosen for a node, if it is known now.
pub fn disk_space(node: &NodeInfo) -> Option<DiskSpace> {
    let state = node_report(node)?;
    match &node.main_pool {
        Some(pool) => pool.space,
        None => Some(DiskSpace { total_mib: state.disk_total_mib, free_mib: state.disk_free_mib }),
    }
}

/// Whether a node can run guests.
pub fn is_vm_capable(node: &NodeInfo) -> bool {
    !node.state.as_ref().is_some_and(|state| state.hooks_only)
}

fn host_memory_used(state: &NodeState) -> u64 {
    let guests =
        state.guests.iter().filter(|guest| matches!(guest.state(), RunState::Running | RunState::Paused));
    let of_guests: u64 = guests.map(|guest| guest.memory_mib).sum();
    state.memory_total_mib.saturating_sub(state.memory_free_mib).saturating_sub(of_guests)
}

/// How a master candidate's copy of the configuration stands.
fn copy(copy: &CopyState) -> String {
    match copy {
        CopyState { answers: false, .. } => "silent".to_owned(),
        CopyState { behind: 0..=COPY_BEHIND_MAX, position, .. } => format!("at {position}"),
        CopyState { behind, .. } => format!("{behind} behind"),
    }
}

/// Whether the node is asked, and answers.
fn state(node: &NodeInfo) -> &'static str {
    match (node.offline, node_report(node), node.drained) {
        (true, _, _) => "offline",
        (false, None, _) if node.incompatible => "incompatible",
        (false, None, _) => "silent",
        (false, Some(_), true) => "drained",
        (false, Some(_), false) => "online",
    }
}

/// Returns the node's live report, if there is one.
pub fn node_report(node: &NodeInfo) -> Option<&NodeState> {
    node.state.as_ref().filter(|_| node.not_reached.is_none() && !node.offline)
}

fn is_silent(node: &NodeInfo) -> bool {
    !node.offline && node_report(node).is_none()
}

/// `M` master, `O` offline, `D` drained, `C` master candidate, `R` regular.
pub fn node_role(node: &NodeInfo) -> &'static str {
    match (node.master, node.offline, node.drained, node.master_candidate) {
        (true, _, _, _) => "M",
        (false, true, _, _) => "O",
        (false, false, true, _) => "D",
        (false, false, false, true) => "C",
        (false, false, false, false) => "R",
    }
}
