//! Output for node groups: listings, `info` and JSON.

use muster_client::fields::Kind;
use muster_proto::{
    convert::params::policy as parse_policy,
    v1::{GroupInfo, GroupNetwork},
};
use serde_json::{Value as Json, json};

use super::{
    fields::{
        Field, NO_NODE_PARAMETERS, NOT_RECORDED, Row, Value, extra, field, missing, whole_object,
        yaml_entries,
    },
    policy,
    yaml::Yaml,
};

pub(crate) type GroupRow = Row<GroupInfo>;

/// The fields of `gnt-group list` without `-o`.
pub(crate) const DEFAULT: &[&str] = &["name", "node_cnt", "pinst_cnt", "alloc_policy", "network_list"];

/// The same with `ganeti_compat`.
pub(crate) const GANETI_DEFAULT: &[&str] = &["name", "node_cnt", "pinst_cnt", "alloc_policy", "ndparams"];

const NO_DISK_PARAMETERS: &str = "Not available: groups have no disk parameters";

/// The fields that Ganeti does not have.
pub(crate) const OWN: &str = "network_list common_cpu";

/// All fields of a group.
pub(crate) const FIELDS: &[Field<GroupRow>] = &[
    field("name", "Group", |group: &GroupRow| Value::text(&group.name))
        .about(Kind::Text, "Name of the group"),
    field("node_cnt", "Nodes", |group: &GroupRow| Value::number(group.nodes.len()))
        .about(Kind::Number, "Number of its nodes"),
    field("node_list", "NodeList", |group: &GroupRow| Value::List(group.nodes.clone()))
        .about(Kind::Hosts, "Names of its nodes"),
    field("pinst_cnt", "Instances", |group: &GroupRow| Value::number(group.primary_instances.len()))
        .about(Kind::Number, "Number of instances whose primary node it has"),
    field("pinst_list", "InstanceList", |group: &GroupRow| Value::List(group.primary_instances.clone()))
        .about(Kind::Hosts, "Names of those instances"),
    field("alloc_policy", "AllocPolicy", |group: &GroupRow| Value::text(&group.alloc_policy))
        .about(Kind::Text, "preferred, last_resort or unallocable"),
    field("network_list", "Networks", |group: &GroupRow| {
        Value::List(group.networks.iter().map(|connection| connection.network.clone()).collect())
    })
    .about(Kind::Other, "Names of the connected networks"),
    field("common_cpu", "CommonCPU", |group: &GroupRow| {
        Value::optional(group.common_cpu.as_deref(), Value::text)
    })
    .about(Kind::Text, "Best cpu_type that is the same on all its online nodes"),
    field("tags", "Tags", |group: &GroupRow| Value::List(group.tags.clone()))
        .about(Kind::Other, "Tags of the group"),
    field("uuid", "UUID", |group: &GroupRow| Value::text(&group.uuid)).about(Kind::Text, "UUID of the group"),
    extra("ipolicy", "InstancePolicy", |group: &GroupRow| Value::Structured(effective_policy(group)))
        .needs_context()
        .about(Kind::Other, "Instance policy, with the parts that it inherits"),
    extra("custom_ipolicy", "CustomInstancePolicy", |group: &GroupRow| Value::Structured(own_policy(group)))
        .about(Kind::Other, "Parts of the instance policy that it sets"),
    missing("ctime", "CTime", Kind::Time, NOT_RECORDED),
    missing("mtime", "MTime", Kind::Time, NOT_RECORDED),
    missing("serial_no", "SerialNo", Kind::Number, NOT_RECORDED),
    missing("diskparams", "DiskParameters", Kind::Other, NO_DISK_PARAMETERS),
    missing("custom_diskparams", "CustomDiskParameters", Kind::Other, NO_DISK_PARAMETERS),
    missing("ndparams", "NDParams", Kind::Other, NO_NODE_PARAMETERS),
    missing("custom_ndparams", "CustomNDParams", Kind::Other, NO_NODE_PARAMETERS),
    missing("ndp/cpu_speed", "ndp/cpu_speed", Kind::Number, NO_NODE_PARAMETERS),
    missing("ndp/exclusive_storage", "ExclusiveStorage", Kind::Bool, NO_NODE_PARAMETERS),
    missing("ndp/oob_program", "OutOfBandProgram", Kind::Text, NO_NODE_PARAMETERS),
    missing("ndp/ovs", "OpenvSwitch", Kind::Bool, NO_NODE_PARAMETERS),
    missing("ndp/ovs_link", "OpenvSwitchLink", Kind::Text, NO_NODE_PARAMETERS),
    missing("ndp/ovs_name", "OpenvSwitchName", Kind::Text, NO_NODE_PARAMETERS),
    missing("ndp/spindle_count", "SpindleCount", Kind::Number, NO_NODE_PARAMETERS),
    missing("ndp/ssh_port", "ndp/ssh_port", Kind::Number, NO_NODE_PARAMETERS),
];

fn own_policy(group: &GroupRow) -> Json {
    policy::json(&parse_policy(&group.ipolicy))
}

fn effective_policy(group: &GroupRow) -> Json {
    policy::json(&parse_policy(&group.ipolicy).inheriting(&parse_policy(&group.context.cluster().ipolicy)))
}

/// Describes a connection's parameters, such as `bridged, link br0, vlan .100`.
pub(super) fn connection_text(connection: &GroupNetwork) -> String {
    let vlan = if connection.vlan.is_empty() { String::new() } else { format!(", vlan {}", connection.vlan) };
    format!("{}, link {}{vlan}", connection.mode, connection.link)
}

/// How a network is connected to a group.
pub(super) fn connection_json(connection: &GroupNetwork) -> Json {
    json!({
        "network": connection.network,
        "group": connection.group,
        "mode": connection.mode,
        "link": connection.link,
        "vlan": connection.vlan,
    })
}

/// Everything of a group as JSON.
pub(crate) fn group_json(group: &GroupRow) -> Json {
    let mut object = whole_object(FIELDS, group);
    object.insert("networks".to_owned(), group.networks.iter().map(connection_json).collect());
    object.insert("ipolicy".to_owned(), effective_policy(group));
    object.insert("custom_ipolicy".to_owned(), own_policy(group));
    Json::Object(object)
}

/// Returns one group for `info`, with Ganeti's keys first.
pub(crate) fn group_yaml(group: &GroupRow) -> Yaml {
    let (own, of_cluster) = (parse_policy(&group.ipolicy), parse_policy(&group.context.cluster().ipolicy));
    let mut entries = vec![
        ("Node group", Yaml::text(&group.name)),
        ("Node parameters", Yaml::Map(Vec::new())),
        ("Disk parameters", Yaml::Map(Vec::new())),
        ("Instance policy", policy::yaml(&own, Some(&of_cluster))),
    ];
    entries.extend(yaml_entries(FIELDS, group, &["name", "network_list"]));
    let networks = group.networks.iter().map(|it| (it.network.as_str(), Yaml::text(&connection_text(it))));
    entries.push(("networks", Yaml::map(networks)));
    Yaml::map(entries)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{args::ListFlags, output::fields::select};

    #[test]
    fn columns_and_json() {
        let group = Row::from(GroupInfo {
            name: "default".to_owned(),
            alloc_policy: "preferred".to_owned(),
            nodes: vec!["node1".to_owned(), "node2".to_owned()],
            networks: vec![GroupNetwork { network: "lan".to_owned(), ..GroupNetwork::default() }],
            ..GroupInfo::default()
        });
        let text = select(FIELDS, DEFAULT, &ListFlags::default())
            .unwrap()
            .render(std::slice::from_ref(&group))
            .unwrap();
        let expected = "\
Group   Nodes Instances AllocPolicy Networks
default     2         0 preferred   lan
";
        assert_eq!(text, expected);
        let value = group_json(&group);
        assert_eq!((&value["node_list"], &value["tags"]), (&json!(["node1", "node2"]), &json!([])));
        assert_eq!(value["networks"][0]["network"], json!("lan"));
        assert!(
            [DEFAULT, GANETI_DEFAULT]
                .concat()
                .iter()
                .all(|name| FIELDS.iter().any(|field| field.name == *name))
        );
    }
}
