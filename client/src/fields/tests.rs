//! Tests of the field table.

use muster_core::params::{BeParams, HvParams, Params};
use muster_proto::v1::{ClusterInfo, DiskInfo, GroupInfo, InstanceInfo, NicInfo, Parameter, RunningGuest};
use serde_json::{Value as Json, json};

use super::*;
use crate::filter::{Filter, Value};

fn param(name: &str, value: &str, source: &str) -> Parameter {
    Parameter { name: name.to_owned(), value: value.to_owned(), source: source.to_owned() }
}

fn web1() -> InstanceInfo {
    let bridged = vec![param("link", "br0", "instance"), param("mode", "bridged", "cluster")];
    InstanceInfo {
        primary: "node1".into(),
        secondaries: vec!["node2".into()],
        status: "running".into(),
        disk_template: "mirror".into(),
        hypervisor: "qemu".into(),
        memory_mib: 512,
        vcpus: 1,
        be_params: vec![param("maxmem", "512", "instance")],
        hv_params: vec![param("serial_console", "False", "os"), param("cpu_cores", "2", "instance")],
        os_params: vec![param("a", "1", "os"), param("b", "2", "instance")],
        nics: vec![
            NicInfo::default(),
            NicInfo { ip: Some("192.0.2.7".into()), params: bridged, ..NicInfo::default() },
        ],
        disks: vec![DiskInfo { size_mib: 64, id: "id".into(), uuid: "volume".into(), ..DiskInfo::default() }],
        running: Some(RunningGuest { memory_mib: 256, ..RunningGuest::default() }),
        ..InstanceInfo::default()
    }
}

fn value(name: &str) -> Json {
    let group = GroupInfo {
        name: "rack".into(),
        nodes: vec!["node1".into(), "node2".into()],
        ..GroupInfo::default()
    };
    instance_field(name).unwrap().value(&web1(), &Context::new(ClusterInfo::default(), vec![group]))
}

#[test]
fn values_have_ganetis_types() {
    for (name, expected) in [
        ("be/maxmem", json!(512)),
        ("be/minmem", json!(512)),
        ("oper_ram", json!(256)),
        ("hv/serial_console", json!(false)),
        ("hv/acpi", json!(true)),
        ("hv/pae", Json::Null),
        ("custom_hvparams", json!({"cpu_cores": 2})),
        ("osparams", json!({"a": "1", "b": "2"})),
        ("custom_osparams", json!({"b": "2"})),
        ("custom_nicparams", json!([{}, {"link": "br0"}])),
        ("nic.modes", json!(["user", "bridged"])),
        ("nic.bridges", json!([null, "br0"])),
        ("nic.ip/1", json!("192.0.2.7")),
        ("nic.ip/7", Json::Null),
        ("disk.uuid/0", json!("id")),
        ("disk.uuids", json!(["volume"])),
        ("sda_size", json!(64)),
        ("sdb_size", Json::Null),
        ("pnode.group", json!("rack")),
        ("snodes.group", json!(["rack"])),
    ] {
        assert_eq!(value(name), expected, "{name}");
    }
}

#[test]
fn a_vnc_port_is_the_console_of_a_guest_without_a_serial_port() {
    let read =
        |name, instance: &InstanceInfo| instance_field(name).unwrap().value(instance, &Context::default());
    let mut web = web1();
    assert_eq!((read("network_port", &web), &read("console", &web)["kind"]), (Json::Null, &json!("ssh")));
    web.running.as_mut().unwrap().vnc_address = "[2001:db8::1]:5903".into();
    assert_eq!(read("network_port", &web), json!(5903));
    let vnc = json!({"instance": "", "kind": "vnc", "host": "2001:db8::1", "port": 5903, "display": 3});
    assert_eq!(read("console", &web), vnc);
    web.hv_params.clear();
    assert_eq!(read("console", &web)["kind"], json!("ssh"));
}

#[test]
fn every_parameter_has_a_field() {
    for (prefix, defs) in [("hv", HvParams::TABLE), ("hv", HvParams::OTHERS), ("be", BeParams::TABLE)] {
        for def in defs {
            let name = format!("{prefix}/{}", def.name);
            assert_eq!(value(&name), value(&format!("{prefix}params"))[def.name], "{name}");
        }
    }
    for field in instance_fields() {
        assert!(!field.title.contains(' ') && !field.description.is_empty(), "{field:?}");
    }
}

#[test]
fn filters_match_both_spellings_of_a_keyword() {
    let holds = |filter: &str| {
        let field = |name: &str| instance_field(name).unwrap().kind.for_filters(Value::from(&value(name)));
        Filter::parse(filter).unwrap().matches(&field).unwrap()
    };
    for filter in [
        "disk_template == drbd",
        "disk_template == mirror",
        "disk_template =~ m/^drbd$/",
        "hypervisor == qemu",
    ] {
        assert!(holds(filter) && !holds(&format!("not {filter}")), "{filter}");
    }
    assert!(
        !holds("disk_template != drbd")
            && !holds("disk_template != mirror")
            && holds("disk_template != file")
    );
}

#[test]
fn a_plural_parameter_keeps_its_name_in_the_field_of_all_devices() {
    for name in ["nic.allowed_addresses", "nic.allowed_addresses/0", "nic.modes"] {
        assert!(instance_field(name).is_some(), "{name}");
    }
}
