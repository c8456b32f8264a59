//! Tests of the changes that a running guest gets at once.

use super::{calls, modify, plan, refused};
use crate::{
    devices::Slot,
    model::Cluster,
    ops::{Hotplug, InstanceModify, StepKind, examples},
};

/// Returns a cluster in which `web1` runs with its NIC behind a root port.
fn cluster() -> Cluster {
    examples::with_instance(examples::cluster(), "web1", |web| web.nics[0].slot = Slot::Port(0))
}

fn change(hotplug: Hotplug, disks: &[&str], nics: &[&str]) -> InstanceModify {
    let (disks, nics) = (examples::device_changes(disks), examples::device_changes(nics));
    InstanceModify { hotplug, disks, nics, ..modify("web1") }
}

#[test]
fn devices_are_unplugged_first_and_plugged_in_last() {
    let op = change(Hotplug::AddRemove, &["add:size=8,name=data", "sdb:remove"], &["add", "0:remove"]);
    let steps = [
        "unplug disk sdb of web1",
        "unplug a NIC from web1",
        "close disk sdb of web1",
        "create disk data of web1 (8M)",
        "open disk data of web1",
        "plug in disk data of web1",
        "plug NIC 0 into web1",
    ];
    assert_eq!(calls(&op, &cluster()).0, steps.map(|step| format!("node1: {step}")));
    assert_eq!(plan(&op, &cluster()).warnings, [""; 0], "nothing is pending");
}

#[test]
fn a_change_of_a_nic_waits_unless_hotplug_is_asked_for() {
    let outcome = |hotplug, nic| {
        let plan = plan(&change(hotplug, &[], &[nic]), &cluster());
        let kind = plan.steps.first().map(|step| matches!(step.kind, StepKind::Kept { .. }));
        (kind, plan.warnings.iter().any(|warning| warning.ends_with("nic.mac/0")))
    };
    let mac = "0:mac=02:00:00:00:00:01";
    assert_eq!(outcome(Hotplug::AddRemove, mac), (None, true));
    assert_eq!(outcome(Hotplug::Never, mac), (None, true));
    assert_eq!(outcome(Hotplug::IfPossible, mac), (Some(false), false));
    assert_eq!(outcome(Hotplug::Required, mac), (Some(true), false));
    assert_eq!(outcome(Hotplug::Required, "0:name=lan"), (None, false));
}

#[test]
fn an_impossible_hotplug_is_pending_or_refused_if_it_is_required() {
    let ide = examples::with_instance(cluster(), "web1", |web| {
        web.params.hv = examples::overrides("disk_type=ide")
    });
    for (cluster, disks, nics, why) in [
        (ide, &["add:size=8"][..], &[][..], "disk_type=ide cannot be hotplugged"),
        (examples::cluster(), &[], &["0:remove"], "NIC 0 was created before release 0.2.0"),
        (examples::offline("node1"), &[], &["add"], "node node1 is marked offline"),
    ] {
        refused(&change(Hotplug::Required, disks, nics), &cluster, why);
        let op = change(Hotplug::IfPossible, disks, nics);
        assert!(calls(&op, &cluster).0.iter().all(|step| !step.contains("plug")), "{why}");
        assert!(plan(&op, &cluster).warnings[0].contains("at the next start"), "{why}");
    }
}
