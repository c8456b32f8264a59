//! Converts instances, exports and the cluster's hypervisor settings.
//!
//! Devices get the PCI addresses at which QEMU put them when it was given none, and the UUIDs that hooks saw.

use serde_json::{Value, json};
use uuid::Uuid;

use super::super::json::{add, add_unless_empty, each, pop, take};

/// The first slot after the four root ports. The disks followed from here, and then the NIC.
const SLOT_FIRST: usize = 5;

pub(super) fn slot(position: usize) -> Value {
    json!({ "bus": SLOT_FIRST + position })
}

/// Derives the UUID of the device `sda`, `sdb` or `nic0` from that of its instance.
pub(super) fn device_id(instance: &Value, device: &str) -> Value {
    let instance = instance.as_str().and_then(|text| Uuid::try_parse(text).ok());
    json!(instance.map(|instance| Uuid::new_v5(&instance, device.as_bytes())))
}

/// Returns the storage pool of a disk template.
pub(super) fn pool(template: &Value) -> &'static str {
    if template == "shared_file" { "sharedfile" } else { "file" }
}

/// Removes `memory_mib` and `vcpus`, and returns them as backend parameters.
pub(super) fn take_backend(object: &mut Value) -> Value {
    json!({ "maxmem": pop(object, "memory_mib").to_string(), "vcpus": pop(object, "vcpus").to_string() })
}

/// Returns the hypervisor parameters for an accelerator, without built-in values.
pub(super) fn hv_params(accel: &Value) -> Value {
    if accel == "auto" { json!({}) } else { json!({ "accel": accel }) }
}

/// Returns the NIC parameters for `"none"`, `"user"` or `{"bridge": NAME}`, without built-in values.
pub(super) fn nic_params(mode: &Value) -> Value {
    match mode.get("bridge") {
        Some(bridge) => json!({ "mode": "bridged", "link": bridge }),
        None if mode == "user" => json!({}),
        None => json!({ "mode": mode }),
    }
}

/// Returns the cluster's defaults for its former hypervisor settings.
pub(super) fn defaults(hypervisor: &Value) -> Value {
    let mut defaults = json!({});
    add_unless_empty(&mut defaults, "hv", hv_params(&hypervisor["accel"]));
    add_unless_empty(&mut defaults, "nic", nic_params(&hypervisor["nic"]));
    defaults
}

/// Removes `mac`, `ip` and `network` from an instance or a guest, and returns them as its NIC.
pub(super) fn take_nic(owner: &mut Value) -> Value {
    let disks = owner["disks"].as_array().map_or(0, Vec::len);
    let mut nic = json!({ "id": device_id(&owner["uuid"], "nic0"), "slot": slot(disks) });
    for name in ["mac", "ip", "network"] {
        add_unless_empty(&mut nic, name, pop(owner, name));
    }
    nic
}

pub(super) fn instance(instance: &mut Value) {
    let (uuid, pool) = (instance["uuid"].clone(), pool(&instance["template"]));
    let name_volume = |file: &mut Value| {
        if let Some(name) = take(file, "uuid") {
            add(file, "volume", json!({ "pool": pool, "name": name }));
        }
    };
    let mut index = 0;
    each(instance, "/disks", |disk| {
        let id = device_id(&uuid, disk["name"].as_str().unwrap_or_default());
        add(disk, "id", id);
        add(disk, "slot", slot(index));
        name_volume(disk);
        each(disk, "/mirrors", name_volume);
        index += 1;
    });
    let (nic, be, created_ms) = (take_nic(instance), take_backend(instance), instance["created_ms"].clone());
    add(instance, "nics", json!([nic]));
    add(instance, "params", json!({ "be": be }));
    add(instance, "modified_ms", created_ms);
    add(instance, "serial", 1);
}

pub(super) fn export(export: &mut Value) {
    let mut index = 0;
    each(export, "/disks", |disk| {
        *disk = json!({ "name": disk[0], "slot": slot(index), "size_mib": disk[1] });
        index += 1;
    });
    let be = take_backend(export);
    add(export, "params", json!({ "be": be }));
}
