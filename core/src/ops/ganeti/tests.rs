//! The rules of a move from Ganeti that need no node.

use super::examples::{cluster_import, finish, give_back, import, imported, moving};
use crate::{
    disk_template::DiskTemplate,
    model::{Cluster, Instance},
    ops::{
        GanetiFinish, InstanceAdd, Operation,
        examples::committed,
        examples::{self, instance_name},
    },
    spec::GuestSpec,
};

#[track_caller]
fn assert_refused(cluster: &Cluster, op: &impl Operation, part: &str) {
    let why = committed(cluster, op).err().unwrap().message;
    assert!(why.contains(part), "{why}");
}

#[test]
fn a_repeated_cluster_import_changes_nothing() {
    let mut changed = imported("drbd1");
    changed.defaults.be = examples::overrides("memory=1G");
    for cluster in [moving(), changed] {
        assert_eq!(committed(&cluster, &cluster_import()).unwrap(), cluster);
    }
}

#[test]
fn an_instance_keeps_its_parameters_whatever_the_defaults() {
    let mut cluster = moving();
    cluster.defaults.be = examples::overrides("memory=1G");
    cluster.defaults.hv = examples::overrides("firmware=uefi,disk_type=ide,cpu_type=host");
    let spec = |cluster: Cluster| GuestSpec::of(&cluster, &cluster.instances[&instance_name("plain1")]);
    let (actual, expected) =
        (spec(committed(&cluster, &import("plain1")).unwrap()), spec(imported("plain1")));
    assert_eq!((actual.be.memory_mib(), actual.hv), (32, expected.hv));
    cluster.defaults.nic = examples::overrides("mode=user");
    assert_refused(&cluster, &import("plain1"), "link=br7,vlan= in Ganeti, but would get mode=user");
}

#[test]
fn names_and_addresses_are_reserved_while_ganeti_has_them() {
    let add = |nic| InstanceAdd {
        nics: examples::devices(&[nic]),
        ..examples::instance_add(DiskTemplate::Diskless, None)
    };
    for cluster in [moving(), committed(&imported("plain1"), &give_back("plain1")).unwrap()] {
        for op in [
            add("0:mac=aa:00:00:77:00:02"),
            add("0:network=old,ip=10.77.0.4"),
            InstanceAdd { name: instance_name("plain1"), ..add("0:link=br0") },
        ] {
            assert_refused(&cluster, &op, "reserved for the Ganeti instance plain1");
        }
        let added = committed(&cluster, &add("0:network=old,ip=pool")).unwrap();
        assert_eq!(added.instances.values().next().unwrap().ip().unwrap().to_string(), "10.77.0.9");
    }
}

#[test]
fn the_way_back_closes_when_ganetis_record_no_longer_fits() {
    let check = |change: fn(&mut Instance), part| {
        assert_refused(
            &examples::with_instance(imported("plain1"), "plain1", change),
            &give_back("plain1"),
            part,
        )
    };
    check(|it| it.primary = examples::node_name("node1"), "no longer node2");
    check(|it| it.disks[0].set_size(10), "its disks");
    check(|it| it.nics[0].ip = None, "its NICs");
    assert_refused(
        &committed(&imported("plain1"), &finish("plain1")).unwrap(),
        &give_back("plain1"),
        "finished",
    );
}

#[test]
fn finish_deletes_nothing_that_may_be_needed() {
    assert_refused(&imported("drbd1"), &finish("drbd1"), "not in sync");
    assert_refused(
        &imported("file1"),
        &GanetiFinish { instances: Vec::new(), ..finish("file1") },
        "Ganeti still has 5 instances",
    );
    assert_refused(
        &imported("file1"),
        &GanetiFinish { found: cluster_import().found, ..finish("file1") },
        "not offline",
    );
}
