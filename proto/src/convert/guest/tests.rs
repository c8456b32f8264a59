//! Guests to the wire and back.

use muster_core::{
    calls::{NodeCall, Output},
    cloud_init::CloudInit,
    names::OsName,
    ops::examples,
    params::{ParamChange, resolve},
    storage::PoolName,
};
use uuid::Uuid;

use super::*;

const INSTANCE: Uuid = Uuid::from_u128(7);

/// Returns a guest with two disks and a NIC.
fn plain() -> GuestSpec {
    let disk = |number: u128| v1::GuestDisk {
        id: Uuid::from_u128(10 + number).to_string(),
        slot: Some(format!("port:{number}")),
        pool: "file".to_owned(),
        disk_uuid: Uuid::from_u128(number).to_string(),
        size_mib: 64,
        ..v1::GuestDisk::default()
    };
    let map = |list: &str| muster_core::params::syntax::pairs(list).unwrap().into_iter().collect();
    let nic = v1::GuestNic {
        uuid: Uuid::from_u128(20).to_string(),
        slot: "port:0".to_owned(),
        mac: "aa:00:00:00:00:01".to_owned(),
        ip: Some("192.0.2.7".to_owned()),
        params: map("mode=bridged,link=br0"),
        ..v1::GuestNic::default()
    };
    let wire = v1::Guest {
        instance_uuid: INSTANCE.to_string(),
        name: "web1".to_owned(),
        os: "debian".to_owned(),
        hypervisor: "qemu".to_owned(),
        generation: 3,
        ports: 4,
        be_params: map("maxmem=512,vcpus=2"),
        hv_params: map("accel=tcg"),
        disks: vec![disk(1), disk(2)],
        nics: vec![nic],
        ..v1::Guest::default()
    };
    wire.try_into().unwrap()
}

fn set<T: ParamSet>(list: &str) -> Overrides<T> {
    Overrides::default().changed(&ParamChange::parse(list).unwrap()).unwrap()
}

/// Returns a running guest that uses every field.
fn complete() -> GuestSpec {
    let mut spec = plain();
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
        reported_keys: None,
    };
    let reported = CloudInit { reported_keys: Some(seed.keys_digest()), ..CloudInit::new(id) };
    let spec = GuestSpec { cloud_init: Some(seed), ..complete() };
    assert_eq!(GuestSpec::try_from(v1::Guest::from(spec.clone())).as_ref(), Ok(&spec));
    assert_eq!(decode_spec(&encode_spec(&spec)).unwrap().cloud_init, Some(reported));
}

#[test]
fn the_state_of_a_guest_with_one_disk_is_small() {
    let mut spec = plain();
    spec.nics[0].params = resolve(&[&set("mode=user")]);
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
fn a_call_has_the_fields_that_a_node_of_0_4_0_hashes() {
    let v1::Guest { memory_mib, vcpus, ip, mac, accel, nic, .. } = plain().into();
    assert_eq!((memory_mib, vcpus, ip.as_deref()), (512, 2, Some("192.0.2.7")));
    assert_eq!([mac, accel, nic], ["aa:00:00:00:00:01", "tcg", "bridge:br0"]);
    assert_eq!(v1::Guest::from(GuestSpec { nics: Vec::new(), ..plain() }).nic, "none");
}

#[test]
fn a_journaled_answer_with_machines_is_readable() {
    let machine = r#"{"memory_mib":96,"vcpus":1,"accel":"tcg","nic":{"bridge":"br0"}}"#;
    let rest = r#""path":null,"node":null,"fingerprint":null,"result":{},"ports":{},"mirrors":{},"same":[]"#;
    let answer = format!(r#"{{{rest},"machines":{{"{INSTANCE}":{machine}}},"warnings":[]}}"#);
    assert_eq!(serde_json::from_str::<Output>(&answer).unwrap(), Output::default());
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
