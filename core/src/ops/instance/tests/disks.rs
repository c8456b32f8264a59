//! Tests of changes to an instance's disks and disk template.

use super::{after, calls, layout, modify, plan, prepared, refused};
use crate::{
    calls::{Call, NodeCall},
    disk_template::DiskTemplate,
    edit::Edit,
    hooks::HooksVersion,
    model::CopyState,
    ops::{DiskGrow, Hotplug, InstanceModify, Operation, StepKind, examples},
};

fn disks(name: &str, changes: &[&str]) -> InstanceModify {
    InstanceModify { disks: examples::device_changes(changes), ..modify(name) }
}

fn convert(name: &str, template: DiskTemplate, secondary: Option<&str>) -> InstanceModify {
    InstanceModify { template: Some(template), secondary: secondary.map(examples::node_name), ..modify(name) }
}

#[test]
fn refusals_of_disk_changes() {
    let check = |name, changes: &[&str], text| refused(&disks(name, changes), &examples::cluster(), text);
    check("null1", &["add:size=1G"], "the disk template diskless has no disks");
    check("web1", &["add"], "disk 2 needs a size");
    check("web1", &["3:add,size=1"], "cannot have the index 3: expected 0 to 2, or -1");
    check("web1", &["add:size=1"; 15], "at most 16 disks");
    check("web1", &["1:name=sda"], "another disk of the instance already has the name sda");
    check("web1", &["sdb:size=1G"], "gnt-instance grow-disk --absolute web1 1 1024M");
    check("web1", &["data:remove"], "instance web1 has no disk data; it has sda, sdb");
    check("db1", &["remove"], "its last disk cannot be removed");
    refused(&disks("db1", &["add:size=1"]), &examples::offline("node3"), "node node3 is marked offline");
    refused(
        &disks("mail1", &["remove"]),
        &examples::offline("node2"),
        "primary node of mail1 is unavailable",
    );
}

#[test]
fn changes_apply_in_order_and_other_disks_keep_their_slots() {
    let op = disks("web1", &["0:add,size=1,name=a", "add:size=2", "-1:name=b", "sda:remove", "a:name=none"]);
    assert_eq!(layout(&after(&op, &examples::cluster()).disks), ["0@port:0", "sdb@bus:6", "b@port:1"]);
    let replaced = after(&disks("db1", &["remove", "add:size=1"]), &examples::cluster());
    assert_eq!((layout(&replaced.disks), replaced.disks[0].mirrors[0].id), (vec!["0@port:0".to_owned()], 2));
}

#[test]
fn a_disk_that_one_job_adds_and_removes_is_never_created() {
    let plan = plan(&disks("mail1", &["add:size=1,name=a", "a:remove"]), &examples::in_sync("mail1"));
    assert_eq!((plan.steps, plan.cleanups, plan.warnings), (Vec::new(), Vec::new(), Vec::new()));
}

#[test]
fn a_running_guest_opens_and_mirrors_a_new_disk_without_a_device() {
    let op = InstanceModify { hotplug: Hotplug::Never, ..disks("mail1", &["add:size=8,name=data"]) };
    let cluster = examples::in_sync("mail1");
    let steps = [
        "node2: create disk data of mail1 (8M)",
        "node3: create disk data of mail1 (8M)",
        "node2: open disk data of mail1",
        "node3: serve replicas to node2",
        "node2: copy the disks of mail1 to node3 and mirror them",
    ];
    assert_eq!(calls(&op, &cluster).0, steps);
    let planned = plan(&op, &cluster);
    assert!(
        matches!(&planned.steps[2].call, Call::Node(_, NodeCall::DiskOpen { disk, .. }) if disk.slot.is_none())
    );
    let stale = vec![Edit::CopySet { instance: op.instance.clone(), mirror: 3, state: CopyState::Stale }];
    assert_eq!(planned.steps[4].kind, StepKind::Optional { edits: stale });
    assert!(planned.warnings[0].ends_with(": disk/2"), "{:?}", planned.warnings);
    let later = InstanceModify { no_wait_for_sync: true, ..op };
    assert_eq!(calls(&later, &cluster).0, steps[..3]);
    assert_eq!(after(&later, &cluster).disks[2].mirrors[0].state, CopyState::Inconsistent);
}

#[test]
fn the_replica_of_a_stopped_instances_new_disk_is_in_sync() {
    let op = InstanceModify { no_wait_for_sync: true, ..disks("db1", &["add:size=8"]) };
    let cluster = examples::in_sync("db1");
    assert_eq!(calls(&op, &cluster).0[2..], ["node1: mark replicas in sync"]);
    assert_eq!(after(&op, &cluster).disks[1].mirrors[0].state, CopyState::Consistent);
}

#[test]
fn a_removed_disk_is_unplugged_and_closed_first_and_deleted_after_the_commit() {
    let (op, cluster) = (disks("mail1", &["add:size=8", "sdb:remove"]), examples::in_sync("mail1"));
    let (steps, cleanups) = calls(&op, &cluster);
    assert_eq!(steps[..2], ["node2: unplug disk sdb of mail1", "node2: close disk sdb of mail1"]);
    assert_eq!(
        cleanups,
        [
            "node2: remove disk sdb of mail1",
            "node3: remove disk sdb of mail1",
            "node2: move the data to the trash"
        ]
    );
    assert!(matches!(plan(&op, &cluster).steps[1].undo(), Some(Call::Node(_, NodeCall::DiskOpen { .. }))));
}

#[test]
fn refusals_of_conversions() {
    use DiskTemplate::{File, Mirror, Rbd};
    let check = |op: InstanceModify, text| refused(&op, &examples::cluster(), text);
    check(convert("web1", File, None), "already has the disk template file");
    check(convert("web1", Rbd, None), "there is no storage pool for the disk template rbd");
    check(convert("null1", File, None), "from the disk template diskless to file is not supported");
    check(convert("web1", Mirror, None), "needs a secondary node");
    check(convert("web1", Mirror, Some("node1")), "node node1 is the primary of web1");
    check(convert("db1", File, Some("node2")), "only a conversion to the disk template mirror takes");
    check(InstanceModify { template: Some(File), ..disks("db1", &["add:size=1"]) }, "in separate commands");
    refused(
        &convert("mail1", File, None),
        &examples::offline("node2"),
        "primary node of mail1 is unavailable",
    );
    let mut cluster = examples::networked();
    let rack = cluster.nodes[&examples::node_name("node3")].group;
    cluster.networks.values_mut().for_each(|network| drop(network.groups.remove(&rack)));
    refused(&convert("web1", Mirror, Some("node3")), &cluster, "network lan is not connected to group rack2");
}

#[test]
fn a_conversion_adds_or_removes_the_replicas_of_all_disks() {
    let mut cluster = examples::in_sync("mail1");
    cluster.hooks.version = HooksVersion::V2;
    let op = convert("web1", DiskTemplate::Mirror, Some("node2"));
    assert_eq!(calls(&op, &cluster).0[3..], ["node1: copy the disks of web1 to node2 and mirror them"]);
    assert!(after(&op, &cluster).disks.iter().all(|disk| disk.mirrors[0].state == CopyState::Consistent));
    let hooks = prepared(&op, &cluster);
    assert_eq!((hooks.env.get("NEW_DISK_TEMPLATE"), hooks.nodes.pre.len()), (Some("drbd"), 2));

    let op = convert("mail1", DiskTemplate::File, None);
    let cleanups =
        ["node2: stop mirroring", "node3: remove disk sda of mail1", "node3: remove disk sdb of mail1"];
    assert_eq!(calls(&op, &cluster).1, cleanups);
    let mail = after(&op, &cluster);
    assert_eq!((mail.template, mail.secondaries()), (DiskTemplate::File, Vec::new()));
    assert!(prepared(&op, &cluster).nodes.post.contains(&examples::node_name("node3")));
}

#[test]
fn an_absolute_size_replaces_the_old_one_and_must_exceed_it() {
    let (cluster, _, op) = DiskGrow::examples().remove(2);
    assert_eq!(after(&op, &cluster).disk_size_mib(1), 100);
    refused(&DiskGrow { by_mib: 32, ..op }, &cluster, "disk sdb has 64M, and would have 32M");
}
