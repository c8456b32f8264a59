//! Tests of the creation of instances.

use std::collections::BTreeSet;

use super::{addresses, after, calls, layout, plan, refused};
use crate::{
    devices::{DiskSettings, Mac, NicSettings},
    disk_template::DiskTemplate,
    model::CopyState,
    names::OsName,
    ops::{InstanceAdd, Operation, examples},
};

fn mirrored(change: impl FnOnce(&mut InstanceAdd)) -> InstanceAdd {
    let mut op = examples::instance_add(DiskTemplate::Mirror, Some("node3"));
    change(&mut op);
    op
}

#[track_caller]
fn check(change: impl FnOnce(&mut InstanceAdd), text: &str) {
    refused(&mirrored(change), &examples::cluster(), text);
}

#[test]
fn refusals_of_names_and_nodes() {
    check(|op| op.name = examples::instance_name("web1"), "instance web1 already exists");
    check(
        |op| op.primary = Some(examples::node_name("node22")),
        "there is no node node22; did you mean node2?",
    );
    check(|op| op.secondary = None, "the disk template mirror needs a secondary node");
    check(|op| op.secondary = op.primary.clone(), "cannot be both primary and secondary");
    check(|op| op.template = DiskTemplate::File, "the disk template file has no secondary node");
    check(|op| op.os = None, "an OS definition is required");
    refused(&mirrored(|_| ()), &examples::offline("node3"), "node node3 is marked offline");
    refused(&mirrored(|_| ()), &examples::drained("node3"), "node node3 is drained");
    refused(&mirrored(|_| ()), &examples::hooks_only("node3"), "node node3 runs hooks only");
}

#[test]
fn refusals_of_disks() {
    let disks = |texts: &[&str], text| check(|op| op.disks = examples::devices(texts), text);
    disks(&[], "the disk template mirror needs at least one disk");
    disks(&["1:size=1G"], "disk 0 needs a size");
    disks(&["0:size=1,name=a", "1:size=1,name=a"], "another disk of the instance already has the name a");
    check(|op| op.disks = vec![DiskSettings::sized(1); 17], "at most 16 disks");
    check(|op| op.disks[0].size_mib = Some(0), "the size of disk sda must be from 1M to 1024T, not 0");
    check(|op| op.disks.push(DiskSettings::sized(u64::MAX)), "the size of disk 1 must be");
    check(
        |op| (op.template, op.secondary) = (DiskTemplate::Diskless, None),
        "template diskless has no disks",
    );
}

#[test]
fn refusals_of_nics() {
    let nics = |texts: &[&str], text| check(|op| op.nics = examples::devices(texts), text);
    nics(&["0:ip=198.51.100.1"], "instance web1 already has the address");
    nics(&["1:ip=192.0.2.2"], "NIC 1: node node2 already has the address");
    nics(&["0:mac=aa:00:00:00:00:02"], "instance mail1 already has the MAC address aa:00:00:00:00:02");
    nics(&["0:ip=10.0.0.1", "2:ip=10.0.0.1"], "NICs 0 and 2 cannot both have the address 10.0.0.1");
    nics(&["0:mac=02:00:00:00:00:01", "1:mac=02:00:00:00:00:01"], "cannot both have the MAC address");
    nics(&["0:name=a", "1:name=a"], "another NIC of the instance already has the name a");
    nics(&["0:mode=routed"], "NIC 0: invalid NIC parameter mode=routed: expected ip=ADDRESS");
    check(|op| op.nics = vec![NicSettings::default(); 9], "at most 8 NICs");
    check(|op| (op.nics, op.no_nics) = (vec![NicSettings::default()], true), "NICs or --no-nics, not both");
}

#[test]
fn the_largest_instance_has_distinct_identifiers_and_its_nics_come_first() {
    let op = mirrored(|op| {
        (op.disks, op.nics) = (vec![DiskSettings::sized(1); 16], vec![NicSettings::default(); 8])
    });
    let instance = after(&op, &examples::cluster());
    assert_eq!(layout(&instance.nics), (0..8).map(|n| format!("{n}@port:{n}")).collect::<Vec<_>>());
    assert_eq!(layout(&instance.disks), (0..16).map(|n| format!("{n}@port:{}", n + 8)).collect::<Vec<_>>());
    let of_disks =
        instance.disks.iter().flat_map(|disk| [disk.id, disk.volume.name, disk.mirrors[0].volume.name]);
    let uuids: BTreeSet<_> =
        of_disks.chain(instance.nics.iter().map(|nic| nic.id)).chain([instance.uuid]).collect();
    let macs: BTreeSet<Mac> = instance.nics.iter().map(|nic| nic.mac).collect();
    assert_eq!((uuids.len(), macs.len()), (16 * 3 + 8 + 1, 8));
    assert_eq!((instance.uuid, instance.serial), (examples::context().seed, 1));
}

#[test]
fn a_generated_mac_address_that_is_taken_is_replaced_by_the_next_free_one() {
    let op = mirrored(|_| ());
    let first = after(&op, &examples::cluster()).nics[0].mac;
    let cluster = examples::with_instance(examples::cluster(), "db1", |db| db.nics[0].mac = first);
    let second = after(&op, &cluster).nics[0].mac;
    assert_eq!((&second.0[..3], second.0[5]), (&[0xaa, 0, 0][..], first.0[5].wrapping_add(1)));
    let last = Mac([0xaa, 0, 0, 0xff, 0xff, 0xff]);
    let wrapped = crate::ops::common::allocation::free_mac(None, last, |mac| mac == last);
    assert_eq!(wrapped, Ok(Mac([0xaa, 0, 0, 0, 0, 0])));
}

#[test]
fn the_pool_gives_each_nic_its_own_address_and_skips_requested_ones() {
    let nics = ["0:network=lan,ip=pool", "1:network=lan,ip=pool", "2:network=lan,ip=198.51.100.3"];
    let instance = after(&mirrored(|op| op.nics = examples::devices(&nics)), &examples::networked());
    assert_eq!(addresses(&instance), ["198.51.100.4", "198.51.100.5", "198.51.100.3"]);
    assert!(instance.nics.iter().all(|nic| nic.mac.to_string().starts_with("aa:00:55:")));
}

#[test]
fn a_network_warns_once_if_guests_do_not_use_its_link() {
    let op = mirrored(|op| op.nics = examples::devices(&["0:network=lan", "1:network=lan"]));
    let mut cluster = examples::networked();
    assert_eq!(plan(&op, &cluster).warnings, [""; 0]);
    cluster.defaults.nic = Default::default();
    let [warning] = &plan(&op, &cluster).warnings[..] else { panic!("one warning") };
    assert!(warning.contains("link of network lan while the cluster's NIC mode is user"), "{warning}");
}

#[test]
fn no_install_leaves_the_disks_empty_and_the_instance_down() {
    let op = mirrored(|op| (op.os, op.no_install, op.no_nics) = (OsName::parse("debian").ok(), true, true));
    let cluster = examples::cluster();
    let created = ["node2: create disk sda of new1 (1.0G)", "node3: create disk sda of new1 (1.0G)"];
    assert_eq!(calls(&op, &cluster).0, created);
    let instance = after(&op, &cluster);
    assert_eq!((instance.up, instance.os.as_str(), instance.nics.len()), (false, "debian", 0));
}

#[test]
fn new_replicas_are_consistent() {
    for (index, up) in [(2, true), (3, false)] {
        let (cluster, _, op) = InstanceAdd::examples().remove(index);
        let instance = after(&op, &cluster);
        let replicas = instance.disks.iter().flat_map(|disk| &disk.mirrors);
        let replicas: Vec<(u32, CopyState)> = replicas.map(|replica| (replica.id, replica.state)).collect();
        assert_eq!(replicas, [(1, CopyState::Consistent), (2, CopyState::Consistent)]);
        assert_eq!((instance.up, instance.next_mirror_id), (up, 3));
    }
}
