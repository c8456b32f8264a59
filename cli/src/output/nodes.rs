//! Fields of nodes, and of hosts that are waiting to join.

use std::sync::LazyLock;

use muster_client::fields::{self as shared, Kind};
pub(super) use muster_client::fields::{is_vm_capable, node_report as report};
use muster_proto::v1::{NodeInfo, PendingNode};
use serde_json::{Value as Json, json};

use super::{
    fields::{Field, NO_NODE_PARAMETERS, NOT_RECORDED, Rank, Row, Value, field, missing, shared_value},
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

/// The fields that Ganeti does not have.
pub(crate) const OWN: &str = "state mode port copy age version hooks_only cert_days not_reached hook_set hook_backlog blocked cpus \
    cpu_model host_memory host_disks host_addresses os_name os_version os_sp os_string kernel hypervisors qemu_version facts_age address \
    mcommit dcommit ccommit mlimit dlimit climit cpu_use load cpu_pressure memory_pressure io_pressure overloaded \
    hugepages pci_devices";

/// The fields that appear only when they are asked for, beside those that Muster has no data for.
const EXTRAS: [&str; 4] = ["group.uuid", "mnode", "master_capable", "vm_capable"];

/// All fields of a node: those of the client library, and the rest of Ganeti's.
pub(crate) static FIELDS: LazyLock<Vec<Field<NodeRow>>> = LazyLock::new(|| {
    let rank = |name: &str| match name {
        "address" => Rank::Alias,
        _ if EXTRAS.contains(&name) => Rank::Extra,
        _ => Rank::Main,
    };
    let fields = shared::node_fields().iter().map(|field| Field::shared(field, rank(&field.name), read));
    fields.chain(MISSING).collect()
});

const MISSING: [Field<NodeRow>; 22] = [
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

fn read(field: &shared::Field<NodeInfo>, node: &NodeRow) -> Value {
    if field.name == "host_disks" {
        return host::disks(node.host.as_ref());
    }
    let value = shared_value(field, node);
    let Value::Structured(Json::Array(items)) = &value else { return value };
    Value::List(items.iter().filter_map(Json::as_str).map(str::to_owned).collect())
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
    use muster_proto::v1::{GuestState, InstanceInfo, NodeState};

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
        let text = select(&FIELDS, DEFAULT, &ListFlags::default()).unwrap().render(&nodes()).unwrap();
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
