//! Converts the calls to nodes and to the master.

use serde_json::{Value, json};

use super::{
    super::json::{add, add_unless_empty, each, pop, set, take, within},
    model,
};

/// The parts of a job that say what the guests in its calls do not.
#[derive(Default)]
pub(super) struct Context {
    /// The instances that the plan stores, in format 1.
    pub(super) instances: Vec<Value>,
    /// The memory, vCPUs, accelerator and NIC mode that a migration has found its guest running with, by the instance's UUID.
    pub(super) machines: Value,
}

pub(super) fn cleanup(cleanup: &mut Value) {
    within(cleanup, "/call", |call| Context::default().call(call));
}

impl Context {
    pub(super) fn call(&self, call: &mut Value) {
        within(call, "/node/1", |call| {
            if call["call"] == "disk_create" {
                let template = pop(call, "template");
                add(call, "pool", model::pool(&template));
            }
            if call["migration"] == "receive" {
                within(call, "/guest", |guest| self.apply_machine(guest));
            }
            within(call, "/guest", |guest| self.guest(guest));
        });
        within(call, "/master/hypervisor", |needs| drop(take(needs, "nic")));
    }

    /// Gives the receiver of a migration the running guest's values. The old release did that each time it sent the call.
    fn apply_machine(&self, guest: &mut Value) {
        let Some(machine) = guest["uuid"].as_str().and_then(|uuid| self.machines.get(uuid)) else { return };
        for (pointer, name) in
            [("", "memory_mib"), ("", "vcpus"), ("/hypervisor", "accel"), ("/hypervisor", "nic")]
        {
            if !machine[name].is_null() {
                within(guest, pointer, |object| set(object, name, machine[name].clone()));
            }
        }
    }

    fn guest(&self, guest: &mut Value) {
        let uuid = guest["uuid"].clone();
        let instance =
            self.instances.iter().find(|instance| instance["uuid"] == uuid).unwrap_or(&Value::Null);
        // Without the instance this is `file`. A node looks in its other pools for a volume that is not there.
        let pool = model::pool(&instance["template"]);
        let mut index = 0;
        each(guest, "/disks", |disk| {
            *disk = json!({
                "id": model::device_id(&uuid, disk[0].as_str().unwrap_or_default()),
                "name": disk[0],
                "slot": model::slot(index),
                "serial": "",
                "volume": { "pool": pool, "name": disk[1] },
                "size_mib": disk[2],
            });
            index += 1;
        });
        let (hypervisor, mut nic) = (pop(guest, "hypervisor"), model::take_nic(guest));
        add_unless_empty(&mut nic, "network", instance["network"].clone());
        add_unless_empty(&mut nic, "params", model::nic_params(&hypervisor["nic"]));
        let mut be = model::take_backend(guest);
        // A specification omits built-in values.
        for (name, built_in) in [("maxmem", "128"), ("vcpus", "1")] {
            if be[name] == built_in {
                take(&mut be, name);
            }
        }
        add(guest, "hypervisor", hypervisor["kind"].clone());
        add(guest, "be", be);
        add(guest, "hv", model::hv_params(&hypervisor["accel"]));
        add(guest, "ports", 4);
        add(guest, "nics", if hypervisor["nic"] == "none" { json!([]) } else { json!([nic]) });
    }
}
