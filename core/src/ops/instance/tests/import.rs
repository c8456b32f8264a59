//! Tests of imports, and of the exports that they read.

use super::{addresses, after, committed, layout, modify, plan, prepared, refused};
use crate::{
    calls::{Call, NodeCall},
    devices::DiskSettings,
    disk_template::DiskTemplate,
    model::{Cluster, Instance},
    ops::{BackupExport, ImportSource, InstanceAdd, InstanceModify, Operation, examples},
};

fn import(cluster: &Cluster, node: &str, export: &str) -> InstanceAdd {
    let mut source = ImportSource::new(examples::node_name(node), export.to_owned());
    source.expect_nics(cluster, None);
    let add = examples::instance_add(DiskTemplate::File, None);
    InstanceAdd { disks: Vec::new(), os: None, source: Some(source), ..add }
}

/// Returns a cluster in which web1 has three disks, three NICs and parameters, and the operation that exports it to node3.
fn before_export() -> (Cluster, BackupExport) {
    let change = InstanceModify {
        disks: examples::device_changes(&["0:add,size=8"]),
        nics: examples::device_changes(&["add:network=lan,ip=pool,name=back", "add:link=br7,vlan=7"]),
        hv: examples::params("cpu_type=host"),
        be: examples::params("maxmem=default"),
        os_params: examples::params(r#"motd=say "hi" \ bye"#),
        ..modify("web1")
    };
    let (instance, node) = (examples::instance_name("web1"), examples::node_name("node3"));
    let export = BackupExport { no_shutdown: true, ..BackupExport::new(instance, node) };
    (committed(&change, &examples::networked()), export)
}

/// Returns the cluster after that export and the removal of web1, and web1 as it was.
fn exported() -> (Cluster, Instance) {
    let (cluster, export) = before_export();
    let mut cluster = committed(&export, &cluster);
    let web = cluster.instances.remove(&export.instance).unwrap();
    (cluster, web)
}

#[test]
fn refusals() {
    let cluster = examples::cluster();
    refused(&import(&cluster, "node2", "web2"), &cluster, "node node2 has no export web2; it has web1");
    refused(&import(&cluster, "node3", "web1"), &cluster, "node node3 has no exports");
    refused(&import(&cluster, "node9", "web1"), &cluster, "there is no node node9");
    let check = |change: fn(&mut InstanceAdd), text| {
        let mut op = import(&cluster, "node2", "web1");
        change(&mut op);
        refused(&op, &cluster, text);
    };
    check(
        |op| op.disks = vec![DiskSettings::sized(1)],
        "sda of 1M is too small for the export's image of 128M",
    );
    check(|op| op.template = DiskTemplate::Diskless, "diskless has no disks, but the export of web1 has");
    check(|op| op.no_install = true, "omit --no-install");
    let stale = import(&cluster, "node3", "web1");
    refused(&stale, &exported().0, "changed after this job was submitted");
}

#[test]
fn an_import_takes_what_is_not_given_from_the_export() {
    let (cluster, _, op) = InstanceAdd::examples().remove(4);
    let env = prepared(&op, &cluster).env;
    let expected = [
        ("INSTANCE_ADD_MODE", "import"),
        ("SRC_NODE", "node2"),
        ("SRC_PATH", "/srv/exports/web1"),
        ("SRC_IMAGE", "sda.raw"),
        ("DISK_SIZE", "128"),
        ("SWAP_SIZE", "64"),
        ("MEM_SIZE", "512"),
        ("VCPUS", "2"),
        ("INSTANCE_OS", "debian"),
    ];
    for (name, value) in expected {
        assert_eq!(env.get(name), Some(value), "{name}");
    }
}

#[test]
fn the_nic_of_an_old_export_follows_its_disks_on_the_root_bus() {
    let cluster = examples::cluster();
    let op = InstanceAdd { disks: examples::devices(&["2:size=8"]), ..import(&cluster, "node2", "web1") };
    let instance = after(&op, &cluster);
    assert_eq!(layout(&instance.disks), ["sda@bus:5", "sdb@bus:6", "2@port:0"]);
    assert_eq!(layout(&instance.nics), ["0@bus:7"]);
}

#[test]
fn an_import_restores_devices_and_parameters() {
    let (mut cluster, web) = exported();
    cluster.defaults.be = examples::overrides("maxmem=4G");
    let op = import(&cluster, "node3", "web1");
    assert_eq!(plan(&op, &cluster).warnings, [""; 0]);
    let new = after(&op, &cluster);
    assert_eq!(layout(&new.disks), layout(&web.disks));
    let without_ids = |instance: &Instance| -> Vec<_> {
        instance.nics.iter().map(|nic| crate::model::Nic { id: uuid::Uuid::nil(), ..nic.clone() }).collect()
    };
    assert_eq!(without_ids(&new), without_ids(&web));
    assert_eq!((&new.params.hv, &new.params.os), (&web.params.hv, &web.params.os));
    assert_eq!(cluster.be_of(&new).memory_mib(), 128, "the size that it inherited when it was exported");
}

#[test]
fn given_settings_override_exported_ones_by_index() {
    let (cluster, web) = exported();
    let op = InstanceAdd {
        disks: examples::devices(&["1:size=1G,name=root", "3:size=8"]),
        nics: examples::devices(&["0:ip=pool", "2:vlan=8", "3"]),
        hv: examples::params("cpu_type=default"),
        ..import(&cluster, "node3", "web1")
    };
    let new = after(&op, &cluster);
    assert_eq!(layout(&new.disks), ["0@port:2", "root@bus:5", "sdb@bus:6", "3@port:4"]);
    assert_eq!(layout(&new.nics), ["0@bus:7", "back@port:0", "2@port:1", "3@port:3"]);
    assert_eq!(addresses(&new), ["198.51.100.1", "198.51.100.3", "none", "none"]);
    assert_eq!(
        (new.nics[2].mac, new.nics[2].params.to_string()),
        (web.nics[2].mac, "link=br7,vlan=.8".to_owned())
    );
    assert_eq!((new.disks[1].size_mib, new.params.hv.is_empty()), (1024, true));
    assert_eq!(after(&InstanceAdd { nics: Vec::new(), no_nics: true, ..op }, &cluster).nics, []);
}

#[test]
fn addresses_in_use_are_not_restored() {
    let (cluster, export) = before_export();
    let cluster = committed(&export, &cluster);
    let mut context = examples::context();
    context.seed = uuid::Uuid::from_u128(77_777);
    let op = import(&cluster, "node3", "web1");
    let warnings = examples::prepared(&op, &cluster, &context, &cluster.master).plan.warnings;
    let count = |text: &str| warnings.iter().filter(|warning| warning.contains(text)).count();
    assert_eq!((count("gets a new MAC address"), count("gets no IP address")), (3, 2), "{warnings:?}");
}

#[test]
fn the_manifest_keeps_its_keys_and_escapes_parameters() {
    let (cluster, export) = before_export();
    let step = plan(&export, &cluster).steps.pop().unwrap();
    let Call::Node(_, NodeCall::ExportPublish { manifest, .. }) = step.call else { panic!("{step:?}") };
    let json: serde_json::Value = serde_json::from_str(&manifest).unwrap();
    let expected = serde_json::json!({
        "/version": 3, "/memory_mib": 128, "/vcpus": 2, "/mac": "aa:00:00:00:00:01", "/ip": "198.51.100.1",
        "/network": "lan", "/disks/0/name": "0", "/disks/2/name": "sdb", "/disks/2/image": "sdc.raw",
        "/nics/1/name": "back", "/nics/2/parameters/link": "br7", "/parameters/os/motd": r#"say "hi" \ bye"#,
    });
    for (pointer, value) in expected.as_object().unwrap() {
        assert_eq!(json.pointer(pointer), Some(value), "{pointer}");
    }
}
