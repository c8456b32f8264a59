//! Guests to the wire and back, in both protocols.

use muster_core::{
    calls::{CopyEndpoint, MigrationCall, NodeCall, Output},
    cloud_init::CloudInit,
    names::OsName,
    ops::examples,
    params::{NicMode, ParamChange, resolve},
    storage::PoolName,
};
use uuid::Uuid;

use super::*;
use crate::convert::protocol2::{unsupported_call, unsupported_image};

const INSTANCE: Uuid = Uuid::from_u128(7);

/// Returns a guest as a master of protocol 2 sends it.
fn released(nic: &str) -> v1::Guest {
    let disk = |name: &str, volume| v1::GuestDisk {
        name: name.to_owned(),
        disk_uuid: Uuid::from_u128(volume).to_string(),
        size_mib: 64,
        ..v1::GuestDisk::default()
    };
    v1::Guest {
        instance_uuid: INSTANCE.to_string(),
        name: "web1".to_owned(),
        memory_mib: 512,
        vcpus: 2,
        disks: vec![disk("sda", 1), disk("sdb", 2)],
        ip: Some("192.0.2.7".to_owned()),
        mac: "aa:00:00:00:00:01".to_owned(),
        os: "debian".to_owned(),
        hypervisor: "qemu".to_owned(),
        accel: "tcg".to_owned(),
        nic: nic.to_owned(),
        generation: 3,
        ..v1::Guest::default()
    }
}

fn set<T: ParamSet>(list: &str) -> Overrides<T> {
    Overrides::default().changed(&ParamChange::parse(list).unwrap()).unwrap()
}

/// Returns a running guest that uses every field.
fn complete() -> GuestSpec {
    let mut spec = GuestSpec::try_from(released("bridge:br0")).unwrap();
    spec.os = OsName::parse("debian+sid").unwrap();
    spec.os_params = set("mirror=a\\,b,fs=xfs");
    spec.once = StartParams { hv: set("nic_type=e1000,kernel_path=/boot/k"), be: set("minmem=64") };
    (spec.hv, spec.be) = (resolve(&[&spec.once.hv]), resolve(&[&spec.once.be]));
    (spec.disks[0].slot, spec.disks[0].serial) = (Some(Slot::Port(3)), "0123456789abcdef0123".to_owned());
    (spec.disks[1].slot, spec.disks[1].name, spec.disks[1].volume.pool) = (None, None, PoolName::SHARED_FILE);
    (spec.nics[0].name, spec.nics[0].network) = (DeviceName::parse("wan"), Some(Uuid::max()));
    spec.tags = Field::read("tags", vec!["blue".to_owned()]).unwrap();
    spec.cdrom_images = [None, Some(Uuid::max())];
    spec.path_roots = vec!["/boot".parse().unwrap()];
    spec.machine = Some(Machine {
        accel: Accel::Kvm,
        machine_type: "pc-q35-7.2".to_owned(),
        cpu: "host,+pcid,pmu=off".to_owned(),
        host_cpu: Some("AMD EPYC 7B13 (64 cores)".to_owned()),
    });
    spec
}

fn start(spec: GuestSpec) -> NodeCall {
    NodeCall::GuestStart { guest: Box::new(spec), force: false, paused: false, lock_wait_ms: 0 }
}

#[test]
fn a_guest_survives_the_wire_and_the_node_state() {
    let spec = complete();
    assert_eq!(GuestSpec::try_from(v1::Guest::from(spec.clone())).as_ref(), Ok(&spec));
    assert_eq!(decode_spec(&encode_spec(&spec)), Some(spec));
    assert_eq!((decode_spec(&[]), decode_spec(&[0xff; 9])), (None, None));
}

#[test]
fn only_calls_carry_the_content_of_a_seed() {
    let (id, change) = (uuid::Uuid::from_u128(7), muster_core::ops::examples::cloud_init());
    let seed = CloudInit {
        id,
        ssh_keys: change.ssh_keys.unwrap(),
        user_data: change.user_data.unwrap(),
        interfaces: vec![(muster_core::devices::Slot::Port(1), 1)].into(),
    };
    let spec = GuestSpec { cloud_init: Some(seed), ..complete() };
    assert_eq!(GuestSpec::try_from(v1::Guest::from(spec.clone())).as_ref(), Ok(&spec));
    assert_eq!(decode_spec(&encode_spec(&spec)).unwrap().cloud_init, Some(CloudInit::new(id)));
}

#[test]
fn the_state_of_a_guest_with_one_disk_is_small() {
    let mut spec = GuestSpec::try_from(released("user")).unwrap();
    spec.disks.truncate(1);
    spec.disks[0].serial = "0".repeat(20);
    assert!(encode_spec(&spec).len() < 330, "{}", encode_spec(&spec).len());
}

/// A node recognises a repeated call by the digest of its decoded and re-encoded request.
#[test]
fn a_call_always_has_the_same_encoding() {
    let bytes = v1::NodeCall::from(start(complete())).encode_to_vec();
    for _ in 0..20 {
        assert_eq!(v1::NodeCall::decode(&bytes[..]).unwrap().encode_to_vec(), bytes);
    }
}

#[test]
fn a_guest_of_protocol_2_gets_the_identifiers_and_addresses_of_an_upgrade() {
    let spec = GuestSpec::try_from(released("bridge:br0")).unwrap();
    let ids: Vec<Uuid> = spec.disks.iter().map(|disk| disk.id).chain([spec.nics[0].id]).collect();
    assert_eq!(ids, ["sda", "sdb", "nic0"].map(|name| Uuid::new_v5(&INSTANCE, name.as_bytes())));
    assert_eq!(spec.slots().collect::<Vec<_>>(), [5, 6, 7].map(Slot::Bus));
    assert_eq!((spec.ports, spec.be.memory_mib(), spec.be.vcpus.0, spec.hv.accel), (4, 512, 2, Accel::Tcg));
    assert!(spec.disks.iter().all(|disk| disk.serial.is_empty() && disk.volume.pool == PoolName::FILE));
    assert_eq!((spec.nics[0].params.mode, spec.nics[0].params.link_text()), (NicMode::Bridged, "br0"));
    assert_eq!(GuestSpec::try_from(released("none")).unwrap().nics, []);
}

#[test]
fn a_released_guest_reaches_a_node_of_protocol_2_as_before() {
    for nic in ["user", "bridge:br0"] {
        let mut spec = GuestSpec::try_from(released(nic)).unwrap();
        // None of this changes the machine.
        spec.disks[0].serial = "0123".to_owned();
        spec.hv.set("migration_downtime", "30");
        spec.be.set("auto_balance", "False");
        assert_eq!(unsupported_call(&start(spec)), None);
    }
    assert_eq!(unsupported_call(&start(released("none").try_into().unwrap())), None);
}

#[test]
fn what_protocol_2_cannot_express_is_named() {
    let check = |change: fn(&mut GuestSpec), expected: &str| {
        let mut spec = GuestSpec::try_from(released("bridge:br0")).unwrap();
        change(&mut spec);
        assert_eq!(unsupported_call(&start(spec)), Some(format!("the {expected} of web1")));
    };
    check(|spec| spec.hv.set("nic_type", "e1000"), "parameter hv/nic_type=e1000");
    check(|spec| spec.nics[0].params.set("vlan", "7"), "parameter nic.vlan/0=.7");
    check(|spec| spec.os = OsName::parse("debian+sid").unwrap(), "OS variant sid");
    check(|spec| spec.nics[0].params.mode = NicMode::Routed, "disks and NICs");
    check(|spec| spec.nics[0].slot = Slot::Port(0), "disks and NICs");
    check(|spec| spec.nics.push(spec.nics[0].clone()), "disks and NICs");
    check(|spec| spec.disks.truncate(1), "disks and NICs");
    check(|spec| spec.disks[0].id = Uuid::max(), "disks and NICs");
    let GuestSpec { name, uuid: instance, .. } = complete();
    assert!(
        unsupported_call(&NodeCall::DiskClose { instance, name: name.clone(), disk: instance }).is_some()
    );
    assert!(
        unsupported_call(&NodeCall::Migration(MigrationCall::Machine {
            instance,
            name,
            standby: None,
            bandwidth_mib_s: 0
        }))
        .is_some()
    );
    let image =
        |name: &str| unsupported_image(&CopyEndpoint::Export { export: instance, name: name.to_owned() });
    assert_eq!((image("sdb.raw").is_some(), image("sdc.raw").is_some()), (false, true));
}

#[test]
fn a_master_of_protocol_2_learns_the_running_machine() {
    let wire = v1::Output::from(Output { running: Some(Box::new(complete())), ..Output::default() });
    let machine =
        v1::Machine { memory_mib: 128, vcpus: 1, accel: "kvm".to_owned(), nic: "bridge:br0".to_owned() };
    assert_eq!(wire.machines, [(INSTANCE.to_string(), machine)].into());
}

#[test]
fn a_journaled_answer_of_protocol_2_is_readable() {
    let machine = r#"{"memory_mib":96,"vcpus":1,"accel":"tcg","nic":{"bridge":"br0"}}"#;
    let rest = r#""path":null,"node":null,"fingerprint":null,"result":{},"ports":{},"mirrors":{},"same":[]"#;
    let answer = format!(r#"{{{rest},"machines":{{"{INSTANCE}":{machine}}},"warnings":[]}}"#);
    assert_eq!(serde_json::from_str::<Output>(&answer).unwrap(), Output::default());
}

#[test]
fn a_master_of_protocol_2_names_a_pool_by_its_template() {
    for (template, expected) in [("mirror", PoolName::FILE), ("sharedfile", PoolName::SHARED_FILE)] {
        let create = v1::DiskCreate {
            details: None,
            disk_uuid: INSTANCE.to_string(),
            size_mib: 1,
            disk_template: template.to_owned(),
        };
        let call = NodeCall::try_from(v1::NodeCall { call: Some(v1::node_call::Call::DiskCreate(create)) });
        assert_eq!(
            call,
            Ok(NodeCall::DiskCreate { disk: INSTANCE, size_mib: 1, pool: expected, info: None })
        );
    }
}

#[test]
fn invalid_guests_are_refused_by_field() {
    let cluster = examples::cluster();
    let web = GuestSpec::of(
        &cluster,
        cluster.instances.get(&muster_core::names::InstanceName::parse("web1").unwrap()).unwrap(),
    );
    let check = |change: fn(&mut v1::Guest), expected: &str| {
        let mut wire = v1::Guest::from(GuestSpec { machine: complete().machine, ..web.clone() });
        change(&mut wire);
        let error = tonic::Status::from(GuestSpec::try_from(wire).unwrap_err());
        assert!(error.message().contains(expected), "{}", error.message());
    };
    check(|it| drop(it.hv_params.insert("warp".into(), "9".into())), "unknown hypervisor parameter warp");
    check(|it| it.ports = 33, "guest.ports");
    check(|it| it.disks = vec![it.disks[0].clone(); 19], "guest.disks is not valid");
    check(|it| it.disks[0].serial = "a,drive=b".into(), "guest.disks.serial");
    check(|it| it.disks[0].slot = Some("port:99".into()), "guest.disks.slot");
    check(|it| it.nics[0].mac = "x".into(), "guest.nics.mac");
    check(|it| it.machine.as_mut().unwrap().machine_type = "q35,firmware=/x".into(), "machine_type");
}
