//! Fields of the instance as a whole: identity, nodes, state and resources.

use std::{net::SocketAddr, time::Duration};

use muster_core::{params::HvParams, status::InstanceStatus};
use muster_proto::{
    convert::params::resolved,
    v1::{GroupInfo, InstanceInfo},
};
use serde_json::{Value as Json, json};

use super::{Context, Kind, field::InstanceField as Field};

/// The port of VNC display 0.
const VNC_BASE_PORT: u16 = 5900;

/// Returns whether the guest runs; `None` while its node is unreachable or offline.
pub fn is_running(instance: &InstanceInfo) -> Option<bool> {
    match InstanceStatus::parse(&instance.status)? {
        InstanceStatus::Running
        | InstanceStatus::Paused
        | InstanceStatus::ErrorUp
        | InstanceStatus::WrongNode => Some(true),
        InstanceStatus::AdminDown
        | InstanceStatus::AdminOffline
        | InstanceStatus::UserDown
        | InstanceStatus::ErrorDown
        | InstanceStatus::Crashed => Some(false),
        InstanceStatus::NodeDown | InstanceStatus::NodeOffline => None,
    }
}

/// Returns the configured state: `up`, `down` or `offline`.
pub fn admin_state(instance: &InstanceInfo) -> &'static str {
    match (instance.admin_up, instance.admin_offline) {
        (true, _) => "up",
        (false, true) => "offline",
        (false, false) => "down",
    }
}

/// Returns Ganeti's name of a hypervisor.
pub fn hypervisor(name: &str) -> &str {
    if name == "qemu" { "kvm" } else { name }
}

/// Returns the address on its node at which the running guest has a VNC port open.
pub fn vnc_address(instance: &InstanceInfo) -> Option<SocketAddr> {
    instance.running.as_ref()?.vnc_address.parse().ok()
}

/// Returns the VNC display number of an address.
pub fn vnc_display(address: SocketAddr) -> u16 {
    address.port().saturating_sub(VNC_BASE_PORT)
}

pub(super) fn fields() -> Vec<Field> {
    [identity(), nodes(), state(), resources()].into_iter().flatten().collect()
}

fn seconds(ms: u64) -> f64 {
    Duration::from_millis(ms).as_secs_f64()
}

fn identity() -> Vec<Field> {
    vec![
        Field::new("name", "Instance", Kind::Host, "Name of the instance", |it| json!(it.name)),
        Field::new("uuid", "UUID", Kind::Text, "UUID of the instance", |it| json!(it.uuid)),
        Field::new("project", "Project", Kind::Text, "Project to which it belongs", |it| json!(it.project)),
        Field::new("notes", "Notes", Kind::Text, "Free text from its users", |it| json!(it.notes)),
        Field::new("os", "OS", Kind::Text, "OS definition, with its variant", |it| json!(it.os)),
        Field::new("hypervisor", "Hypervisor", Kind::Keyword, "kvm (QEMU) or fake", |it| {
            json!(hypervisor(&it.hypervisor))
        }),
        Field::new("disk_template", "Disk_template", Kind::Keyword, "Storage type of the disks", |it| {
            json!(it.disk_template)
        }),
        Field::new("tags", "Tags", Kind::Other, "Tags of the instance", |it| json!(it.tags)),
        Field::new("last_upload", "Last_upload", Kind::Time, "Time of its newest backup on a remote", |it| {
            json!(it.uploaded_ms.map(seconds))
        }),
        Field::new(
            "proven_restore",
            "Proven_restore",
            Kind::Time,
            "Time of its last passed restore drill",
            |it| json!(it.proven_ms.map(seconds)),
        ),
        Field::new("standby", "Standby", Kind::Text, "Remote that it follows as a standby instance", |it| {
            json!(it.standby.as_ref().map(|held| &held.remote))
        }),
        Field::new("ctime", "CTime", Kind::Time, "Time of creation", |it| json!(seconds(it.created_ms))),
        Field::new("mtime", "MTime", Kind::Time, "Time of the last change", |it| {
            json!(seconds(it.modified_ms.max(it.created_ms)))
        }),
        Field::new("serial_no", "SerialNo", Kind::Number, "Counter of changes", |it| json!(it.serial)),
        Field::new(
            "forthcoming",
            "Forthcoming",
            Kind::Bool,
            "Always false: there are no reservations",
            |_| json!(false),
        ),
        Field::new(
            "network_port",
            "Network_port",
            Kind::Other,
            "VNC port of the running guest, with vnc_bind_address",
            |it| json!(vnc_address(it).map(|address| address.port())),
        ),
    ]
}

fn of_secondaries(instance: &InstanceInfo, context: &Context, part: fn(&GroupInfo) -> &String) -> Json {
    instance.secondaries.iter().map(|node| json!(context.group_of(node).map(part))).collect()
}

fn nodes() -> Vec<Field> {
    vec![
        Field::new("pnode", "Primary_node", Kind::Host, "Node that runs the guest", |it| json!(it.primary)),
        Field::new("snodes", "Secondary_Nodes", Kind::Hosts, "Other nodes with replicas", |it| {
            json!(it.secondaries)
        }),
        Field::in_context("pnode.group", "PrimaryNodeGroup", Kind::Text, "Group of pnode", |it, context| {
            json!(context.group_of(&it.primary).map(|group| &group.name))
        }),
        Field::in_context(
            "pnode.group.uuid",
            "PrimaryNodeGroupUUID",
            Kind::Text,
            "UUID of the group of pnode",
            |it, context| json!(context.group_of(&it.primary).map(|group| &group.uuid)),
        ),
        Field::in_context(
            "snodes.group",
            "SecondaryNodesGroups",
            Kind::Other,
            "Group of each of snodes",
            |it, context| of_secondaries(it, context, |group| &group.name),
        ),
        Field::in_context(
            "snodes.group.uuid",
            "SecondaryNodesGroupsUUID",
            Kind::Other,
            "UUID of the group of each of snodes",
            |it, context| of_secondaries(it, context, |group| &group.uuid),
        ),
    ]
}

pub(super) fn is_unreported(instance: &InstanceInfo) -> bool {
    is_running(instance).is_none()
}

fn while_running(instance: &InstanceInfo, value: Json) -> Json {
    if is_running(instance) == Some(true) { value } else { Json::Null }
}

/// Describes the console. As in Ganeti, a serial console takes precedence over a VNC port.
fn console(instance: &InstanceInfo, context: &Context) -> Json {
    if let Some(address) = vnc_address(instance)
        && !resolved::<HvParams>(&instance.hv_params).serial_console
    {
        return json!({
            "instance": instance.name, "kind": "vnc", "host": address.ip().to_string(), "port": address.port(),
            "display": vnc_display(address),
        });
    }
    let console = json!({
        "instance": instance.name, "kind": "ssh", "host": context.cluster().master, "user": "root",
        "command": ["gnt-instance", "console", instance.name],
    });
    while_running(instance, console)
}

fn state() -> Vec<Field> {
    vec![
        Field::new("status", "Status", Kind::Text, "Configured and actual state in one word", |it| {
            json!(it.status)
        }),
        Field::new(
            "admin_state",
            "InstanceState",
            Kind::Text,
            "Configured state: up, down or offline",
            |it| json!(admin_state(it)),
        ),
        Field::new("admin_up", "Autostart", Kind::Bool, "Whether it is configured to be up", |it| {
            json!(it.admin_up)
        }),
        Field::new(
            "admin_state_source",
            "InstanceStateSource",
            Kind::Text,
            "Always admin: a guest cannot change its configured state",
            |_| json!("admin"),
        ),
        Field::new(
            "disks_active",
            "DisksActive",
            Kind::Bool,
            "Whether it is up or its disks were activated",
            |it| json!(it.admin_up || it.disks_active),
        ),
        Field::new("oper_state", "Running", Kind::Bool, "Whether the guest runs", |it| json!(is_running(it)))
            .unknown_if(is_unreported),
        Field::in_context(
            "console",
            "Console",
            Kind::Other,
            "Serial console command, or else VNC port",
            console,
        )
        .unknown_if(is_unreported),
        Field::new("age", "Age", Kind::Duration, "Time since the primary node's last report", |it| {
            json!(it.state_age_ms.map(seconds))
        })
        .unknown_if(|it| it.state_age_ms.is_none()),
        Field::new("blocked", "Blocked", Kind::Number, "Killed job that still holds its lock", |it| {
            json!(it.blocked_by)
        }),
        Field::new("pending", "Pending", Kind::Other, "Fields whose change waits for the next start", |it| {
            it.running.iter().flat_map(|guest| &guest.pending).map(|change| json!(change.field)).collect()
        }),
    ]
}

fn resources() -> Vec<Field> {
    let memory =
        |name| Field::new(name, "ConfigMaxMem", Kind::Size, "Configured memory", |it| json!(it.memory_mib));
    let vcpus =
        |name| Field::new(name, "ConfigVCPUs", Kind::Number, "Configured vCPUs", |it| json!(it.vcpus));
    vec![
        memory("memory"),
        memory("be/memory"),
        memory("be/maxmem"),
        vcpus("vcpus"),
        vcpus("be/vcpus"),
        Field::new("oper_ram", "Memory", Kind::Size, "Memory of the running guest", |it| {
            while_running(it, json!(it.running.as_ref().map_or(it.memory_mib, |guest| guest.memory_mib)))
        })
        .unknown_if(is_unreported),
        Field::new("oper_vcpus", "VCPUs", Kind::Number, "vCPUs of the running guest", |it| {
            while_running(it, json!(it.running.as_ref().map_or(it.vcpus, |guest| guest.vcpus)))
        })
        .unknown_if(is_unreported),
    ]
}
