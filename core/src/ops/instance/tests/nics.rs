//! Tests of changes to an instance's NICs.

use super::{addresses, after, committed, layout, modify, refused};
use crate::{
    locks::LockMode,
    model::Cluster,
    ops::{InstanceModify, Operation, examples},
};

/// Returns the modification as the master submits it.
fn nics(cluster: &Cluster, name: &str, changes: &[&str]) -> InstanceModify {
    let mut op = InstanceModify { nics: examples::device_changes(changes), ..modify(name) };
    op.expect_networks(cluster);
    op
}

#[test]
fn refusals() {
    let cluster = examples::networked();
    let check = |name, change, text| refused(&nics(&cluster, name, &[change]), &cluster, text);
    check("null1", "0:network=lam", "there is no network lam; did you mean la");
    check(
        "null1",
        "0:network=lab",
        "network lab is not connected to group default, which contains node node1",
    );
    check("null1", "0:network=lan,ip=203.0.113.5", "203.0.113.5 is not in network lan (198.51.100.0/24)");
    check("null1", "0:network=lan,ip=198.51.100.254", "198.51.100.254 of network lan: it is the gateway");
    check("null1", "0:network=lan,ip=198.51.100.255", "of network lan: it is the broadcast address");
    check("null1", "0:network=lan,ip=198.51.100.2", "address 198.51.100.2 of network lan: it is reserved");
    check("null1", "0:network=lan,ip=198.51.100.1", "instance web1 already has the address 198.51.100.1");
    check("null1", "0:ip=198.51.100.9", "the address 198.51.100.9 belongs to network lan: specify");
    check("null1", "0:ip=pool", "an address from the pool requires a network: specify one");
    check("null1", "0:network=lan,link=br9", "link=br9: expected no link for a NIC in network lan");
    check("web1", "0:vlan=7", "expected no vlan for a NIC in network lan");
    check("web1", "1:remove", "instance web1 has no NIC 1; it has 0");
    check("web1", "add:network=lan,ip=198.51.100.1", "NICs 0 and 1 cannot both have the address");
    check("web1", "add:mac=aa:00:00:00:00:01", "NICs 0 and 1 cannot both have the MAC address");
    refused(&nics(&cluster, "web1", &["add"; 8]), &cluster, "at most 8 NICs");
    let outside = nics(&cluster, "null1", &["0:ip=10.0.0.1", "0:network=lan"]);
    refused(&outside, &cluster, "also specify --ip ADDRESS, --ip pool or --ip none");
}

#[test]
fn a_network_gives_address_and_mac_prefix_and_takes_its_address_back() {
    let cluster = examples::networked();
    let nic = |name, changes: &[&str]| after(&nics(&cluster, name, changes), &cluster).nics.remove(0);
    let into = nic("db1", &["0:link=br9", "0:network=lan,ip=pool"]);
    // .1 and .7 are other instances', .2 is reserved.
    assert_eq!(
        (into.ip, into.mac.to_string()),
        (Some([198, 51, 100, 3].into()), "aa:00:55:00:00:03".to_owned())
    );
    assert!(into.params.is_empty());
    assert_eq!(nic("db1", &["0:network=lan,mac=02:00:00:00:00:09"]).mac.to_string(), "02:00:00:00:00:09");
    assert!(nic("web1", &["0:mac=generate"]).mac.to_string().starts_with("aa:00:55:"));
    let out = nic("web1", &["0:network=none"]);
    assert_eq!((out.network, out.ip, out.mac.to_string()), (None, None, "aa:00:00:00:00:01".to_owned()));
}

#[test]
fn a_nic_in_no_network_keeps_its_address_with_network_none() {
    let cluster = examples::cluster();
    assert_eq!(addresses(&after(&nics(&cluster, "web1", &["0:network=none"]), &cluster)), ["198.51.100.1"]);
}

#[test]
fn a_new_address_locks_the_network_that_the_nic_was_in_at_submission() {
    let cluster = examples::networked();
    let op = nics(&cluster, "web1", &["0:ip=pool"]);
    assert!(op.locks().iter().any(|lock| lock == ("network:lan", LockMode::Shared)));
    assert_eq!(addresses(&after(&op, &cluster)), ["198.51.100.3"]);
    let early = nics(&examples::cluster(), "web1", &["0:ip=pool"]);
    refused(&early, &cluster, "the network of NIC 0 changed after this job was submitted");
    let joined = nics(&cluster, "db1", &["add:network=lan", "-1:ip=pool", "0:mac=02:00:00:00:00:09"]);
    for (name, mode) in [("network:lan", LockMode::Shared), ("mac:02:00:00:00:00:09", LockMode::Exclusive)] {
        assert!(joined.locks().iter().any(|lock| lock == (name, mode)), "{name}");
    }
    assert_eq!(addresses(&after(&joined, &cluster)), ["none", "198.51.100.3"]);
}

#[test]
fn changes_apply_in_order_and_may_swap_addresses() {
    let cluster = examples::cluster();
    let changes = ["0:add,name=a,ip=198.51.100.1", "1:ip=10.0.0.1", "add:link=br5", "add", "remove"];
    let web = after(&nics(&cluster, "web1", &changes), &cluster);
    assert_eq!(layout(&web.nics), ["a@port:0", "1@bus:7", "2@port:1"]);
    assert_eq!(addresses(&web), ["198.51.100.1", "10.0.0.1", "none"]);
    assert_eq!(web.nics[2].params.to_string(), "link=br5,mode=bridged");
    assert_eq!(after(&nics(&cluster, "web1", &["remove"]), &cluster).nics, []);
}

#[test]
fn a_seed_keeps_the_interface_names_of_the_remaining_nics() {
    let names = |spec: &crate::spec::GuestSpec| spec.cloud_init.as_ref().unwrap().interfaces.of(&spec.nics);
    let spec = |cluster: &Cluster| {
        crate::spec::GuestSpec::of(cluster, &cluster.instances[&examples::instance_name("db1")])
    };
    let change = |cluster: &Cluster, change: &str| {
        let nics = vec![crate::devices::DeviceChange::parse(change).unwrap()];
        committed(&InstanceModify { nics, ..modify("db1") }, cluster)
    };
    let seeded = InstanceModify { cloud_init: examples::cloud_init(), ..modify("db1") };
    let mut cluster = change(&change(&committed(&seeded, &examples::cluster()), "add"), "add");
    let mut running = spec(&cluster);
    assert!(running.cloud_init.as_ref().unwrap().interfaces.is_empty());
    crate::calls::HotplugChange::UnplugNic { nic: running.nics[0].id }.apply(&mut running);
    assert_eq!(names(&running), [1, 2]);
    for (text, expected) in [
        ("0:remove", &[1, 2][..]),
        ("0:mac=generate", &[1, 2]),
        ("add", &[1, 2, 0]),
        ("0:add", &[3, 1, 2, 0]),
        ("1:mode=none", &[3, 2, 0]),
    ] {
        cluster = change(&cluster, text);
        assert_eq!(names(&spec(&cluster)), expected, "{text}");
    }
}
