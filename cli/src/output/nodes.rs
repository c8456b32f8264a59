//! Fields of nodes, and of hosts that are waiting to join.

use muster_client::fields::Kind;
use muster_proto::v1::{Amounts, CopyState, NodeInfo, NodeState, PendingNode, RunState};
use serde_json::json;

use super::{
    fields::{Field, NO_NODE_PARAMETERS, NOT_RECORDED, Row, Value, alias, extra, field, missing},
    host,
};

pub(crate) type NodeRow = Row<NodeInfo>;

/// The fields of `gnt-node list` without `-o`.
pub(crate) const DEFAULT: &[&str] = &[
    "name",
    "state",
    "dtotal",
    "dfree",
    "mtotal",
    "mfree",
    "pinst_cnt",
    "sinst_cnt",
    "role",
    "copy",
    "hook_set",
    "age",
    "mcommit",
    "dcommit",
];

/// The same with `ganeti_compat`.
pub(crate) const GANETI_DEFAULT: &[&str] =
    &["name", "dtotal", "dfree", "mtotal", "mnode", "mfree", "pinst_cnt", "sinst_cnt"];

const NOT_REPORTED: &str = "Not available: nodes do not report it";

/// A copy that is further behind has not just missed the last moment.
const COPY_BEHIND_MAX: u64 = 100;

/// The fields that Ganeti does not have.
pub(crate) const OWN: &str = "state mode port copy age version hooks_only cert_days not_reached hook_set hook_backlog blocked cpus \
    cpu_model host_memory host_disks host_addresses os_name os_version os_sp os_string kernel hypervisors qemu_version facts_age address \
    mcommit dcommit ccommit mlimit dlimit climit";

/// All fields of a node.
pub(crate) const FIELDS: &[Field<NodeRow>] = &[
    field("name", "Node", |node: &NodeRow| Value::text(&node.name)).about(Kind::Host, "Name of the node"),
    field("state", "State", |node: &NodeRow| Value::text(state(node)))
        .about(Kind::Text, "online, drained, offline, silent or incompatible"),
    field("pip", "PrimaryIP", |node: &NodeRow| Value::text(&node.primary_ip))
        .about(Kind::Text, "Address for traffic between nodes"),
    field("sip", "SecondaryIP", |node: &NodeRow| Value::text(&node.secondary_ip))
        .about(Kind::Text, "Address for disk replication"),
    field("port", "Port", |node: &NodeRow| Value::number(node.port))
        .about(Kind::Number, "Port of the node daemon"),
    field("pinst_cnt", "Pinst", |node: &NodeRow| Value::number(node.primary_instances.len()))
        .about(Kind::Number, "Number of primary instances"),
    field("sinst_cnt", "Sinst", |node: &NodeRow| Value::number(node.secondary_instances.len()))
        .about(Kind::Number, "Number of secondary instances"),
    field("pinst_list", "PriInstances", |node: &NodeRow| Value::List(node.primary_instances.clone()))
        .about(Kind::Hosts, "Names of the primary instances"),
    field("sinst_list", "SecInstances", |node: &NodeRow| Value::List(node.secondary_instances.clone()))
        .about(Kind::Hosts, "Names of the secondary instances"),
    field("mtotal", "MTotal", |node: &NodeRow| live(node, |state| Value::Size(state.memory_total_mib)))
        .about(Kind::Size, "Total memory"),
    field("mfree", "MFree", |node: &NodeRow| live(node, |state| Value::Size(state.memory_free_mib)))
        .about(Kind::Size, "Free memory"),
    field("dtotal", "DTotal", |node: &NodeRow| live(node, |state| Value::Size(state.disk_total_mib)))
        .about(Kind::Size, "Size of the file system for disks"),
    field("dfree", "DFree", |node: &NodeRow| live(node, |state| Value::Size(state.disk_free_mib)))
        .about(Kind::Size, "Free space for disks"),
    field("ctotal", "CTotal", |node: &NodeRow| live(node, |state| Value::number(state.cpus)))
        .about(Kind::Number, "Number of logical CPUs"),
    field("mcommit", "MCommit", |node: &NodeRow| amount(node.committed, |it| Value::Size(it.memory_mib)))
        .about(Kind::Size, "Memory of its primary instances, also of stopped ones"),
    field("dcommit", "DCommit", |node: &NodeRow| amount(node.committed, |it| Value::Size(it.disk_mib)))
        .about(Kind::Size, "Full size of its disks and replicas"),
    field("ccommit", "CCommit", |node: &NodeRow| amount(node.committed, |it| Value::number(it.vcpus)))
        .about(Kind::Number, "vCPUs of its primary instances"),
    field("mlimit", "MLimit", |node: &NodeRow| amount(node.commit_limit, |it| Value::Size(it.memory_mib)))
        .about(Kind::Size, "Limit of mcommit"),
    field("dlimit", "DLimit", |node: &NodeRow| amount(node.commit_limit, |it| Value::Size(it.disk_mib)))
        .about(Kind::Size, "Limit of dcommit"),
    field("climit", "CLimit", |node: &NodeRow| amount(node.commit_limit, |it| Value::number(it.vcpus)))
        .about(Kind::Number, "Limit of ccommit"),
    field("role", "Role", |node: &NodeRow| Value::text(role(node)))
        .about(Kind::Text, "M master, C master candidate, R regular, D drained or O offline"),
    field("group", "Group", |node: &NodeRow| Value::text(&node.group)).about(Kind::Text, "Name of its group"),
    field("tags", "Tags", |node: &NodeRow| Value::List(node.tags.clone()))
        .about(Kind::Other, "Tags of the node"),
    field("offline", "Offline", |node: &NodeRow| Value::Bool(node.offline))
        .about(Kind::Bool, "Whether it is marked offline"),
    field("mode", "Mode", |node: &NodeRow| {
        Value::text(if node.mode.is_empty() { "normal" } else { &node.mode })
    })
    .about(Kind::Text, "normal, maintenance, lost or probation"),
    field("drained", "Drained", |node: &NodeRow| Value::Bool(node.drained))
        .about(Kind::Bool, "Whether it is closed to new instances"),
    field("master_candidate", "MasterC", |node: &NodeRow| Value::Bool(node.master_candidate))
        .about(Kind::Bool, "Whether it can become the master"),
    field("copy", "Copy", |node: &NodeRow| node.copy.as_ref().map_or(Value::Absent, copy))
        .about(Kind::Text, "Position of a master candidate's copy of the configuration"),
    field("master", "IsMaster", |node: &NodeRow| Value::Bool(node.master))
        .about(Kind::Bool, "Whether it is the master"),
    field("uuid", "UUID", |node: &NodeRow| Value::text(&node.uuid)).about(Kind::Text, "UUID of the node"),
    // Of a node that answers everything here is of the last few seconds.
    field("age", "Age", |node: &NodeRow| match state(node) {
        "silent" | "incompatible" => node.state_age_ms.map_or(Value::Unknown, Value::Span),
        _ => Value::Absent,
    })
    .about(Kind::Duration, "Time since an unreachable node's last report"),
    field("version", "Version", |node: &NodeRow| live(node, |state| Value::text(&state.version)))
        .about(Kind::Text, "Version of the node daemon"),
    field("hooks_only", "HooksOnly", |node: &NodeRow| live(node, |state| Value::Bool(state.hooks_only)))
        .about(Kind::Bool, "Whether it runs hooks but no guests"),
    field("cert_days", "CertDays", |node: &NodeRow| {
        live(node, |state| Value::Number(state.certificate_days))
    })
    .about(Kind::Number, "Days until its certificate expires"),
    field("not_reached", "NotReached", |node: &NodeRow| {
        Value::text(node.not_reached.as_deref().unwrap_or_default())
    })
    .about(Kind::Text, "Reason why it is unreachable"),
    field("hook_set", "HookSet", |node: &NodeRow| {
        live(node, |state| Value::text(&super::hook_sets::short(state.hook_set.as_deref().unwrap_or("none"))))
    })
    .about(Kind::Text, "Digest of the hook set that it uses"),
    field("hook_backlog", "HookBacklog", |node: &NodeRow| Value::number(node.hook_backlog))
        .about(Kind::Number, "Missed post hook runs that wait for redelivery"),
    field("blocked", "Blocked", |node: &NodeRow| Value::optional(node.blocked_by, Value::number))
        .about(Kind::Number, "Killed job that still holds its lock"),
    field("cpus", "CPUs", |node: &NodeRow| host::cpus(node.host.as_ref()))
        .about(Kind::Number, "Number of CPUs, from the host's facts"),
    field("cpu_model", "CPUModel", |node: &NodeRow| host::text(node.host.as_ref(), |host| &host.cpu_model))
        .about(Kind::Text, "Model name of the CPU"),
    field("host_memory", "Memory", |node: &NodeRow| host::memory(node.host.as_ref()))
        .about(Kind::Size, "Memory, from the host's facts"),
    field("host_disks", "Disks", |node: &NodeRow| host::disks(node.host.as_ref()))
        .about(Kind::Other, "Block devices with their sizes"),
    field("host_addresses", "Addresses", |node: &NodeRow| {
        host::list(node.host.as_ref(), |host| &host.addresses)
    })
    .about(Kind::Other, "IP addresses of the host"),
    field("os_name", "OS", |node: &NodeRow| host::text(node.host.as_ref(), |host| &host.os_name))
        .about(Kind::Text, "ID of the host's operating system"),
    field("os_version", "OSVersion", |node: &NodeRow| {
        host::text(node.host.as_ref(), |host| &host.os_version)
    })
    .about(Kind::Text, "Version of that system"),
    field("os_sp", "OSSP", |node: &NodeRow| host::text(node.host.as_ref(), |host| &host.os_sp))
        .about(Kind::Text, "Service pack of that system"),
    field("os_string", "System", |node: &NodeRow| host::text(node.host.as_ref(), |host| &host.os_string))
        .about(Kind::Text, "Full name of that system"),
    field("kernel", "Kernel", |node: &NodeRow| host::text(node.host.as_ref(), |host| &host.kernel))
        .about(Kind::Text, "Kernel release"),
    field("hypervisors", "Hypervisors", |node: &NodeRow| {
        host::list(node.host.as_ref(), |host| &host.hypervisors)
    })
    .about(Kind::Other, "Hypervisors that it can run"),
    field("qemu_version", "QEMU", |node: &NodeRow| host::text(node.host.as_ref(), |host| &host.qemu_version))
        .about(Kind::Text, "Version of QEMU"),
    field("facts_age", "FactsAge", |node: &NodeRow| node.host_age_ms.map_or(Value::Unknown, Value::Span))
        .about(Kind::Duration, "Time since the host's facts were collected"),
    alias("address", "PrimaryIP", |node: &NodeRow| Value::text(&node.primary_ip))
        .about(Kind::Text, "Same as pip"),
    extra("group.uuid", "GroupUUID", |node: &NodeRow| {
        Value::optional(node.context.group_of(&node.name), |group| Value::text(&group.uuid))
    })
    .needs_context()
    .about(Kind::Text, "UUID of its group"),
    extra("mnode", "MNode", |node: &NodeRow| live(node, host_memory_used))
        .about(Kind::Size, "Used memory, less that of the guests"),
    extra("master_capable", "MasterCapable", |_: &NodeRow| Value::Bool(true))
        .about(Kind::Bool, "Always true: any node can be made a master candidate"),
    extra("vm_capable", "VMCapable", |node: &NodeRow| Value::Bool(is_vm_capable(node)))
        .about(Kind::Bool, "Whether it can run guests"),
    missing("ctime", "CTime", Kind::Time, NOT_RECORDED),
    missing("mtime", "MTime", Kind::Time, NOT_RECORDED),
    missing("serial_no", "SerialNo", Kind::Number, NOT_RECORDED),
    missing("bootid", "BootID", Kind::Text, NOT_REPORTED),
    missing("cnodes", "CNodes", Kind::Number, NOT_REPORTED),
    missing("cnos", "CNOs", Kind::Number, NOT_REPORTED),
    missing("csockets", "CSockets", Kind::Number, NOT_REPORTED),
    missing("disk_state", "DiskState", Kind::Other, NOT_REPORTED),
    missing("hv_state", "HypervisorState", Kind::Other, NOT_REPORTED),
    missing("powered", "Powered", Kind::Bool, NOT_REPORTED),
    missing("spfree", "SpFree", Kind::Number, NOT_REPORTED),
    missing("sptotal", "SpTotal", Kind::Number, NOT_REPORTED),
    missing("ndparams", "NodeParameters", Kind::Other, NO_NODE_PARAMETERS),
    missing("custom_ndparams", "CustomNodeParameters", Kind::Other, NO_NODE_PARAMETERS),
    missing("ndp/cpu_speed", "ndp/cpu_speed", Kind::Number, NO_NODE_PARAMETERS),
    missing("ndp/exclusive_storage", "ExclusiveStorage", Kind::Bool, NO_NODE_PARAMETERS),
    missing("ndp/oob_program", "OutOfBandProgram", Kind::Text, NO_NODE_PARAMETERS),
    missing("ndp/ovs", "OpenvSwitch", Kind::Bool, NO_NODE_PARAMETERS),
    missing("ndp/ovs_link", "OpenvSwitchLink", Kind::Text, NO_NODE_PARAMETERS),
    missing("ndp/ovs_name", "OpenvSwitchName", Kind::Text, NO_NODE_PARAMETERS),
    missing("ndp/spindle_count", "SpindleCount", Kind::Number, NO_NODE_PARAMETERS),
    missing("ndp/ssh_port", "ndp/ssh_port", Kind::Number, NO_NODE_PARAMETERS),
];

pub(super) fn is_vm_capable(node: &NodeInfo) -> bool {
    !node.state.as_ref().is_some_and(|state| state.hooks_only)
}

fn amount(amounts: Option<Amounts>, value: fn(Amounts) -> Value) -> Value {
    amounts.map_or(Value::Unknown, value)
}

fn host_memory_used(state: &NodeState) -> Value {
    let guests =
        state.guests.iter().filter(|guest| matches!(guest.state(), RunState::Running | RunState::Paused));
    let of_guests: u64 = guests.map(|guest| guest.memory_mib).sum();
    Value::Size(state.memory_total_mib.saturating_sub(state.memory_free_mib).saturating_sub(of_guests))
}

/// How a master candidate's copy of the configuration stands.
fn copy(copy: &CopyState) -> Value {
    Value::text(&match copy {
        CopyState { answers: false, .. } => "silent".to_owned(),
        CopyState { behind: 0..=COPY_BEHIND_MAX, position, .. } => format!("at {position}"),
        CopyState { behind, .. } => format!("{behind} behind"),
    })
}

/// Whether the node is asked, and answers.
fn state(node: &NodeInfo) -> &'static str {
    match (node.offline, report(node), node.drained) {
        (true, _, _) => "offline",
        (false, None, _) if node.incompatible => "incompatible",
        (false, None, _) => "silent",
        (false, Some(_), true) => "drained",
        (false, Some(_), false) => "online",
    }
}

/// What the node says of itself, where that is known now.
pub(super) fn report(node: &NodeInfo) -> Option<&NodeState> {
    node.state.as_ref().filter(|_| node.not_reached.is_none() && !node.offline)
}

/// A value of the node's own report; unknown while the node is silent.
fn live(node: &NodeInfo, value: fn(&NodeState) -> Value) -> Value {
    report(node).map_or(Value::Unknown, value)
}

/// `M` master, `O` offline, `D` drained, `C` master candidate, `R` regular.
fn role(node: &NodeInfo) -> &'static str {
    match (node.master, node.offline, node.drained, node.master_candidate) {
        (true, _, _, _) => "M",
        (false, true, _, _) => "O",
        (false, false, true, _) => "D",
        (false, false, false, true) => "C",
        (false, false, false, false) => "R",
    }
}

/// The fields of `gnt-node pending` without `-o`.
pub(crate) const PENDING_DEFAULT: &[&str] = &["name", "source_ip", "address", "since", "key"];

/// All fields of a host that asked to join.
pub(crate) const PENDING_FIELDS: &[Field<PendingNode>] = &[
    field("name", "Node", |host: &PendingNode| Value::text(&host.name)).host_names(),
    field("source_ip", "SourceIP", |host: &PendingNode| Value::text(&host.source_ip)),
    field("address", "Address", |host: &PendingNode| {
        Value::text(host.advertise_ip.as_deref().unwrap_or_default())
    }),
    field("port", "Port", |host: &PendingNode| Value::number(host.port)),
    field("version", "Version", |host: &PendingNode| Value::text(&host.version)),
    field("since", "Since", |host: &PendingNode| Value::Time(host.since_ms)),
    field("key", "Key", |host: &PendingNode| Value::text(&host.key)),
    field("hooks_only", "HooksOnly", |host: &PendingNode| Value::Bool(host.hooks_only)),
    field("uuid", "UUID", |host: &PendingNode| Value::text(&host.enrolment_uuid)),
    field("facts", "Facts", |host: &PendingNode| {
        let mut facts: Vec<String> =
            host.facts.iter().map(|(name, value)| format!("{name}={value}")).collect();
        facts.sort();
        Value::Parts(facts.join(","), json!(host.facts))
    }),
    field("cpus", "CPUs", |pending: &PendingNode| host::cpus(pending.host.as_ref())),
    field("host_memory", "Memory", |pending: &PendingNode| host::memory(pending.host.as_ref())),
    field("host_disks", "Disks", |pending: &PendingNode| host::disks(pending.host.as_ref())),
    field("host_addresses", "Addresses", |pending: &PendingNode| {
        host::list(pending.host.as_ref(), |host| &host.addresses)
    }),
    field("os_name", "OS", |pending: &PendingNode| host::text(pending.host.as_ref(), |host| &host.os_name)),
    field("os_version", "OSVersion", |pending: &PendingNode| {
        host::text(pending.host.as_ref(), |host| &host.os_version)
    }),
    field("os_sp", "OSSP", |pending: &PendingNode| host::text(pending.host.as_ref(), |host| &host.os_sp)),
    field("os_string", "System", |pending: &PendingNode| {
        host::text(pending.host.as_ref(), |host| &host.os_string)
    }),
    field("kernel", "Kernel", |pending: &PendingNode| host::text(pending.host.as_ref(), |host| &host.kernel)),
    field("hypervisors", "Hypervisors", |pending: &PendingNode| {
        host::list(pending.host.as_ref(), |host| &host.hypervisors)
    }),
    field("qemu_version", "QEMU", |pending: &PendingNode| {
        host::text(pending.host.as_ref(), |host| &host.qemu_version)
    }),
];

#[cfg(test)]
mod tests {
    use muster_proto::v1::{GuestState, InstanceInfo};
    use serde_json::Value as Json;

    use super::*;
    use crate::{
        args::ListFlags,
        output::{fields::select, node_info},
    };

    fn nodes() -> [NodeRow; 3] {
        let state = NodeState {
            memory_total_mib: 4096,
            memory_free_mib: 512,
            disk_total_mib: 102_400,
            disk_free_mib: 1_000,
            cpus: 4,
            version: "0.1.0".to_owned(),
            certificate_days: -1,
            hook_set: Some("0123456789abcdef".to_owned()),
            guests: vec![GuestState {
                instance_uuid: "g".into(),
                state: 1,
                memory_mib: 512,
                vcpus: 1,
                ..GuestState::default()
            }],
            ..NodeState::default()
        };
        let node = |name: &str| NodeInfo {
            name: name.to_owned(),
            primary_ip: "192.0.2.1".into(),
            ..NodeInfo::default()
        };
        [
            NodeInfo {
                master: true,
                state: Some(state.clone()),
                state_age_ms: Some(250),
                primary_instances: vec!["web1".into(), "web2".into()],
                ..node("node1")
            },
            NodeInfo { offline: true, state_age_ms: Some(99), ..node("node2") },
            NodeInfo {
                drained: true,
                not_reached: Some("connection refused".into()),
                // What it said before no longer counts.
                state: Some(state),
                state_age_ms: Some(120_000),
                ..node("node3")
            },
        ]
        .map(Row::from)
    }

    #[test]
    fn a_silent_node_shows_question_marks() {
        let text = select(FIELDS, DEFAULT, &ListFlags::default()).unwrap().render(&nodes()).unwrap();
        let expected = "\
Node  State   DTotal DFree MTotal MFree Pinst Sinst Role Copy HookSet        Age MCommit DCommit
node1 online  100.0G 1000M   4.0G  512M     2     0 M    -    0123456789ab     - ?       ?
node2 offline      ?     ?      ?     ?     0     0 O    -    ?                - ?       ?
node3 silent       ?     ?      ?     ?     0     0 D    -    ?            2 min ?       ?
";
        assert_eq!(text, expected);
    }

    #[test]
    fn what_a_silent_node_said_last_is_marked_as_old_and_has_names() {
        let instance = InstanceInfo { name: "web1".into(), uuid: "g".into(), ..InstanceInfo::default() };
        let names = node_info::names(&[instance], &[]);
        let [online, _, silent] = &nodes();
        let guest = "  guests:\n    - web1 running, 512M, 1 vcpu\n";
        let text = node_info::yaml(silent, &names).render();
        assert!(text.ends_with(&format!("last report:\n  age: 2 min\n{guest}")), "{text}");
        let text = node_info::yaml(online, &names).render();
        assert!(text.ends_with(&format!("last report:\n{guest}")), "{text}");
    }

    #[test]
    fn json_has_typed_values_and_null_for_what_is_unknown() {
        let values: Vec<Json> = nodes().iter().map(node_info::json).collect();
        assert_eq!(values[0]["mtotal"], json!(4096));
        assert_eq!(values[0]["pinst_list"], json!(["web1", "web2"]));
        assert_eq!((&values[0]["age"], &values[2]["age"]), (&Json::Null, &json!(120.0)));
        assert_eq!((&values[0]["state"], &values[2]["state"]), (&json!("online"), &json!("silent")));
        assert_eq!(values[0]["cert_days"], json!(-1));
        assert_eq!(values[0]["last_report"]["guests"][0]["state"], json!("running"));
        assert_eq!((&values[1]["mfree"], &values[1]["offline"]), (&Json::Null, &json!(true)));
        assert_eq!(values[2]["not_reached"], json!("connection refused"));
        assert_eq!((&values[2]["mfree"], &values[1]["last_report"]), (&Json::Null, &Json::Null));
    }

    #[test]
    fn default_fields_exist() {
        assert!(
            [DEFAULT, GANETI_DEFAULT]
                .concat()
                .iter()
                .all(|name| FIELDS.iter().any(|field| field.name == *name))
        );
        assert!(PENDING_DEFAULT.iter().all(|name| PENDING_FIELDS.iter().any(|field| field.name == *name)));
    }
}
