//! The conversion of records of format 1 (release 8560023). `tests/it/upgrade` opens that release's own files.

use muster_core::{
    calls::{Call, MigrationCall, NodeCall},
    devices::{PoolName, Slot},
    edit::Edit,
    engine::{ErrorKind, Job, Outcome},
    model::{Export, Instance},
    ops::Op,
    params::{Accel, NicMode},
    spec::GuestSpec,
};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Value, json};

use super::{
    upgrade::{FORMAT, FORMAT_FIRST_RAFT},
    *,
};

/// From the recorded cluster of the release.
const DB1: &str = r#"{"uuid":"60b2046e-985c-46f1-95de-2187d2f7211e","name":"db1","primary":"node1","template":"mirror",
    "disks":[{"name":"sda","uuid":"3178fbf2-9499-4cb1-8622-a437ac8333c4","size_mib":2,"mirrors":[{"id":4,"node":"node3",
    "uuid":"a76b7c57-d0c1-4162-aede-31fe599ea8d5","state":"consistent"}]},{"name":"sdb",
    "uuid":"5c894aaa-d4c4-4d5d-8c21-9607e025d196","size_mib":1,"mirrors":[]}],"memory_mib":128,"vcpus":1,"ip":null,
    "mac":"aa:00:00:b8:73:72","network":null,"tags":["sql"],"os":"marker","up":true,"created_ms":1798234099129,
    "next_mirror_id":6,"generation":2}"#;

fn upgraded_text(key: &str, data: &Value) -> String {
    FORMAT.upgrade_value(FORMAT_FIRST_RAFT, key, encode(data)).unwrap()
}

/// Converts a record, which must come out exactly as this program would write it.
#[track_caller]
fn upgraded<T: Serialize + DeserializeOwned>(key: &str, data: &Value) -> T {
    let text = upgraded_text(key, data);
    let new =
        decode(key, &text).unwrap_or_else(|error| panic!("{}: {text}", muster_host::error_chain(&error)));
    assert_eq!(encode(&new), text);
    new
}

/// Returns the recorded jobs of release 5759b74, in format 1.
fn recorded_jobs() -> impl Iterator<Item = Value> {
    let to_format_1 = FORMAT.steps[0].convert.unwrap();
    let records = include_str!("../../../tests/releases/5759b74/records.txt").lines();
    let jobs = records.filter_map(|line| line.split_once(' ')).filter(|(key, _)| key.starts_with(keys::JOB));
    jobs.map(move |(key, old)| {
        serde_json::from_str::<Value>(&to_format_1(key, old).unwrap()).unwrap()["data"].take()
    })
}

fn recorded_job(operation: &str, phase: &str) -> Value {
    let is_wanted =
        |job: &Value| job["submission"]["op"]["operation"] == operation && job["phase"]["phase"] == phase;
    recorded_jobs().find(is_wanted).unwrap()
}

/// Converts a queued job whose operation has these fields.
fn queued(operation: &str, fields: &Value) -> Job {
    let mut job = recorded_job(operation, "waiting");
    job["submission"]["op"].as_object_mut().unwrap().extend(fields.as_object().unwrap().clone());
    upgraded("job/1", &job)
}

/// Returns the guests in a job's steps and their undos.
fn guests(job: &Job) -> Vec<&GuestSpec> {
    let steps = job.prepared().into_iter().flat_map(|prepared| &prepared.plan.steps);
    let calls = steps.flat_map(|step| std::iter::once(&step.call).chain(step.undo()));
    let guests = calls.filter_map(|call| {
        let Call::Node(_, call) = call else { return None };
        let (NodeCall::GuestStart { guest, .. }
        | NodeCall::OsCreate { guest, .. }
        | NodeCall::OsRename { guest, .. }
        | NodeCall::Migration(MigrationCall::Receive { guest, .. })) = call
        else {
            return None;
        };
        Some(&**guest)
    });
    guests.collect()
}

#[test]
fn an_instance_keeps_its_pci_addresses_and_the_uuids_that_hooks_saw() {
    let instance: Instance = upgraded("instance/db1", &serde_json::from_str(DB1).unwrap());
    let volume = |name: &str| json!({ "pool": "file", "name": name });
    let replica = volume("a76b7c57-d0c1-4162-aede-31fe599ea8d5");
    let expected = json!({
        "uuid": "60b2046e-985c-46f1-95de-2187d2f7211e", "name": "db1", "primary": "node1", "template": "mirror",
        "disks": [
            {
                "id": "fc720f1c-ca3f-53ce-9fa5-e454af3b7461", "name": "sda", "slot": { "bus": 5 }, "size_mib": 2,
                "volume": volume("3178fbf2-9499-4cb1-8622-a437ac8333c4"),
                "mirrors": [{ "id": 4, "node": "node3", "volume": replica, "state": "consistent" }],
            },
            {
                "id": "5efe2f6c-70d1-59ba-97b5-de081082ca3b", "name": "sdb", "slot": { "bus": 6 }, "size_mib": 1,
                "volume": volume("5c894aaa-d4c4-4d5d-8c21-9607e025d196"), "mirrors": [],
            },
        ],
        "nics": [{ "id": "e8fc0957-f798-50ea-8589-ed7683a67160", "slot": { "bus": 7 }, "mac": "aa:00:00:b8:73:72" }],
        "params": { "be": { "maxmem": "128", "vcpus": "1" } },
        "tags": ["sql"], "os": "marker", "up": true, "created_ms": 1_798_234_099_129_u64,
        "modified_ms": 1_798_234_099_129_u64, "serial": 1, "next_mirror_id": 6, "generation": 2,
    });
    assert_eq!(json!(instance), expected);
}

#[test]
fn shared_disks_get_their_pool_and_a_nic_its_address_and_network() {
    let mut old: Value = serde_json::from_str(DB1).unwrap();
    let network = uuid::Uuid::from_u128(7);
    (old["template"], old["ip"], old["network"]) = (json!("shared_file"), json!("192.0.2.2"), json!(network));
    let instance: Instance = upgraded("instance/db1", &old);
    assert!(instance.disks.iter().all(|disk| disk.volume.pool == PoolName::SHARED_FILE));
    assert_eq!((instance.ip(), instance.nics[0].network), (Some([192, 0, 2, 2].into()), Some(network)));
    (old["template"], old["disks"]) = (json!("diskless"), json!([]));
    assert_eq!(upgraded::<Instance>("instance/db1", &old).nics[0].slot, Slot::Bus(5));
}

#[test]
fn an_export_keeps_its_disks_and_resources_and_has_no_nics() {
    let old = json!({
        "uuid": uuid::Uuid::from_u128(1), "instance": "web1", "node": "node3", "path": "/srv/1", "os": "marker",
        "disks": [["sda", 3], ["sdb", 1]], "memory_mib": 256, "vcpus": 2, "created_ms": 1, "did_shutdown": true,
    });
    let export: Export = upgraded("export/1", &old);
    let disks: Vec<_> = export.disks.iter().map(|disk| (disk.slot, disk.size_mib)).collect();
    assert_eq!(disks, [(Slot::Bus(5), 3), (Slot::Bus(6), 1)]);
    assert_eq!((export.params.be.to_string().as_str(), export.nics), ("maxmem=256,vcpus=2", None));
}

#[test]
fn the_cluster_stores_only_defaults_that_are_not_built_in() {
    let check = |accel: &str, nic: Value, defaults: Value| {
        let old = json!({ "hypervisor": { "kind": "qemu", "accel": accel, "nic": nic } });
        let new: Value = decode(keys::CLUSTER, &upgraded_text(keys::CLUSTER, &old)).unwrap();
        assert_eq!(new, json!({ "hypervisor": "qemu", "defaults": defaults, "ganeti_compat": false }));
    };
    check("auto", json!("user"), json!({}));
    check("tcg", json!("none"), json!({ "hv": { "accel": "tcg" }, "nic": { "mode": "none" } }));
    check("auto", json!({ "bridge": "br0" }), json!({ "nic": { "mode": "bridged", "link": "br0" } }));
}

#[test]
fn the_guests_of_a_plan_match_the_instance_that_it_stores() {
    let mut compared = 0;
    for old in recorded_jobs() {
        let job: Job = upgraded("job/1", &old);
        assert_eq!(json!(job.submission.context.seed), old["submission"]["context"]["uuids"][0]);
        let edits = job.prepared().into_iter().flat_map(|prepared| &prepared.plan.edits);
        for edit in edits {
            let Edit::InstancePut { instance } = edit else { continue };
            for guest in guests(&job) {
                let disks = instance.disks.iter().map(|disk| (disk.id, Some(disk.slot)));
                assert!(disks.eq(guest.disks.iter().map(|disk| (disk.id, disk.slot))), "{guest:?}");
                let (nic, configured) = (&guest.nics[0], &instance.nics[0]);
                assert_eq!(
                    (nic.id, nic.slot, nic.network),
                    (configured.id, configured.slot, configured.network)
                );
                assert_eq!(guest.ports, 4);
                compared += 1;
            }
        }
    }
    assert!(compared > 10, "{compared} guests");
}

#[test]
fn a_migration_in_flight_receives_the_guest_as_it_runs() {
    let mut old = recorded_job("InstanceMigrate", "working");
    let instance = &mut old["phase"]["prepared"]["plan"]["edits"][0]["instance"];
    instance["template"] = json!("shared_file");
    let uuid = instance["uuid"].as_str().unwrap().to_owned();
    let machine = json!({ "memory_mib": 96, "vcpus": 3, "accel": "tcg", "nic": { "bridge": "br7" } });
    let output =
        json!({ "result": {}, "ports": {}, "mirrors": {}, "same": [], "machines": { uuid: machine } });
    old["phase"]["stage"] = json!({ "step": { "index": 1, "outputs": [output] } });
    let job: Job = upgraded("job/1", &old);
    let [guest] = guests(&job)[..] else { panic!("{job:?}") };
    assert_eq!((guest.be.memory_mib(), guest.be.vcpus.0, guest.hv.accel), (96, 3, Accel::Tcg));
    assert_eq!((guest.nics[0].params.mode, guest.nics[0].params.link_text()), (NicMode::Bridged, "br7"));
    assert!(
        guest.disks.iter().all(|disk| disk.serial.is_empty() && disk.volume.pool == PoolName::SHARED_FILE)
    );
}

#[test]
fn a_change_of_the_hypervisor_settings_becomes_two_edits() {
    let old = recorded_jobs()
        .find(|job| job["submission"]["op"]["nic"].is_object() && job["phase"]["prepared"].is_object());
    let job: Job = upgraded("job/1", &old.unwrap());
    let Op::ClusterModify(op) = &job.submission.op else { panic!("{job:?}") };
    let edits = &job.prepared().unwrap().plan.edits;
    let [Edit::DefaultsSet { defaults }, Edit::FenceCommandSet { fence_command }] = &edits[..] else {
        panic!("{edits:?}")
    };
    assert_eq!(
        (defaults.hv.to_string(), op.defaults.hv.to_string()),
        ("accel=tcg".into(), "accel=tcg".into())
    );
    assert_eq!(
        (defaults.nic.get("mode"), defaults.nic.to_map()),
        (Some("bridged"), op.defaults.nic.to_map())
    );
    assert_eq!(fence_command.as_deref(), Some("/usr/local/sbin/fence"));
}

#[test]
fn queued_operations_ask_for_the_same_as_before() {
    let check = |operation: &str, old: Value, new: Value| {
        let job = queued(operation, &old);
        assert!(!job.done(), "{old}");
        let op = json!(job.submission.op);
        for (name, value) in new.as_object().unwrap() {
            assert_eq!(op[name], *value, "{name} of {old}");
        }
    };
    check(
        "InstanceAdd",
        json!({ "disk_size_mib": 9, "swap_size_mib": 1, "vcpus": 2, "ip": null, "ip_pool": true, "network": "default" }),
        json!({
            "disks": [{ "name": "sda", "size": "9" }, { "name": "sdb", "size": "1" }],
            "nics": [{ "ip": "pool", "network": "default" }], "be": { "maxmem": "128", "vcpus": "2" },
        }),
    );
    let source = json!({ "node": "node2", "export": "web1" });
    check(
        "InstanceAdd",
        json!({ "disk_size_mib": 0, "swap_size_mib": 5, "memory_mib": 0, "vcpus": 0, "source": source }),
        json!({ "disks": [{ "name": "sda" }, { "name": "sdb", "size": "5" }], "be": null }),
    );
    let nic_0 = |settings: Value| json!([{ "modify": { "device": "0", "settings": settings } }]);
    check(
        "InstanceModify",
        json!({ "memory_mib": 64, "ip": { "set": "192.0.2.7" }, "network": "clear" }),
        json!({ "be": { "maxmem": "64" }, "nics": nic_0(json!({ "ip": "192.0.2.7", "network": "none" })) }),
    );
    check("InstanceModify", json!({ "ip": null, "network": null }), json!({ "nics": null }));
    let defaults = json!({ "hv": { "accel": "auto" }, "nic": { "mode": "user", "link": "default" } });
    check("ClusterModify", json!({ "accel": "auto", "nic": "user" }), json!({ "defaults": defaults }));
}

#[test]
fn a_queued_job_with_an_invalid_amount_is_refused_and_does_not_run_without_it() {
    for (operation, fields, message) in [
        ("InstanceModify", json!({ "memory_mib": 0 }), "invalid memory_mib 0: expected 1 to 16777216"),
        ("InstanceModify", json!({ "vcpus": 1025 }), "invalid vcpus 1025: expected 1 to 1024"),
        ("InstanceAdd", json!({ "vcpus": 0 }), "invalid vcpus 0"),
        ("InstanceAdd", json!({ "swap_size_mib": u64::MAX }), "invalid swap_size_mib 18446744073709551615"),
        ("InstanceAdd", json!({ "ip_pool": true }), "not both"),
    ] {
        let job = queued(operation, &fields);
        let Some(Outcome::Error(error)) = job.phase.outcome() else { panic!("{fields}: {job:?}") };
        assert!(
            job.done() && error.kind == ErrorKind::Refused && error.message.contains(message),
            "{error:?}"
        );
    }
}
