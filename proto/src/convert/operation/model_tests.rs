//! Parameters and devices in operations: their short forms, their long forms, and both at once.

use std::collections::HashMap;

use muster_core::{
    devices::{DeviceChange, DeviceSettings, parse_indexed},
    params::{ParamChange, syntax},
};
use v1::operation::Operation as Wire;

use super::{
    tests::{add, check, local},
    *,
};

fn map(list: &str) -> HashMap<String, String> {
    syntax::pairs(list).unwrap().into_iter().collect()
}

fn devices(lists: &[&str]) -> Vec<v1::DeviceSettings> {
    lists.iter().map(|list| v1::DeviceSettings { values: map(list) }).collect()
}

fn change(action: &str, device: &str, list: &str) -> Vec<v1::DeviceChange> {
    vec![v1::DeviceChange { action: action.to_owned(), device: device.to_owned(), values: map(list) }]
}

fn modify() -> v1::InstanceModify {
    v1::InstanceModify { instance: "web1".to_owned(), ..v1::InstanceModify::default() }
}

fn read(wire: Wire) -> Op {
    operation_from_wire(v1::Operation { operation: Some(wire) }, &local()).unwrap()
}

/// Checks that a request with short forms means the same as `long`, and keeps its meaning when it is written.
fn check_short(short: Wire, long: Wire) {
    let op = read(short);
    assert_eq!(op, read(long));
    assert_eq!(operation_from_wire(op.clone().into(), &local()), Ok(op));
}

#[test]
fn short_forms_mean_the_same_as_long_forms() {
    let (ip, network) = (Some("pool".to_owned()), Some("lan".to_owned()));
    let short = v1::InstanceAdd {
        disk_size_mib: 64,
        swap_size_mib: 8,
        memory_mib: 512,
        vcpus: 2,
        ip,
        network,
        ..add()
    };
    let long = v1::InstanceAdd {
        disks: devices(&["size=64,name=sda", "size=8,name=sdb"]),
        nics: devices(&["ip=pool,network=lan"]),
        be_params: map("maxmem=512,vcpus=2"),
        ..add()
    };
    check_short(Wire::InstanceAdd(short), Wire::InstanceAdd(long));
    check_short(Wire::InstanceAdd(add()), Wire::InstanceAdd(add()));
    let short = v1::InstanceModify { memory_mib: Some(1024), ip: Some("none".to_owned()), ..modify() };
    let long = v1::InstanceModify {
        be_params: map("maxmem=1G"),
        nics: change("modify", "0", "ip=none"),
        ..modify()
    };
    check_short(Wire::InstanceModify(short), Wire::InstanceModify(long));
    let cluster =
        || v1::ClusterModify { hooks: Some(v1::HookPolicy::default()), ..v1::ClusterModify::default() };
    for (nic, list) in [("bridge:br0", "mode=bridged,link=br0"), ("user", "mode=user,-link")] {
        let short =
            v1::ClusterModify { accel: Some("tcg".to_owned()), nic: Some(nic.to_owned()), ..cluster() };
        let defaults =
            v1::DefaultsChange { hv_params: map("accel=tcg"), nic_params: map(list), ..Default::default() };
        check_short(
            Wire::ClusterModify(short),
            Wire::ClusterModify(v1::ClusterModify { defaults: Some(defaults), ..cluster() }),
        );
    }
}

#[test]
fn values_without_a_short_form_survive_the_wire() {
    fn indexed<S: DeviceSettings>(texts: &[&str]) -> Vec<S> {
        parse_indexed(texts).unwrap()
    }
    let check = |op: Op| assert_eq!(operation_from_wire(op.clone().into(), &local()), Ok(op));
    let Op::InstanceAdd(add) = read(Wire::InstanceAdd(add())) else { panic!("not a creation") };
    check(ops::InstanceAdd { disks: indexed(&["0:size=64"]), ..add.clone() }.into());
    check(ops::InstanceAdd { be: ParamChange::parse("memory=1G").unwrap(), ..add.clone() }.into());
    for nics in [&["0"][..], &["0:ip=none"], &["0:ip=pool,link=br0"], &["0:ip=192.0.2.1", "1"]] {
        check(ops::InstanceAdd { nics: indexed(nics), ..add.clone() }.into());
    }
    let modify = ops::InstanceModify::new(add.name);
    check(ops::InstanceModify { be: ParamChange::parse("-vcpus").unwrap(), ..modify.clone() }.into());
    for changes in [&["1:ip=none"][..], &["0:mac=generate"], &["remove"], &["0:ip=none", "add"]] {
        let nics = changes.iter().map(|text| DeviceChange::parse(text).unwrap()).collect();
        check(ops::InstanceModify { nics, ..modify.clone() }.into());
    }
    let defaults =
        ops::DefaultsChange { nic: ParamChange::parse("mode=user").unwrap(), ..Default::default() };
    check(ops::ClusterModify { defaults, ..Default::default() }.into());
}

#[test]
fn both_forms_may_describe_different_values() {
    let (disks, nics) = (devices(&["", "size=8"]), devices(&["link=br0"]));
    let mixed = v1::InstanceAdd { disk_size_mib: 64, ip: Some("192.0.2.1".to_owned()), disks, nics, ..add() };
    let (disks, nics) = (devices(&["size=64,name=sda", "size=8"]), devices(&["link=br0,ip=192.0.2.1"]));
    assert_eq!(
        read(Wire::InstanceAdd(mixed)),
        read(Wire::InstanceAdd(v1::InstanceAdd { disks, nics, ..add() }))
    );
}

#[test]
fn both_forms_for_one_value_are_refused() {
    let ip = || Some("192.0.2.1".to_owned());
    let added = |wire, expected| check(Wire::InstanceAdd(wire), expected);
    added(
        v1::InstanceAdd { memory_mib: 512, be_params: map("memory=512"), ..add() },
        "memory_mib is not valid: maxmem is also given in be_params",
    );
    added(
        v1::InstanceAdd { disk_size_mib: 1, disks: devices(&["size=1"]), ..add() },
        "size is also given in disks",
    );
    added(v1::InstanceAdd { ip: ip(), nics: devices(&["ip=none"]), ..add() }, "ip is also given in nics");
    let modified = |wire, expected| check(Wire::InstanceModify(wire), expected);
    modified(
        v1::InstanceModify { vcpus: Some(2), be_params: map("vcpus=2"), ..modify() },
        "vcpus is also given",
    );
    modified(
        v1::InstanceModify { ip: ip(), nics: change("modify", "0", "ip=none"), ..modify() },
        "ip is also given",
    );
    let defaults = Some(v1::DefaultsChange { nic_params: map("link=br1"), ..Default::default() });
    let both = v1::ClusterModify { nic: Some("user".to_owned()), defaults, ..Default::default() };
    check(Wire::ClusterModify(both), "link is also given in defaults.nic_params");
}

#[test]
fn bad_parameters_and_devices_are_named() {
    let added = |wire, expected| check(Wire::InstanceAdd(wire), expected);
    added(v1::InstanceAdd { hv_params: map("accel=xen"), ..add() }, "accel=xen: expected auto, kvm or tcg");
    added(v1::InstanceAdd { vcpus: 5000, ..add() }, "vcpus=5000: expected a whole number from 1 to 1024");
    added(v1::InstanceAdd { swap_size_mib: u64::MAX, ..add() }, "swap_size_mib is not valid");
    added(v1::InstanceAdd { disks: devices(&["size=0"]), ..add() }, "size=0: expected a size from 1M");
    added(v1::InstanceAdd { disks: devices(&["size=1"; 17]), ..add() }, "at most 16 disks, not 17");
    added(v1::InstanceAdd { nics: devices(&[""; 9]), ..add() }, "at most 8 NICs, not 9");
    let many = (0..300).map(|number| (format!("p{number}"), String::new())).collect();
    added(v1::InstanceAdd { os_params: many, ..add() }, "\"300 entries\": expected at most 256");
    added(
        v1::InstanceAdd { os_params: map(&format!("key={}", "x".repeat(9000))), ..add() },
        "at most 8192 bytes",
    );
    let modified = |wire, expected| check(Wire::InstanceModify(wire), expected);
    modified(
        v1::InstanceModify { memory_mib: Some(0), ..modify() },
        "maxmem=0: expected a size from 1M to 16T",
    );
    modified(v1::InstanceModify { vcpus: Some(0), ..modify() }, "vcpus=0");
    modified(
        v1::InstanceModify { disks: change("attach", "", ""), ..modify() },
        "unsupported disk action attach",
    );
    modified(
        v1::InstanceModify { nics: change("remove", "a b", ""), ..modify() },
        "expected an index, -1, a name",
    );
    modified(v1::InstanceModify { nics: vec![change("add", "", ""); 65].concat(), ..modify() }, "at most 64");
}

#[test]
fn a_connection_has_a_canonical_vlan_only_if_it_is_bridged() {
    let connect = |mode: &str, link: &str, vlan: &str| {
        let [network, group, mode, link, vlan] = ["lan", "rack", mode, link, vlan].map(str::to_owned);
        Wire::NetworkConnect(v1::NetworkConnect { network, group, mode, link, vlan })
    };
    assert_eq!(read(connect("bridged", "br0", "100")), read(connect("bridged", "br0", ".100")));
    assert!(matches!(read(connect("routed", "", "")), Op::NetworkConnect(op) if op.link.is_empty()));
    check(connect("bridged", "", ""), "link is not valid");
    check(connect("bridged", "br0", "5000"), "vlan=5000");
    check(connect("routed", "", "100"), "unless the mode is bridged");
}
