//! Operations to the wire and back, and messages that are refused.

use muster_core::{disk_template::DiskTemplate, ops::all_examples};
use v1::operation::Operation as Wire;

use super::*;

pub(super) fn local() -> NodeName {
    NodeName::parse("node2").unwrap()
}

#[test]
fn every_operation_survives_the_wire() {
    for (cluster, _, mut op) in all_examples() {
        let mut read = operation_from_wire(op.clone().into(), &local()).unwrap();
        // The master adds what the locks need; it is not on the wire.
        op.write_out_names(&cluster);
        read.write_out_names(&cluster);
        // Nor is what it reads from Ganeti or the nodes.
        let id = op.row().op_id;
        let op = if id.starts_with("OP_GANETI")
            || ["OP_CLUSTER_RECONCILE", "OP_BACKUP_RESTORE_SITE", "OP_BACKUP_STANDBY_UPDATE"].contains(&id)
        {
            op.redacted()
        } else {
            op
        };
        assert_eq!(read, op);
    }
}

#[test]
fn only_a_dry_run_may_assume_a_shutdown() {
    let reinstall =
        v1::InstanceReinstall { instance: "web1".to_owned(), after_shutdown: true, ..Default::default() };
    let operation = Some(v1::Operation { operation: Some(Wire::InstanceReinstall(reinstall)) });
    let request = v1::SubmitRequest { operation, ..v1::SubmitRequest::default() };
    assert!(submit(v1::SubmitRequest { dry_run: true, ..request.clone() }, &local()).is_ok());
    let error = submit(request, &local()).err().unwrap();
    assert!(error.to_string().contains("after_shutdown"), "{error}");
}

pub(super) fn add() -> v1::InstanceAdd {
    v1::InstanceAdd {
        name: "web1".to_owned(),
        primary: "node1".to_owned(),
        disk_template: "file".to_owned(),
        os: "none".to_owned(),
        ..v1::InstanceAdd::default()
    }
}

pub(super) fn check(wire: Wire, expected: &str) {
    let error = operation_from_wire(v1::Operation { operation: Some(wire) }, &local()).unwrap_err();
    let status = tonic::Status::from(error);
    assert!(status.message().contains(expected), "{:?} does not hold {expected:?}", status.message());
    assert!(status.message().len() < 500, "too long: {}", status.message().len());
}

#[test]
fn bad_input_is_named() {
    let missing = operation_from_wire(v1::Operation { operation: None }, &local());
    assert_eq!(missing, Err(WireError::Missing { field: "operation" }));
    let long = "a".repeat(1_000_000);
    check(Wire::InstanceAdd(v1::InstanceAdd { name: String::new(), ..add() }), "name is missing");
    check(Wire::InstanceAdd(v1::InstanceAdd { name: long, ..add() }), "longer than 253");
    check(
        Wire::InstanceAdd(v1::InstanceAdd { name: "a\0".into(), ..add() }),
        "name is not valid: instance name \"a\\0\"",
    );
    check(Wire::InstanceAdd(v1::InstanceAdd { primary: "node 1".into(), ..add() }), "primary is not valid");
    check(
        Wire::InstanceAdd(v1::InstanceAdd { secondary: Some(String::new()), ..add() }),
        "secondary is missing",
    );
    check(
        Wire::InstanceAdd(v1::InstanceAdd { disk_template: "lvm".into(), ..add() }),
        "\"lvm\": expected diskless, file, mirror",
    );
    check(
        Wire::InstanceAdd(v1::InstanceAdd { ip: Some("10.0.0".into()), ..add() }),
        "ip is not valid: \"10.0.0\"",
    );
    check(Wire::InstanceAdd(v1::InstanceAdd { os: "../x".into(), ..add() }), "os is not valid");
    check(Wire::InstanceAdd(v1::InstanceAdd { tags: vec!["a b".into()], ..add() }), "tags is not valid");
    let source = Some(v1::ImportSource { node: "node1".into(), export: "../x".into(), ..Default::default() });
    check(Wire::InstanceAdd(v1::InstanceAdd { source, ..add() }), "source.export is not valid");
    let mirror = v1::MirrorAdd {
        instance: "a".into(),
        disk: "sd c".into(),
        node: "b".into(),
        placement: Default::default(),
    };
    check(Wire::MirrorAdd(mirror), "disk is not valid: \"sd c\": expected an index, -1, a name or a UUID");
    let sign = |role: &str, csr_der: Vec<u8>| {
        Wire::ClientCertificateSign(v1::ClientCertificateSign {
            name: "ci".into(),
            role: role.into(),
            csr_der,
            gateway: false,
            project: None,
        })
    };
    check(sign("root", vec![0]), "role is not valid: \"root\": expected reader, operator or admin");
    check(sign("admin", Vec::new()), "csr_der is missing");
    check(sign("admin", vec![0; 20_000]), "csr_der is not valid: \"20000 bytes\"");
    let hooks = Some(v1::HookPolicy { on_error: v1::OnError::Stop.into(), ..v1::HookPolicy::default() });
    check(
        Wire::ClusterModify(v1::ClusterModify { hooks, on_error_default: true, ..Default::default() }),
        "give only one of them",
    );
    let hooks = Some(v1::HookPolicy { exit_codes: 7, ..v1::HookPolicy::default() });
    check(Wire::ClusterModify(v1::ClusterModify { hooks, ..Default::default() }), "exit_codes");
}

#[test]
fn a_reason_is_bounded_and_holds_no_nul() {
    let request = |reason: &str, request_id: &str| v1::SubmitRequest {
        operation: Some(v1::Operation { operation: Some(Wire::InstanceAdd(add())) }),
        reason: reason.to_owned(),
        dry_run: true,
        request_id: request_id.to_owned(),
        ..v1::SubmitRequest::default()
    };
    let good = submit(request(&"ä".repeat(512), ""), &local()).unwrap();
    assert!(good.dry_run && good.reason.len() == 1024);
    assert!(submit(request(&"ä".repeat(513), ""), &local()).is_err());
    assert!(submit(request("a\0b", ""), &local()).is_err());
    assert!(submit(request("", &"x".repeat(129)), &local()).is_err());
}

#[test]
fn priorities_and_dependencies_are_bounded() {
    let request = |priority, depends| v1::SubmitRequest {
        operation: Some(v1::Operation { operation: Some(Wire::InstanceAdd(add())) }),
        priority,
        depends,
        ..v1::SubmitRequest::default()
    };
    let on = |endings| v1::Dependency { job: 7, endings };
    let good = submit(request(-20, vec![on(Vec::new())]), &local()).unwrap();
    assert_eq!(good.depends[0].endings, BTreeSet::from([Ending::Success]));
    assert_eq!(good.priority, Priority::FIRST);
    let error = submit(request(20, Vec::new()), &local()).unwrap_err().to_string();
    assert!(error.contains("priority") && error.contains("\"20\""), "{error}");
    assert!(submit(request(0, vec![on(vec![9])]), &local()).is_err());
    assert!(submit(request(0, vec![on(Vec::new()); 101]), &local()).is_err());
}

#[test]
fn other_names_of_the_mirror_template_mean_mirror() {
    for name in ["mirror", "remote_raid1", "drbd"] {
        let wire = Wire::InstanceAdd(v1::InstanceAdd { disk_template: name.to_owned(), ..add() });
        let op = operation_from_wire(v1::Operation { operation: Some(wire) }, &local()).unwrap();
        let Op::InstanceAdd(op) = op else { panic!("{op:?}") };
        assert_eq!(op.template, DiskTemplate::Mirror);
    }
}

fn network(change: impl FnOnce(&mut v1::NetworkAdd)) -> Wire {
    let mut add = v1::NetworkAdd {
        name: "lan".to_owned(),
        subnet: "198.51.100.0/24".to_owned(),
        ..v1::NetworkAdd::default()
    };
    change(&mut add);
    Wire::NetworkAdd(add)
}

#[test]
fn bad_input_on_groups_and_networks_is_named() {
    let some = |text: &str| Some(text.to_owned());
    check(Wire::GroupAdd(v1::GroupAdd { name: "rack 1".into(), ..Default::default() }), "name is not valid");
    let policy = v1::GroupAdd { name: "rack".into(), alloc_policy: "always".into(), ..Default::default() };
    check(
        Wire::GroupAdd(policy),
        "alloc_policy is not valid: \"always\": expected preferred, last_resort or",
    );
    check(
        network(|add| add.name = "none".into()),
        "name is not valid: \"none\": this word is reserved and means no network",
    );
    check(network(|add| add.subnet = String::new()), "subnet is missing");
    check(
        network(|add| add.subnet = "198.51.100.9/24".into()),
        "subnet is not valid: \"198.51.100.9/24\" is not",
    );
    check(
        network(|add| add.gateway = some("2001:db8::1")),
        "gateway is not valid: \"2001:db8::1\": expected an IPv4",
    );
    check(
        network(|add| add.gateway6 = some("198.51.100.1")),
        "gateway6 is not valid: \"198.51.100.1\": expected an IPv6",
    );
    check(network(|add| add.subnet6 = some("2001:db8::/129")), "subnet6 is not valid");
    check(
        network(|add| add.mac_prefix = some("01:00:00")),
        "mac_prefix is not valid: \"01:00:00\" is not valid",
    );
    check(network(|add| add.reserved = vec!["x".into()]), "reserved is not valid: \"x\"");
    check(network(|add| add.tags = vec!["a b".into()]), "tags is not valid: tag \"a b\" is not valid");
    check(
        network(|add| add.tags = vec!["a".into(); 5000]),
        "tags is not valid: \"5000 items\": expected at most 4096",
    );
    let connect = |mode: &str, link: &str| {
        let (mode, link) = (mode.to_owned(), link.to_owned());
        let (network, group) = ("lan".to_owned(), "rack".to_owned());
        Wire::NetworkConnect(v1::NetworkConnect { network, group, mode, link, vlan: String::new() })
    };
    check(connect("ovs", "br0"), "mode is not valid: \"ovs\": expected bridged or routed");
    check(connect("bridged", "an interface"), "link is not valid: \"an interface\"");
    let tags = |kind: &str, name: &str| {
        let object = Some(v1::TagObject { kind: kind.to_owned(), name: name.to_owned() });
        Wire::TagsSet(v1::TagsSet { object, tags: vec!["a".to_owned()] })
    };
    check(
        tags("disk", "sda"),
        "object.kind is not valid: \"disk\": expected cluster, node, instance, group or network",
    );
    check(
        tags("cluster", "dev"),
        "object.name is not valid: \"dev\": the name must be empty for the cluster",
    );
    check(tags("node", ""), "object.name is missing");
    check(Wire::TagsDel(v1::TagsDel::default()), "object is missing");
}
