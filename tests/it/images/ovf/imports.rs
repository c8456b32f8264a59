//! Packages that become instances.

use std::{
    fs,
    os::unix::fs::{FileExt, MetadataExt},
};

use super::{GANETI, VIRTUALBOX, appliance, uploads_are_deleted};
use crate::{
    harness::cluster::{Cluster, run},
    images::files::{Files, MIB, assert_holds_content, first_disk, volume},
};

#[test]
fn an_ova_becomes_a_mirrored_instance_with_all_its_disks() {
    let (cluster, files) = (Cluster::up(3), appliance());
    cluster.ok("network add --network 192.0.2.0/24 lan");
    cluster.ok("network connect -N mode=bridged,link=br0 lan default");
    let import = format!(
        "import ovf -n node2:node3 --map-network Front=lan -i pool --keep-macs -s 8M {} shop",
        files.path("shop.ova")
    );
    let tried = cluster.ok(&format!("{import} --dry-run")).does_not_say("uploading");
    tried.says(&[
        "maxmem=1024,vcpus=2",
        "disk 1: 3M, blank",
        "not carried over",
        "vmware.vmci",
        "shop.nvram",
    ]);
    assert!(cluster.instances().is_empty());

    cluster.ok(&import).says(&["not carried over"]);
    let disks = cluster.instance("shop").disks;
    for (node, [root, blank, data]) in
        [(2, [0, 1, 2].map(|it| &disks[it].uuid)), (3, [0, 1, 2].map(|it| &disks[it].mirrors[0].uuid))]
    {
        assert_holds_content(&volume(&cluster, node, root), 8);
        assert!(fs::read(volume(&cluster, node, blank)).unwrap() == vec![0; 3 * MIB]);
        // The descriptor states less than this file has.
        assert!(fs::read(volume(&cluster, node, data)).unwrap() == fs::read(files.path("data")).unwrap());
    }
    cluster.ok("instance info shop").says(&[
        "pvscsi",
        "vmxnet3",
        "00:50:56:00:00:0a",
        "192.0.2.1",
        "Café & shop",
    ]);
    uploads_are_deleted(&cluster);
    cluster.ok("cluster verify").does_not_say("ORPHAN");
    cluster.gnt(&import).exits(1).says(&["already exists"]).does_not_say("uploading");
}

#[test]
fn a_disk_of_2_tib_stays_sparse() {
    let (cluster, files) = (Cluster::up(1), Files::new());
    let utf16 = Vec::from_iter(format!("\u{feff}{VIRTUALBOX}").encode_utf16().flat_map(u16::to_le_bytes));
    files.shell(
        "qemu-img create -f qcow2 'desk top.vmdk' 2T && qemu-io -c 'write -P 7 2047G 64k' 'desk top.vmdk'",
    );
    cluster.ok(&format!("import ovf -n node1 --no-start {} desk", files.write("desk.ovf", &utf16)));
    let (disk, mut data) = (fs::File::open(first_disk(&cluster, 1, "desk")).unwrap(), [0; 2]);
    disk.read_exact_at(&mut data, (2047 << 30) - 1).unwrap();
    let metadata = disk.metadata().unwrap();
    assert_eq!((data, metadata.len()), ([0, 7], 2 << 40));
    assert!(metadata.blocks() < 4096, "{metadata:?}");
}

#[test]
fn an_archive_may_have_a_directory_sparse_files_and_no_end_marker() {
    let (cluster, files) = (Cluster::up(1), Files::new());
    files.write("mail.ovf", GANETI.as_bytes());
    files.shell("mkdir vm && cp --sparse=always disk.raw vm/mail.raw && mv mail.ovf vm && touch vm/._mail.ovf vm/mail.cert");
    let archive = files.make("mail.ova", "tar -c -b 1 --sparse --format=pax ./vm | head -c -1024");
    cluster
        .ok(&format!("import ovf {archive} mail"))
        .says(&["Ganeti's kernel", "signature, which is not verified"]);
    assert_holds_content(&first_disk(&cluster, 1, "mail"), 4);
}

#[test]
fn an_admin_imports_for_a_project_and_its_member_cannot() {
    let (cluster, files) = (Cluster::up(1), appliance());
    cluster.ok("project add team");
    cluster.ok("user add alice --groups dev --no-password");
    cluster.ok("grant add --group dev --project team --role operator");
    let token = cluster.ok("token add alice ci").stdout;
    let as_alice = |line: &str| {
        let mut command = cluster.gnt_command(&Vec::from_iter(line.split(' ')));
        command.env("MUSTER_TOKEN", token.trim());
        run(command)
    };
    let import = format!(
        "import ovf --project team --no-start --net 0:mode=user,restrict=true {} shop",
        files.path("shop.ovf")
    );
    as_alice(&import).exits(1).says(&["importing an OVF package", "admin"]).does_not_say("uploading");
    cluster.ok(&import);
    as_alice("instance start shop").exits(0);
}

#[test]
fn an_ova_is_imported_in_the_browser_unless_it_is_damaged() {
    let (cluster, files) = (Cluster::up(3), appliance());
    cluster.ok("network add --network 192.0.2.0/24 lan");
    cluster.ok("network connect -N mode=bridged,link=br0 lan default");
    files.shell("head -c 20000 shop.ova >short.ova; echo >>data.vmdk.gz; tar -cf bad.ova --format=pax shop.ovf root.vmdk data.vmdk.gz shop.mf");
    let web = crate::web::serve(&cluster, "");
    let Some(browser) = crate::web::browser::Browser::logged_in(&web, "admin") else { return };
    for (file, result) in [
        ("data", "not an uncompressed tar"),
        ("short.ova", "is cut off"),
        ("bad.ova", "wrong SHA-1 digest"),
        ("shop.ova", "not carried over"),
    ] {
        assert!(cluster.instances().is_empty());
        browser.visit("images");
        browser.press("Import OVA");
        browser.type_into("//input[@type='file']", &files.path(file));
        browser.enter("name", "shop");
        browser.enter("networks", "Front=lan");
        browser.press("Import");
        browser.see(&[result]);
    }
    browser.click("//*[@role='status']/a");
    browser.see(&["success"]);
    assert!(
        fs::read(&crate::backups::disk_files(&cluster, "shop")[2]).unwrap()
            == fs::read(files.path("data")).unwrap()
    );
}
