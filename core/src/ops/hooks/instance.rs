//! Hook variables of an instance, named as in Ganeti 3. Where Ganeti's manual and code differ, both spellings are set.
//!
//! Scripts identify a disk or a NIC by its UUID, so the UUID is stable for the life of the instance, wherever it runs.
//! The model does not store it: it is derived from the instance's UUID and a name, `sda` or `nic0`, as by `uuidgen
//! --sha1`.

use uuid::Uuid;

use super::{Plan, network};
use crate::{
    disk_template::{DiskTemplate, Reach},
    edit::Edit,
    hooks::Env,
    hypervisor::NicMode,
    model::{Cluster, Disk, Instance},
    names::NodeName,
    networks::LinkMode,
};

/// How Ganeti says that a disk is a plain file.
const FILE_DRIVER: &str = "loop";

pub(super) fn env(cluster: &Cluster, instance: &Instance) -> Env {
    let secondaries = instance.secondaries();
    let memory = instance.memory_mib.to_string();
    let status = if instance.up { "up" } else { "down" };
    Env::new()
        .set("INSTANCE_NAME", instance.name.as_str())
        .set("INSTANCE_PRIMARY", instance.primary.as_str())
        .list("INSTANCE_SECONDARY", &secondaries)
        .list("INSTANCE_SECONDARIES", &secondaries)
        .set("INSTANCE_OS_TYPE", instance.os.as_str())
        .set("INSTANCE_STATUS", status)
        .set("INSTANCE_MINMEM", memory.as_str())
        .set("INSTANCE_MAXMEM", memory.as_str())
        .set("INSTANCE_MEMORY", memory)
        .set("INSTANCE_VCPUS", instance.vcpus.to_string())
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

/// Names of templates in version 2.
pub(super) fn template(template: DiskTemplate) -> &'static str {
    match template {
        DiskTemplate::Diskless => "diskless",
        DiskTemplate::File => "file",
        DiskTemplate::Mirror => "drbd",
        DiskTemplate::SharedFile => "sharedfile",
    }
}

fn part_uuid(instance: &Instance, name: &str) -> String {
    Uuid::new_v5(&instance.uuid, name.as_bytes()).to_string()
}

fn disks_env(cluster: &Cluster, instance: &Instance) -> Env {
    let node_uuid = |name: &NodeName| cluster.nodes.get(name).map(|node| node.uuid);
    let primary: Vec<Uuid> = node_uuid(&instance.primary).into_iter().collect();
    let sizes: Vec<u64> = instance.disks.iter().map(|disk| disk.size_mib).collect();
    let template = template(instance.template);
    let disk_env = |env: Env, (index, disk): (usize, &Disk)| {
        let name = |what: &str| format!("INSTANCE_DISK{index}_{what}");
        let secondaries: Vec<Uuid> = disk.mirrors.iter().filter_map(|copy| node_uuid(&copy.node)).collect();
        env.set(&name("NAME"), disk.name.as_str())
            .set(&name("UUID"), part_uuid(instance, disk.name.as_str()))
            .set(&name("DRIVER"), FILE_DRIVER)
            .set(&name("ID"), format!("{}.raw", disk.uuid))
            .list(&name("PNODE"), &primary)
            .list(&name("SNODE"), &secondaries)
            .set(&name("SIZE"), disk.size_mib.to_string())
            .set(&name("MODE"), "rw")
            .set(&name("DEV_TYPE"), template)
    };
    let env = Env::new()
        .set("INSTANCE_DISK_TEMPLATE", template)
        .set("INSTANCE_DISK_COUNT", instance.disks.len().to_string())
        .list("INSTANCE_DISK_SIZES", &sizes);
    instance.disks.iter().enumerate().fold(env, disk_env)
}

/// An instance has one network card, or none where guests of the cluster have none. What its network says on the primary's
/// group goes before what the cluster says of all cards, also where guests have no bridges: scripts set up addresses and
/// routes by it, and take them away again.
fn nics_env(cluster: &Cluster, instance: &Instance) -> Env {
    let (mode, link) = match (&cluster.hypervisor.nic, cluster.connection_of(instance)) {
        (NicMode::None, _) => return Env::new().set("INSTANCE_NIC_COUNT", "0"),
        (NicMode::User | NicMode::Bridge(_), Some(connection)) => {
            (connection.mode.as_str(), connection.link.as_str())
        }
        (NicMode::User, None) => ("user", ""),
        (NicMode::Bridge(bridge), None) => (LinkMode::Bridged.as_str(), bridge.as_str()),
    };
    Env::new()
        .set("INSTANCE_NIC_COUNT", "1")
        .set("INSTANCE_NIC0_UUID", part_uuid(instance, "nic0"))
        .set("INSTANCE_NIC0_IP", instance.ip.map(|ip| ip.to_string()).unwrap_or_default())
        .set("INSTANCE_NIC0_MAC", instance.mac.as_str())
        .set("INSTANCE_NIC0_MODE", mode)
        .set("INSTANCE_NIC0_LINK", link)
        .optional("INSTANCE_NIC0_BRIDGE", (mode == LinkMode::Bridged.as_str()).then_some(link))
        // There are no VLANs here.
        .set("INSTANCE_NIC0_VLAN", "")
        .with(nic_network_env(cluster, instance))
}

/// What is known of the card's network: its name, empty where it has none, and the rest only where it has one.
fn nic_network_env(cluster: &Cluster, instance: &Instance) -> Env {
    match cluster.network_of(instance) {
        None => Env::new().set("INSTANCE_NIC0_NETWORK", ""),
        Some(network) => {
            network::env("INSTANCE_NIC0_", network).set("INSTANCE_NIC0_NETWORK", network.name.as_str())
        }
    }
}

/// Parameters of the guest (`BE`) and of what runs it (`HV`), in the spelling of Ganeti's own parameters.
fn parameters_env(cluster: &Cluster, instance: &Instance) -> Env {
    let kind = cluster.hypervisor.kind;
    let migrates = kind.migrates_live() && instance.template.reach() != Reach::Primary;
    let memory = instance.memory_mib.to_string();
    Env::new()
        .set("INSTANCE_HYPERVISOR", kind.ganeti_name())
        .set("INSTANCE_HV_accel", cluster.hypervisor.accel.as_str())
        .boolean("INSTANCE_BE_always_failover", !migrates)
        // Nothing moves instances by itself.
        .boolean("INSTANCE_BE_auto_balance", false)
        .set("INSTANCE_BE_maxmem", memory.as_str())
        .set("INSTANCE_BE_memory", memory.as_str())
        .set("INSTANCE_BE_minmem", memory.as_str())
        .set("INSTANCE_BE_spindle_use", "1")
        .set("INSTANCE_BE_vcpus", instance.vcpus.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ops::{examples, guest};

    #[test]
    fn a_card_is_connected_as_its_network_says() {
        let mut cluster = examples::networked();
        let web = cluster.instances[&examples::instance_name("web1")].clone();
        let told = |cluster: &Cluster| {
            let env = env(cluster, &web);
            let value = |what: &str| env.get(&format!("INSTANCE_NIC0_{what}")).unwrap_or("absent").to_owned();
            ["MODE", "LINK", "BRIDGE"].map(value)
        };
        let guests = |cluster: &Cluster| guest::spec(cluster, &web).hypervisor.nic;
        assert_eq!(told(&cluster), ["bridged", "br1", "br1"]);
        assert_eq!(guests(&cluster), NicMode::Bridge("br1".to_owned()));
        let lan = cluster.networks.get_mut(&web.network.unwrap()).unwrap();
        lan.groups.values_mut().for_each(|connection| connection.mode = LinkMode::Routed);
        assert_eq!(told(&cluster), ["routed", "br1", "absent"]);
        assert_eq!(guests(&cluster), NicMode::Bridge("br0".to_owned()));
        cluster.hypervisor.nic = NicMode::User;
        assert_eq!(told(&cluster), ["routed", "br1", "absent"], "what all cards have does not count");
        assert_eq!(guests(&cluster), NicMode::User);
        cluster.networks.clear();
        assert_eq!(told(&cluster), ["user", "", "absent"]);
        cluster.hypervisor.nic = NicMode::Bridge("br0".to_owned());
        assert_eq!(told(&cluster), ["bridged", "br0", "br0"]);
    }

    #[test]
    fn a_disk_and_a_card_keep_their_uuids_when_the_nodes_change_places() {
        let cluster = examples::cluster();
        let mut mail = cluster.instances[&examples::instance_name("mail1")].clone();
        mail.uuid = Uuid::from_u128(0x6ba7_b810_9dad_11d1_80b4_00c0_4fd4_30c8);
        let uuids = |instance: &Instance| {
            let env = env(&cluster, instance);
            ["INSTANCE_DISK0_UUID", "INSTANCE_DISK1_UUID", "INSTANCE_NIC0_UUID"]
                .map(|name| env.get(name).unwrap().to_owned())
        };
        // As Python's `uuid.uuid5(uuid.NAMESPACE_DNS, "sda")` gives them, and so on.
        let right = [
            "0bbc45cc-05c0-537a-b6b8-551eec3e167d",
            "d100063c-71a3-5383-9343-dedb6ea52427",
            "5fa99316-f7d1-56e1-9a57-907d68da32ad",
        ];
        assert_eq!(uuids(&mail), right);
        for disk in &mut mail.disks {
            std::mem::swap(&mut disk.uuid, &mut disk.mirrors[0].uuid);
        }
        mail.primary = examples::node_name("node3");
        assert_eq!(uuids(&mail), right);
    }
}
