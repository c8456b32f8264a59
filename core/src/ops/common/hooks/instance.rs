//! Hook variables of an instance, named as in Ganeti 3. Where Ganeti's manual and code differ, both spellings are set.
//!
//! The variables of parameters come from the parameter tables.

use uuid::Uuid;

use super::{Plan, network};
use crate::{
    devices::DeviceName,
    disk_template::{DiskTemplate, Reach},
    edit::Edit,
    hooks::Env,
    model::{Cluster, Disk, Instance, Nic},
    names::NodeName,
    params::{Layer, NicMode, Params, Setting, resolve, settings},
    spec::NicSpec,
};

pub(super) fn env(cluster: &Cluster, instance: &Instance) -> Env {
    let secondaries = instance.secondaries();
    let be = cluster.be_of(instance);
    let memory = be.memory_mib().to_string();
    let status = match (instance.offline, instance.up) {
        (true, _) => "offline",
        (false, true) => "up",
        (false, false) => "down",
    };
    Env::new()
        .set("INSTANCE_NAME", instance.name.as_str())
        .set("INSTANCE_PRIMARY", instance.primary.as_str())
        .list("INSTANCE_SECONDARY", &secondaries)
        .list("INSTANCE_SECONDARIES", &secondaries)
        .set("INSTANCE_OS_TYPE", instance.os.as_str())
        .set("INSTANCE_STATUS", status)
        .set("INSTANCE_MINMEM", be.minmem_mib().to_string())
        .set("INSTANCE_MAXMEM", memory.as_str())
        .set("INSTANCE_BE_memory", memory.as_str())
        .set("INSTANCE_MEMORY", memory)
        .set("INSTANCE_VCPUS", be.vcpus.0.to_string())
        .list("INSTANCE_TAGS", &instance.tags.to_texts())
        .with(disks_env(cluster, instance))
        .with(nics_env(cluster, instance))
        .with(parameters_env(cluster, instance))
}

/// The instance as the plan's edits leave it; one that is removed as it was last: down.
pub(super) fn after(before: &Instance, plan: &Plan) -> Instance {
    let puts = plan
        .edits
        .iter()
        .filter_map(|edit| if let Edit::InstancePut { instance } = edit { Some(instance) } else { None });
    // By its uuid: a rename removes the old name and puts the new one.
    if let Some(put) = puts.rev().find(|put| put.uuid == before.uuid) {
        return (**put).clone();
    }
    let is_removed = plan
        .edits
        .iter()
        .any(|edit| matches!(edit, Edit::InstanceRemove { instance } if *instance == before.name));
    Instance { up: before.up && !is_removed, ..before.clone() }
}

/// Sets `PREFIX_NAME` for each parameter of a device.
fn with_device_params(env: Env, prefix: &str, params: &impl Params) -> Env {
    let set = |env: Env, (name, value): (&str, String)| {
        env.set(&format!("{prefix}{}", name.to_ascii_uppercase()), value)
    };
    params.entries().map(|(def, value)| (def.name, value)).fold(env, set)
}

fn disks_env(cluster: &Cluster, instance: &Instance) -> Env {
    let node_uuid = |name: &NodeName| cluster.nodes.get(name).map(|node| node.uuid);
    let primary: Vec<Uuid> = node_uuid(&instance.primary).into_iter().collect();
    let sizes: Vec<u64> = instance.data_disks().iter().map(|disk| disk.size_mib).collect();
    let template = instance.template_name(DiskTemplate::ganeti_name);
    let disk_env = |env: Env, (index, disk): (usize, &Disk)| {
        let name = |what: &str| format!("INSTANCE_DISK{index}_{what}");
        let secondaries: Vec<Uuid> = disk.mirrors.iter().filter_map(|copy| node_uuid(&copy.node)).collect();
        let env = match cluster.pools.get(&disk.volume.pool).and_then(|pool| pool.selector()) {
            Some((key, value)) => env.set(&name(&key.to_ascii_uppercase()), value),
            None => env,
        };
        with_device_params(env, &name(""), &resolve(&[&cluster.defaults.disk, &disk.params]))
            .optional(&name("NAME"), disk.name.as_ref().map(DeviceName::as_str))
            .set(&name("UUID"), disk.id.to_string())
            .optional(&name("DRIVER"), disk.volume.kind().driver)
            .set(&name("POOL"), disk.volume.pool.as_str())
            .set(&name("ID"), disk.volume.id().as_str())
            .list(&name("PNODE"), &primary)
            .list(&name("SNODE"), &secondaries)
            .set(&name("SIZE"), disk.size_mib.to_string())
            .set(&name("DEV_TYPE"), instance.template_of(disk).ganeti_name())
    };
    let env = Env::new()
        .set("INSTANCE_DISK_TEMPLATE", template)
        .set("INSTANCE_DISK_COUNT", instance.data_disks().len().to_string())
        .list("INSTANCE_DISK_SIZES", &sizes);
    instance.data_disks().iter().enumerate().fold(env, disk_env)
}

/// Describes the NICs that the guest gets. They are numbered without gaps, because scripts count up to `NIC_COUNT`.
fn nics_env(cluster: &Cluster, instance: &Instance) -> Env {
    let nics: Vec<&Nic> =
        instance.nics.iter().filter(|nic| NicSpec::of(cluster, instance, nic).is_some()).collect();
    let env = Env::new().set("INSTANCE_NIC_COUNT", nics.len().to_string());
    nics.iter().enumerate().fold(env, |env, (index, nic)| env.with(nic_env(cluster, instance, index, nic)))
}

/// Describes a NIC. Its network's connection applies even where guests have no tap devices, because scripts set up
/// addresses and routes by it.
fn nic_env(cluster: &Cluster, instance: &Instance, index: usize, nic: &Nic) -> Env {
    let name = |what: &str| format!("INSTANCE_NIC{index}_{what}");
    let mut params = cluster.nic_params_of(instance, nic);
    // A NIC in user mode may inherit a link, which it does not use.
    params.link = params.link.filter(|_| params.mode.has_tap());
    let network = cluster.network_of(nic);
    let env = network.map(|network| network::env(&name(""), network)).unwrap_or_default();
    with_device_params(env, &name(""), &params)
        .optional(&name("NAME"), nic.name.as_ref().map(DeviceName::as_str))
        .set(&name("UUID"), nic.id.to_string())
        .set(&name("IP"), nic.ip.map(|ip| ip.to_string()).unwrap_or_default())
        .set(&name("MAC"), nic.mac.to_string())
        .optional(&name("BRIDGE"), (params.mode == NicMode::Bridged).then_some(params.link_text()))
        .set(&name("NETWORK"), network.map_or("", |network| network.name.as_str()))
}

/// Describes the backend (`BE`) and hypervisor (`HV`) parameters.
fn parameters_env(cluster: &Cluster, instance: &Instance) -> Env {
    let with = |env: Env, kind: &str, settings: Vec<Setting>| {
        let set = |env: Env, it: Setting| env.set(&format!("INSTANCE_{kind}_{}", it.def.name), it.value);
        settings.into_iter().fold(env, set)
    };
    let be = settings(&cluster.defaults.be_layers(instance));
    let is_unset = be.iter().any(|it| it.def.name == "always_failover" && it.layer == Layer::BuiltIn);
    let migrates = cluster.hypervisor.migrates_live() && instance.template.reach() != Reach::Primary;
    let env = Env::new().set("INSTANCE_HYPERVISOR", cluster.hypervisor.ganeti_name());
    let env = with(env, "HV", settings(&cluster.defaults.hv_layers(instance)));
    // Before it was a parameter, this variable told scripts that the guest cannot be migrated.
    with(env, "BE", be).flag("INSTANCE_BE_always_failover", is_unset && !migrates)
}

#[cfg(test)]
mod tests;
