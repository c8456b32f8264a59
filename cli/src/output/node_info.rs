//! `gnt-node info`, as YAML with Ganeti's keys first, and as JSON.

use std::collections::BTreeMap;

use muster_proto::v1::{ExportInfo, GuestState, InstanceInfo, NodeState};
use serde_json::{Value as Json, json};

use super::{
    fields::{whole_object, yaml_entries},
    nodes::{FIELDS, NodeRow, is_vm_capable, report},
    text, words,
    yaml::Yaml,
};

/// The fields that Ganeti's keys cover.
const COVERED: &[&str] = &[
    "name",
    "pip",
    "sip",
    "master_candidate",
    "drained",
    "mode",
    "offline",
    "pinst_cnt",
    "sinst_cnt",
    "pinst_list",
    "sinst_list",
];

/// Everything of a node as JSON.
pub(crate) fn json(node: &NodeRow) -> Json {
    let mut object = whole_object(&FIELDS, node);
    object.insert("fingerprints".to_owned(), json!(node.fingerprints));
    let report = node.state.as_ref().map(|state| {
        json!({
            "guests": state.guests.iter().map(guest_json).collect::<Vec<_>>(),
            "disks": state.disks.iter().map(|disk| json!({
                "uuid": disk.uuid, "size": disk.size_mib, "used_bytes": disk.used_bytes,
            })).collect::<Vec<_>>(),
            "exports": state.exports,
            "unknown_files": state.unknown_files,
            "problems": state.problems,
            "epoch_seen": state.epoch_seen,
            "facts_serial": state.facts_serial,
            "certificate_fingerprint": state.certificate_fingerprint,
        })
    });
    object.insert("last_report".to_owned(), report.unwrap_or_default());
    Json::Object(object)
}

fn guest_json(guest: &GuestState) -> Json {
    json!({
        "instance_uuid": guest.instance_uuid,
        "state": words::run_state(guest.state()),
        "memory": guest.memory_mib,
        "vcpus": guest.vcpus,
    })
}

/// The names of instances, disks and exports, by the uuids that nodes know them by.
pub(crate) fn names(instances: &[InstanceInfo], exports: &[ExportInfo]) -> BTreeMap<String, String> {
    let mut names = BTreeMap::new();
    for instance in instances {
        names.insert(instance.uuid.clone(), instance.name.clone());
        for snapshot in &instance.snapshots {
            let files = snapshot
                .volumes
                .iter()
                .filter_map(|volume| volume.strip_prefix("file/")?.strip_suffix(".raw"));
            names.extend(
                files.map(|uuid| {
                    (uuid.to_owned(), format!("snapshot {} of {}", snapshot.name, instance.name))
                }),
            );
        }
        for disk in instance.disks.iter().chain(&instance.firmware_store).chain(&instance.tpm_store) {
            let prefix = if disk.given_name.is_some() { "" } else { "disk " };
            let name = format!("{prefix}{} of {}", disk.name, instance.name);
            names.extend(disk.mirrors.iter().map(|copy| (copy.uuid.clone(), format!("replica of {name}"))));
            names.insert(disk.uuid.clone(), name);
        }
    }
    let directory =
        |export: &ExportInfo| export.path.rsplit_once('/').map_or(&*export.uuid, |(_, name)| name).to_owned();
    names.extend(exports.iter().map(|export| (directory(export), export.instance.clone())));
    names
}

/// Returns one node. `names` translates the UUIDs in its report.
pub(crate) fn yaml(node: &NodeRow, names: &BTreeMap<String, String>) -> Yaml {
    let mut entries = vec![
        ("Node name", Yaml::text(&node.name)),
        ("primary ip", Yaml::text(&node.primary_ip)),
        ("secondary ip", Yaml::text(&node.secondary_ip)),
        ("master candidate", Yaml::bool(node.master_candidate)),
        ("drained", Yaml::bool(node.drained)),
        ("mode", Yaml::text(if node.mode.is_empty() { "normal" } else { &node.mode })),
        ("offline", Yaml::bool(node.offline)),
        ("master_capable", Yaml::bool(true)),
        ("vm_capable", Yaml::bool(is_vm_capable(node))),
        ("primary for instances", Yaml::texts(&node.primary_instances)),
        ("secondary for instances", Yaml::texts(&node.secondary_instances)),
        ("node parameters", Yaml::Map(Vec::new())),
    ];
    entries.extend(yaml_entries(&FIELDS, node, COVERED));
    entries.push(("certificates", Yaml::texts(&node.fingerprints)));
    if let Some(state) = &node.state {
        let age = node.state_age_ms.filter(|_| report(node).is_none());
        let age = age.map(|ms| ("age", Yaml::text(&text::duration(ms))));
        entries.push(("last report", Yaml::map(age.into_iter().chain(contents(state, names)))));
    }
    Yaml::map(entries)
}

/// Lists what a node has reported, leaving out empty lists.
fn contents(state: &NodeState, names: &BTreeMap<String, String>) -> Vec<(&'static str, Yaml)> {
    let name = |uuid: &String| names.get(uuid).unwrap_or(uuid).clone();
    let guest = |guest: &GuestState| {
        let (memory, vcpus) = (text::size(guest.memory_mib), text::counted(guest.vcpus, "vcpu"));
        format!("{} {}, {memory}, {vcpus}", name(&guest.instance_uuid), words::run_state(guest.state()))
    };
    let disks = state.disks.iter().map(|disk| format!("{} {}", name(&disk.uuid), text::size(disk.size_mib)));
    let lists: [(&str, Vec<String>); 5] = [
        ("guests", state.guests.iter().map(guest).collect()),
        ("disks", disks.collect()),
        ("exports", state.exports.iter().map(name).collect()),
        ("unknown files", state.unknown_files.clone()),
        ("problems", state.problems.clone()),
    ];
    lists
        .into_iter()
        .filter(|(_, items)| !items.is_empty())
        .map(|(key, items)| (key, Yaml::texts(&items)))
        .collect()
}
