//! Tests of the UEFI variable store.

use super::{after, calls, committed, layout, modify, plan, prepared, refused};
use crate::{
    calls::{Call, CopyEndpoint, MasterCall, MirrorCall, NodeCall},
    devices::DeviceRef,
    disk_template::DiskTemplate,
    hooks::HooksVersion,
    model::Cluster,
    ops::{
        BackupExport, DiskGrow, ImportSource, InstanceAdd, InstanceModify, InstanceStart, Operation, examples,
    },
    params::Overrides,
};

fn to_uefi(name: &str) -> InstanceModify {
    InstanceModify { hv: examples::params("firmware=uefi"), ..modify(name) }
}

/// Returns a cluster in which web1 has `sda`, `sdb` and a store.
fn with_store() -> Cluster {
    committed(&to_uefi("web1"), &examples::cluster())
}

#[test]
fn a_new_instance_gets_a_mirrored_store_if_it_inherits_uefi() {
    let (mut cluster, op) =
        (examples::cluster(), examples::instance_add(DiskTemplate::Mirror, Some("node3")));
    assert_eq!(after(&op, &cluster).firmware_store(), None);
    cluster.defaults.hv = Overrides::from_pairs([("firmware", "uefi")]).unwrap();
    let store = after(&op, &cluster).firmware_store().cloned().unwrap();
    assert_eq!((store.size_mib, store.mirrors[0].node.as_str()), (1, "node3"));
    assert_eq!(after(&examples::instance_add(DiskTemplate::Diskless, None), &cluster).disks, []);
}

#[test]
fn only_the_replica_of_the_store_is_served_without_flushes() {
    let op = InstanceAdd {
        hv: examples::params("firmware=uefi"),
        ..examples::instance_add(DiskTemplate::Mirror, Some("node3"))
    };
    let cluster = examples::in_sync("mail1");
    let served = plan(&op, &cluster).steps.into_iter().find_map(|step| {
        let Call::Node(_, NodeCall::Mirror(MirrorCall::Serve { write_back, .. })) = step.call else {
            return None;
        };
        Some(write_back)
    });
    assert_eq!(served, Some(vec![after(&op, &cluster).firmware_store().unwrap().mirrors[0].volume.name]));
}

#[test]
fn the_store_is_created_once_and_kept_with_bios() {
    let steps = calls(&to_uefi("web1"), &examples::cluster()).0;
    assert_eq!(steps, ["node1: create disk efivars of web1 (1M)", "node1: open disk efivars of web1"]);
    let bios =
        committed(&InstanceModify { hv: examples::params("firmware=bios"), ..modify("web1") }, &with_store());
    assert!(plan(&to_uefi("web1"), &bios).steps.is_empty());
    assert!(after(&to_uefi("web1"), &bios).firmware_store().is_some());
}

#[test]
fn disk_changes_and_hooks_do_not_see_the_store() {
    let mut cluster = with_store();
    let change =
        |changes: &[&str]| InstanceModify { disks: examples::device_changes(changes), ..modify("web1") };
    let names = |changes| layout(&after(&change(changes), &cluster).disks).join(" ");
    assert!(
        names(&["add:size=8,name=new"]).ends_with("new@port:0 efivars@firmware"),
        "{}",
        names(&["add:size=8"])
    );
    assert!(names(&["remove"]).ends_with("sda@bus:5 efivars@firmware"));
    refused(&change(&["efivars:remove"]), &cluster, "has no disk efivars");
    refused(&change(&["remove", "remove"]), &cluster, "its last disk cannot be removed");
    let disk = DeviceRef::parse("efivars").unwrap();
    let grow =
        DiskGrow { instance: examples::instance_name("web1"), disk, ..DiskGrow::examples().remove(0).2 };
    cluster = examples::with_instance(cluster, "web1", |web| web.up = false);
    refused(&grow, &cluster, "has no disk efivars");
    cluster.hooks.version = HooksVersion::V2;
    assert_eq!(
        prepared(&InstanceStart::new(grow.instance), &cluster).env.get("INSTANCE_DISK_COUNT"),
        Some("2")
    );
}

#[test]
fn an_import_with_a_further_disk_restores_the_store_from_its_own_image() {
    let (instance, node) = (examples::instance_name("web1"), examples::node_name("node3"));
    let export = BackupExport { no_shutdown: true, ..BackupExport::new(instance, node.clone()) };
    let cluster = committed(&export, &with_store());
    let mut source = ImportSource::new(node, "web1".to_owned());
    source.expect_nics(&cluster, None);
    let disks = examples::devices(&["2:size=8"]);
    let op = InstanceAdd {
        disks,
        os: None,
        source: Some(source),
        ..examples::instance_add(DiskTemplate::File, None)
    };
    let imported = after(&op, &cluster);
    assert_eq!(imported.data_disks().len(), 3);
    let store = CopyEndpoint::Disk { disk: imported.firmware_store().unwrap().volume.name.into() };
    let from = plan(&op, &cluster).steps.into_iter().find_map(|step| {
        let Call::Master(MasterCall::CopyImage { from: CopyEndpoint::Export { name, .. }, to, .. }) =
            step.call
        else {
            return None;
        };
        (to == store).then_some(name)
    });
    assert_eq!(from.as_deref(), Some("sdc.raw"));
}

#[test]
fn a_start_without_a_store_warns() {
    let start = InstanceStart {
        hv: examples::params("firmware=uefi"),
        ..InstanceStart::new(examples::instance_name("db1"))
    };
    let warnings = plan(&start, &examples::cluster()).warnings.concat();
    assert!(warnings.contains("db1 has no UEFI variable store"), "{warnings}");
    assert_eq!(plan(&start, &committed(&to_uefi("db1"), &examples::cluster())).warnings, [""; 0]);
}

#[test]
fn uefi_stays_when_secure_boot_is_turned_off() {
    let set = |hv| InstanceModify { hv: examples::params(hv), ..modify("web1") };
    let cluster = committed(&set("secure_boot=true"), &examples::cluster());
    let firmware = |hv| cluster.hv_of(&after(&set(hv), &cluster)).firmware.as_str();
    assert_eq!(["secure_boot=false", "secure_boot=false,firmware=bios"].map(firmware), ["uefi", "bios"]);
}
