//! Converts the operations whose fields have become settings and parameters.
//!
//! The old release checked amounts when a job started, so a stored operation may have some that the new types can't hold. These
//! are left out, and the reason for the job's refusal is returned.

use serde_json::{Value, json};

use super::super::json::{add, add_unless_empty, pop};

/// An amount, with its bounds in the old release.
struct Amount {
    field: &'static str,
    /// The name of the parameter that it becomes.
    parameter: &'static str,
    max: u64,
}

const MEMORY: Amount = Amount { field: "memory_mib", parameter: "maxmem", max: 1 << 24 };
const VCPUS: Amount = Amount { field: "vcpus", parameter: "vcpus", max: 1024 };
const SDA: Amount = Amount { field: "disk_size_mib", parameter: "size", max: 1 << 30 };
const SDB: Amount = Amount { field: "swap_size_mib", parameter: "size", max: 1 << 30 };

impl Amount {
    /// Moves the amount from an operation to a map of settings, unless it is null or, where that means absent, 0.
    fn transfer(&self, op: &mut Value, to: &mut Value, is_zero_absent: bool) -> Option<String> {
        let Amount { field, parameter, max } = self;
        let amount = pop(op, field).as_u64().filter(|amount| *amount > 0 || !is_zero_absent)?;
        if !(1..=*max).contains(&amount) {
            return Some(format!("invalid {field} {amount}: expected 1 to {max}"));
        }
        add(to, parameter, amount.to_string());
        None
    }
}

/// Converts an operation, and returns the reason for which the old release refused it if that is lost in the conversion.
pub(super) fn convert(op: &mut Value) -> Option<String> {
    match op["operation"].as_str()? {
        "InstanceAdd" => instance_add(op),
        "InstanceModify" => instance_modify(op),
        "ClusterModify" => {
            cluster_modify(op);
            None
        }
        _ => None,
    }
}

fn backend(op: &mut Value, is_zero_absent: bool) -> Option<String> {
    let mut be = json!({});
    let [memory, vcpus] = [MEMORY, VCPUS].map(|amount| amount.transfer(op, &mut be, is_zero_absent));
    add_unless_empty(op, "be", be);
    memory.or(vcpus)
}

fn instance_add(op: &mut Value) -> Option<String> {
    // An import takes the amounts that are 0 from its export.
    let is_import = op["source"].is_object();
    let wrong_backend = backend(op, is_import);

    let mut disks = vec![json!({ "name": "sda" }), json!({ "name": "sdb" })];
    let wrong_disk = SDA.transfer(op, &mut disks[0], true).or(SDB.transfer(op, &mut disks[1], true));
    while disks.last().is_some_and(|disk| disk["size"].is_null()) {
        disks.pop();
    }
    add(op, "disks", disks);

    let (mut nic, ip, is_from_pool) = (json!({}), pop(op, "ip"), pop(op, "ip_pool") == true);
    let wrong_ip =
        (is_from_pool && !ip.is_null()).then(|| "give an address or use the pool, not both".to_owned());
    add_unless_empty(&mut nic, "ip", if is_from_pool { json!("pool") } else { ip });
    add_unless_empty(&mut nic, "network", pop(op, "network"));
    if nic != json!({}) {
        add(op, "nics", json!([nic]));
    }
    wrong_backend.or(wrong_disk).or(wrong_ip)
}

fn instance_modify(op: &mut Value) -> Option<String> {
    let mut settings = json!({});
    for name in ["ip", "network"] {
        // `{"set": VALUE}`, `"clear"`, `"pool"` or null.
        let change = pop(op, name);
        let value =
            if change == "clear" { json!("none") } else { change.get("set").unwrap_or(&change).clone() };
        add_unless_empty(&mut settings, name, value);
    }
    if settings != json!({}) {
        add(op, "nics", json!([{ "modify": { "device": "0", "settings": settings } }]));
    }
    backend(op, false)
}

fn cluster_modify(op: &mut Value) {
    let (mut defaults, accel, nic) = (json!({}), pop(op, "accel"), pop(op, "nic"));
    if !accel.is_null() {
        add(&mut defaults, "hv", json!({ "accel": accel }));
    }
    match nic.get("bridge") {
        Some(bridge) => add(&mut defaults, "nic", json!({ "mode": "bridged", "link": bridge })),
        None if nic.is_null() => {}
        None => add(&mut defaults, "nic", json!({ "mode": nic, "link": "default" })),
    }
    add_unless_empty(op, "defaults", defaults);
}
