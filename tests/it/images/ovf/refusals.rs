//! Packages that are refused, and jobs that fail. Neither leaves anything behind.

use super::{GANETI, appliance, uploads_are_deleted};
use crate::{harness::cluster::Cluster, images::files::Files};

#[test]
fn nothing_in_a_package_reaches_outside() {
    let (cluster, files) = (Cluster::up(1), Files::new());
    let (outside, secret) = (files.path("disk.raw"), files.write("secret", b"hunter2"));
    files.shell(&format!(
        "set -e; mkdir vm; cd vm; ln -s ../disk.raw link; mkfifo fifo; qemu-img create -f qcow2 -b {outside} -F raw overlay
         printf '# Disk DescriptorFile\\nversion=1\\ncreateType=\"monolithicFlat\"\\nRW 8192 FLAT \"{outside}\" 0\\n' >flat"
    ));
    let refused = |path: String, why| {
        drop(cluster.gnt(&format!("import ovf {path} mail")).exits(1).says(&[why]).does_not_say("hunter2"))
    };
    for (name, why) in [
        ("../disk.raw", "not a path"),
        ("%2e%2e%2fdisk.raw", "not a path"),
        (&outside, "not a path"),
        (&format!("file://{outside}"), "not a path"),
        ("fifo", "not a regular file"),
        ("overlay", "backing file"),
        ("flat", "VMDK"),
        ("link", "symbolic link"),
    ] {
        refused(files.write("vm/mail.ovf", GANETI.replace("mail.raw", name).as_bytes()), why);
    }
    refused(files.make("link.ova", "tar -c -C vm mail.ovf link"), "contains the link");
    // Neither the member of that path nor the file beside the archive stands in.
    files.write("vm/mail.ovf", GANETI.replace("mail.raw", "disk.raw").as_bytes());
    refused(files.make("up.ova", "tar -cP -C vm mail.ovf ../disk.raw"), "lacks \"disk.raw\"");
    let entity = format!(
        "<!DOCTYPE Envelope [<!ENTITY e SYSTEM 'file://{secret}'>]>{}",
        GANETI.replace("prod", "&e;")
    );
    refused(files.write("vm/mail.ovf", entity.as_bytes()), "DOCTYPE");
    assert!(cluster.instances().is_empty());
    uploads_are_deleted(&cluster);
}

#[test]
fn a_damaged_package_leaves_nothing_behind() {
    let (cluster, files) = (Cluster::up(1), appliance());
    let pack = "tar -c shop.ovf root.vmdk data.vmdk.gz";
    for (line, why) in [
        ("head -c 9000 shop.ova", "truncated"),
        ("gzip <shop.ova", "compressed with gzip"),
        ("true", "not valid XML"),
        ("cat disk.raw", "use gnt-os add"),
        ("tar -c root.vmdk", "no .ovf file"),
        ("tar -c shop.ovf root.vmdk", "lacks \"data.vmdk.gz\""),
        (&format!("{pack} --hard-dereference root.vmdk"), "more than once"),
        // In these two, the first disk has been uploaded already.
        (&format!("truncate -s -9 data.vmdk.gz; {pack} shop.mf"), "\"data.vmdk.gz\": wrong SHA-1 digest"),
        (pack, "gzip data is truncated"),
        (&format!("sed -i 's/ovf:compression=.gzip./ovf:size=\"99999\"/' shop.ovf; {pack}"), "states 99999"),
        (&format!("{pack} shop.mf"), "\"shop.ovf\": wrong SHA-512 digest"),
    ] {
        cluster.gnt(&format!("import ovf {} shop", files.make("bad.ova", line))).exits(1).says(&[why]);
        uploads_are_deleted(&cluster);
    }
    assert!(cluster.instances().is_empty());
}

#[test]
fn a_failed_job_deletes_its_uploads_and_disks() {
    let (cluster, files) = (Cluster::up(2), appliance());
    let before = cluster.snapshot();
    // Before the uploads are used, and after.
    for call in ["disk_create", "guest_start"] {
        cluster.faults(2, &format!("[{call}]\nfail = \"broken\"\n"));
        let failed = cluster.gnt(&format!("import ovf -t file -n node2 {} shop", files.path("shop.ova")));
        failed.exits(1).says(&["uploading \"data.vmdk.gz\""]);
        uploads_are_deleted(&cluster);
        assert_eq!(cluster.snapshot(), before);
    }
}
