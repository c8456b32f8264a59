//! The modifications of instances that clients ask for: disks, NICs, parameters and templates, whether the guest runs or not.

use muster_core::{
    devices::{DeviceChange, DeviceSettings},
    disk_template::DiskTemplate,
    model::{Cluster, Instance},
    ops::InstanceModify,
    params::{ParamChange, ParamSet},
};

use super::address;
use crate::{random::Random, world::Simulation};

/// Parses a list of parameters.
pub(crate) fn change<T: ParamSet>(list: &str) -> ParamChange<T> {
    ParamChange::parse(list).expect("the workload's parameters are valid")
}

/// Draws one or two changes of devices.
fn device_changes<S: DeviceSettings>(random: &mut Random, texts: &[&str]) -> Vec<DeviceChange<S>> {
    let count = if random.permille(250) { 2 } else { 1 };
    let parse = |text: &&str| DeviceChange::parse(text).expect("the workload's changes are valid");
    (0..count).map(|_| parse(random.pick(texts))).collect()
}

const DISK_CHANGES: [&str; 7] =
    ["add:size=32", "add:size=64", "add:size=32,name=data", "0:add,size=16", "remove", "remove", "0:remove"];

impl Simulation {
    pub(crate) fn instance_modify(&mut self, cluster: &Cluster, instance: &Instance) -> InstanceModify {
        let node = self.any_node(cluster);
        let random = &mut self.context.random;
        let mut op = InstanceModify::new(instance.name.clone());
        let ip = address(random.range(1, 6));
        let (add, modify) = (format!("add:ip={ip}"), format!("0:ip={ip}"));
        let nic_changes = ["add", &add, &modify, "0:ip=none", "-1:mac=generate", "remove", "0:remove"];
        match random.below(20) {
            0..8 => op.disks = device_changes(random, &DISK_CHANGES),
            8..12 => op.nics = device_changes(random, &nic_changes),
            12..14 => {
                op.disks = device_changes(random, &DISK_CHANGES);
                op.nics = device_changes(random, &nic_changes);
            }
            14..16 => {
                op.be = change(&format!("memory={}", random.range(64, 1024)));
                op.hv = change(random.pick::<&str>(&["", "disk_cache=none", "-disk_cache"]));
            }
            16 => op.offline = Some(!instance.offline),
            _ if instance.template == DiskTemplate::Mirror => op.template = Some(DiskTemplate::File),
            _ => (op.template, op.secondary) = (Some(DiskTemplate::Mirror), Some(node)),
        }
        op
    }
}
