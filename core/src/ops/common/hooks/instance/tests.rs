//! Tests of an instance's hook variables.

use super::*;
use crate::{
    devices::{DISKS_MAX, NICS_MAX},
    hooks::{HookPhase, HooksVersion},
    networks::LinkMode,
    ops::{InstanceStart, examples},
    params::{BeParams, HvParams},
    tags::Tag,
};

fn web(cluster: &Cluster) -> Instance {
    cluster.instances[&examples::instance_name("web1")].clone()
}

/// Returns the values of `INSTANCE_NAME` for each of the names.
fn values<const N: usize>(cluster: &Cluster, instance: &Instance, names: [&str; N]) -> [String; N] {
    let env = env(cluster, instance);
    names.map(|name| env.get(&format!("INSTANCE_{name}")).unwrap_or("absent").to_owned())
}

#[test]
fn a_nic_is_connected_as_its_network_says() {
    let mut cluster = examples::networked();
    let web = web(&cluster);
    let told = |cluster: &Cluster| values(cluster, &web, ["NIC0_MODE", "NIC0_LINK", "NIC0_BRIDGE"]);
    assert_eq!(told(&cluster), ["bridged", "br1", "br1"]);
    let lan = cluster.networks.get_mut(&web.nics[0].network.unwrap()).unwrap();
    lan.groups.values_mut().for_each(|connection| connection.mode = LinkMode::Routed);
    assert_eq!(told(&cluster), ["routed", "br1", "absent"]);
    cluster.defaults.nic = examples::overrides("mode=none");
    assert_eq!(told(&cluster), ["absent"; 3]);
    cluster.defaults.nic = examples::overrides("mode=user,link=br0");
    assert_eq!(told(&cluster), ["routed", "br1", "absent"], "the cluster's mode does not count");
    cluster.networks.clear();
    assert_eq!(told(&cluster), ["user", "", "absent"]);
    cluster.defaults.nic = examples::overrides("mode=bridged,link=br0");
    assert_eq!(told(&cluster), ["bridged", "br0", "br0"]);
}

#[test]
fn nics_without_a_device_leave_no_gap() {
    let cluster = examples::cluster();
    let mut web = web(&cluster);
    let params = examples::overrides("mode=bridged,link=br7,vlan=7");
    web.nics.push(Nic { name: DeviceName::parse("dmz"), params, ..web.nics[0].clone() });
    let names = ["NIC_COUNT", "NIC0_NAME", "NIC0_VLAN", "NIC1_NAME", "NIC1_VLAN"];
    assert_eq!(values(&cluster, &web, names), ["2", "absent", "", "dmz", ".7"]);
    web.nics[0].params = examples::overrides("mode=none");
    assert_eq!(values(&cluster, &web, names), ["1", "dmz", ".7", "absent", "absent"]);
}

#[test]
fn devices_keep_their_uuids_when_the_nodes_change_places() {
    let cluster = examples::cluster();
    let mut mail = cluster.instances[&examples::instance_name("mail1")].clone();
    let ids = [mail.disks[0].id, mail.disks[1].id, mail.nics[0].id].map(|id| id.to_string());
    let file = format!("{}.raw", mail.disks[0].mirrors[0].volume.name);
    for disk in &mut mail.disks {
        std::mem::swap(&mut disk.volume, &mut disk.mirrors[0].volume);
    }
    mail.primary = examples::node_name("node3");
    assert_eq!(values(&cluster, &mail, ["DISK0_UUID", "DISK1_UUID", "NIC0_UUID"]), ids);
    assert_eq!(values(&cluster, &mail, ["DISK0_ID"]), [file]);
}

#[test]
fn every_parameter_has_a_variable() {
    let mut cluster = examples::cluster();
    let mut web = web(&cluster);
    let all = env(&cluster, &web);
    for (kind, table) in [("HV", HvParams::TABLE), ("BE", BeParams::TABLE)] {
        assert!(table.iter().all(|def| all.get(&format!("INSTANCE_{kind}_{}", def.name)).is_some()));
    }
    let names = ["HV_kvm_path", "MINMEM", "BE_minmem", "BE_memory", "BE_always_failover", "STATUS"];
    assert_eq!(values(&cluster, &web, names), ["absent", "512", "512", "512", "True", "up"]);
    cluster.defaults.hv = examples::overrides("kvm_path=/opt/kvm");
    cluster.defaults.be = examples::overrides("minmem=64,no_always_failover");
    (web.up, web.offline) = (false, true);
    assert_eq!(values(&cluster, &web, names), ["/opt/kvm", "64", "64", "512", "False", "offline"]);
}

#[test]
fn the_largest_instance_fits_the_environment_of_post_hooks() {
    let mut cluster = examples::with_instance(examples::networked(), "web1", |web| {
        let name = DeviceName::parse(&"n".repeat(64));
        web.disks = vec![Disk { name: name.clone(), ..web.disks[0].clone() }; DISKS_MAX];
        web.nics = vec![Nic { name, ..web.nics[0].clone() }; NICS_MAX];
    });
    cluster.hooks.version = HooksVersion::V2;
    // 32 KiB of tags, which each NIC repeats in both states.
    let tags = (0..256).map(|number| Tag::parse(&format!("{number:0127}")).unwrap());
    cluster.networks.get_mut(&web(&cluster).nics[0].network.unwrap()).unwrap().tags = tags.collect();
    let op = InstanceStart::new(examples::instance_name("web1"));
    let env =
        examples::prepared(&op, &cluster, &examples::context(), &cluster.master).env_in(HookPhase::Post);
    assert!(
        env.get("POST_INSTANCE_DISK15_UUID").is_some()
            && env.get("POST_INSTANCE_NIC7_NETWORK_TAGS").is_some()
    );
    assert_eq!(env.on_node("node1", Some("/var/lib/muster/data")).for_script(1).validate(), Ok(()));
}
