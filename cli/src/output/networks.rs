//! Output for networks: listings, `info` and JSON.

use std::{collections::HashSet, net::Ipv4Addr};

use muster_client::fields::Kind;
use muster_proto::v1::{NetworkInfo, NetworkInstance};
use serde_json::{Value as Json, json};

use super::{
    fields::{Field, NOT_RECORDED, Value, extra, field, missing, whole_object, whole_text},
    groups::{connection_json, connection_text},
};

/// The fields of `gnt-network list` without `-o`.
pub(crate) const DEFAULT: &[&str] = &["name", "network", "gateway", "mac_prefix", "group_list", "free_count"];

/// The same with `ganeti_compat`.
pub(crate) const GANETI_DEFAULT: &[&str] =
    &["name", "network", "gateway", "mac_prefix", "group_list", "tags"];

/// The fields that Ganeti does not have.
pub(crate) const OWN: &str = "pool_count dns spoof_filter security_groups";

/// All fields of a network.
pub(crate) const FIELDS: &[Field<NetworkInfo>] = &[
    field("name", "Network", |network: &NetworkInfo| Value::text(&network.name))
        .about(Kind::Text, "Name of the network"),
    field("network", "Subnet", |network: &NetworkInfo| Value::text(&network.subnet))
        .about(Kind::Text, "IPv4 subnet"),
    field("gateway", "Gateway", |network: &NetworkInfo| {
        Value::text(network.gateway.as_deref().unwrap_or_default())
    })
    .about(Kind::Text, "IPv4 gateway"),
    field("network6", "IPv6Subnet", |network: &NetworkInfo| {
        Value::text(network.subnet6.as_deref().unwrap_or_default())
    })
    .about(Kind::Text, "IPv6 subnet"),
    field("gateway6", "IPv6Gateway", |network: &NetworkInfo| {
        Value::text(network.gateway6.as_deref().unwrap_or_default())
    })
    .about(Kind::Text, "IPv6 gateway"),
    field("mac_prefix", "MacPrefix", |network: &NetworkInfo| {
        Value::text(network.mac_prefix.as_deref().unwrap_or_default())
    })
    .about(Kind::Text, "First three octets of generated MAC addresses"),
    field("dns", "DNS", |network: &NetworkInfo| Value::List(network.dns.clone()))
        .about(Kind::Other, "Name servers that cloud-init configures"),
    field("spoof_filter", "SpoofFilter", |network: &NetworkInfo| Value::Bool(network.spoof_filter))
        .about(Kind::Bool, "Whether it turns on the spoof filter of its NICs"),
    field("security_groups", "SecurityGroups", |network: &NetworkInfo| {
        Value::List(network.security_groups.clone())
    })
    .about(Kind::Other, "Security groups of its NICs"),
    field("group_cnt", "GroupCount", |network: &NetworkInfo| Value::number(network.groups.len()))
        .about(Kind::Number, "Number of connected groups"),
    field("group_list", "Groups", |network: &NetworkInfo| {
        Value::List(network.groups.iter().map(|connection| connection.group.clone()).collect())
    })
    .about(Kind::Other, "Names of the connected groups"),
    field("inst_cnt", "InstCount", |network: &NetworkInfo| Value::number(instances(network).len()))
        .about(Kind::Number, "Number of instances with a NIC in it"),
    field("inst_list", "Instances", |network: &NetworkInfo| Value::List(instances(network)))
        .about(Kind::Hosts, "Names of those instances"),
    field("pool_count", "PoolCount", |network: &NetworkInfo| Value::number(network.pool_count))
        .about(Kind::Number, "Number of addresses for instances"),
    field("free_count", "FreeCount", |network: &NetworkInfo| Value::number(network.free_count))
        .about(Kind::Number, "Number of those that are unused"),
    field("external_reservations", "Reserved", |network: &NetworkInfo| Value::List(network.reserved.clone()))
        .about(Kind::Other, "Addresses that an admin has reserved"),
    field("tags", "Tags", |network: &NetworkInfo| Value::List(network.tags.clone()))
        .about(Kind::Other, "Tags of the network"),
    field("uuid", "UUID", |network: &NetworkInfo| Value::text(&network.uuid))
        .about(Kind::Text, "UUID of the network"),
    extra("reserved_count", "ReservedCount", |network: &NetworkInfo| {
        Value::number(usage_map(network).matches('X').count())
    })
    .about(Kind::Number, "Number of addresses that are used or reserved"),
    extra("map", "Map", |network: &NetworkInfo| Value::text(&usage_map(network)))
        .about(Kind::Text, "One character for each address: X if used or reserved, else a dot"),
    missing("ctime", "CTime", Kind::Time, NOT_RECORDED),
    missing("mtime", "MTime", Kind::Time, NOT_RECORDED),
    missing("serial_no", "SerialNo", Kind::Number, NOT_RECORDED),
];

/// Returns the name of each instance once, however many NICs it has in the network.
fn instances(network: &NetworkInfo) -> Vec<String> {
    let mut names: Vec<String> = network.instances.iter().map(|nic| nic.name.clone()).collect();
    names.dedup();
    names
}

/// Returns the first and the last address of a subnet such as `198.51.100.0/24`.
fn bounds(subnet: &str) -> Option<(u32, u32)> {
    let (address, length) = subnet.split_once('/')?;
    let first = address.parse::<Ipv4Addr>().ok()?.to_bits();
    Some((first, first | u32::MAX.checked_shr(length.parse().ok()?)?))
}

fn usage_map(network: &NetworkInfo) -> String {
    let Some((first, last)) = bounds(&network.subnet) else { return String::new() };
    let of_nics = network.instances.iter().filter_map(|nic| nic.ip.as_ref());
    let taken = network.reserved.iter().chain(&network.gateway).chain(of_nics);
    let taken: HashSet<u32> =
        taken.filter_map(|ip| ip.parse().ok()).map(Ipv4Addr::to_bits).chain([first, last]).collect();
    (first..=last).map(|address| if taken.contains(&address) { 'X' } else { '.' }).collect()
}

/// Everything of a network as JSON.
pub(crate) fn network_json(network: &NetworkInfo) -> Json {
    let mut object = whole_object(FIELDS, network);
    object.insert("groups".to_owned(), network.groups.iter().map(connection_json).collect());
    let instance =
        |instance: &NetworkInstance| json!({ "name": instance.name, "nic": instance.nic, "ip": instance.ip });
    object.insert("instances".to_owned(), network.instances.iter().map(instance).collect());
    Json::Object(object)
}

/// Everything of a network for people.
pub(crate) fn network_text(network: &NetworkInfo) -> String {
    let mut text = format!("Network {}\n{}", network.name, whole_text(FIELDS, network));
    for connection in &network.groups {
        text += &format!("  group {}, {}\n", connection.group, connection_text(connection));
    }
    for instance in &network.instances {
        let ip = instance.ip.as_deref().unwrap_or("-");
        text += &format!("  instance {}, nic/{}, {ip}\n", instance.name, instance.nic);
    }
    text
}

#[cfg(test)]
mod tests {
    use muster_proto::v1::GroupNetwork;

    use super::*;
    use crate::{args::ListFlags, output::fields::select};

    #[test]
    fn columns_and_json() {
        let network = NetworkInfo {
            name: "lan".to_owned(),
            subnet: "198.51.100.0/24".to_owned(),
            groups: vec![GroupNetwork { group: "default".to_owned(), ..GroupNetwork::default() }],
            instances: vec![NetworkInstance { name: "web1".to_owned(), ip: None, nic: 1 }],
            pool_count: 253,
            free_count: 252,
            ..NetworkInfo::default()
        };
        let text = select(FIELDS, DEFAULT, &ListFlags::default())
            .unwrap()
            .render(std::slice::from_ref(&network))
            .unwrap();
        let expected = "\
Network Subnet          Gateway MacPrefix Groups  FreeCount
lan     198.51.100.0/24 -       -         default       252
";
        assert_eq!(text, expected);
        let value = network_json(&network);
        assert_eq!((&value["gateway"], &value["inst_list"]), (&Json::Null, &json!(["web1"])));
        assert_eq!(value["instances"][0], json!({ "name": "web1", "nic": 1, "ip": null }));
        assert!(network_text(&network).ends_with("  instance web1, nic/1, -\n"));
        let small =
            NetworkInfo { subnet: "192.0.2.8/29".into(), gateway: Some("192.0.2.10".into()), ..network };
        assert_eq!(usage_map(&small), "X.X....X");
        assert!(
            [DEFAULT, GANETI_DEFAULT]
                .concat()
                .iter()
                .all(|name| FIELDS.iter().any(|field| field.name == *name))
        );
    }
}
