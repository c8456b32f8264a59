//! The management of pools, and the rules for their disks, with the fake hypervisor.

use super::{activate, directory_pool, field, files};
use crate::{
    harness::{cluster::Cluster, small_disk::SmallDisk},
    storage_lab::{VolumeDir, sh},
};

#[test]
fn pools_are_added_used_and_removed() {
    let cluster = Cluster::up(2);
    let list =
        || cluster.ok("storage list --no-headers --separator=: -o name,default_for,inst_cnt,status").stdout;
    assert_eq!(list(), "file:file,mirror:0:ok\nsharedfile:sharedfile:0:ok\n");
    cluster.gnt("storage add fast file dir=/nonexistent").exits(1).says(&["no node can use", "/nonexistent"]);
    cluster.gnt("instance add -t plain -s 8M -o none web1").exits(1).says(&["gnt-storage add POOL lvm"]);
    let dir = directory_pool(&cluster, "fast", "file");
    cluster.gnt(&format!("storage add fast file dir={dir}")).exits(1).says(&["already exists"]);

    cluster.ok("instance add -t drbd -n node1:node2 -s 8M -o none web1");
    cluster.ok("storage modify --default-for drbd fast");
    cluster.ok("instance add -t drbd -s 8M -o none web2");
    cluster.ok("instance modify --disk add:size=8,pool=fast --disk add:size=8,pool=sharedfile --disk add:size=8 web1");
    assert_eq!(field(&cluster, "disk_template,disk.pools"), "mixed:file,fast,sharedfile,file");
    cluster.ok("instance failover -f web1");
    for verb in ["kill", "start"] {
        cluster.devcluster(&[verb, "master"]).exits(0);
    }
    assert_eq!(list(), "file:file:1:ok\nsharedfile:sharedfile:1:ok\nfast:mirror:2:ok\n");
    cluster
        .ok("node volumes --separator=: -o node,pool,instance,disk node2")
        .says(&["node2:fast:web1:1", "node2:sharedfile:web1:2"]);
    cluster
        .ok("node list-storage -t file --separator=: -o node,name,allocatable")
        .says(&["node2:fast:"])
        .does_not_say("shared");
    cluster.ok("storage info fast").says(&[&format!("dir={dir}"), "node node2: "]);
    cluster.ok("cluster verify").does_not_say("ORPHAN");

    cluster.gnt("storage modify fast dir=/tmp").exits(1).says(&["cannot change while"]);
    cluster.gnt("storage remove fast").exits(1).says(&["web1 and 1 more"]);
    cluster.gnt("storage remove file").exits(1).says(&["built in"]);
    for name in ["web1", "web2"] {
        cluster.ok(&format!("instance remove --purge -f {name}"));
    }
    cluster.ok("storage remove fast");
    assert_eq!(files(&dir), 0);
}

#[test]
fn an_instance_stays_within_the_groups_of_its_pools() {
    let cluster = Cluster::up(2);
    cluster.ok("group add north");
    cluster.ok("group assign-nodes north node2");
    let _dir = directory_pool(&cluster, "nfs", "sharedfile --groups north");
    cluster.ok("instance add --pool nfs -s 8M -o none web1");
    assert_eq!(field(&cluster, "pnode,disk_template"), "node2:sharedfile");
    for line in [
        "instance add --pool nfs -n node1 -s 8M -o none web2",
        "instance failover -f -n node1 web1",
        "group assign-nodes default node2",
        "storage modify --groups default nfs",
    ] {
        cluster.gnt(line).exits(1).says(&["does not reach"]);
    }
    cluster.ok("storage modify --all-groups nfs");
    cluster.ok("instance failover -f -n node1 web1");
}

#[test]
fn placement_and_verify_use_each_pools_own_space() {
    let (cluster, dir) = (Cluster::up(2), VolumeDir::new());
    let Some(disk) = SmallDisk::mount(dir.to_string().as_ref(), 32) else { return };
    cluster.ok("cluster modify --ipolicy-disk-ratio 1");
    cluster.ok(&format!("storage add small file dir={dir}"));
    cluster.ok(&format!("storage add common sharedfile dir={dir}"));
    let add = |pool, name| cluster.gnt(&format!("instance add --pool {pool} -s 20M -o none {name}"));
    for (pool, name) in [("small", "a"), ("small", "b"), ("common", "c"), ("file", "d")] {
        add(pool, name).exits(0);
    }
    assert_eq!(cluster.ok("node volumes --no-headers").stdout.lines().count(), 4, "each is listed once");
    add("small", "e").exits(1).says(&["space in pool small"]);
    add("common", "e").exits(1).says(&["space in pool common"]);
    disk.fill();
    cluster.gnt("cluster verify").says(&["pool small", "no free space"]);
    cluster
        .gnt("instance add --pool small -n node1 --ignore-capacity -s 1M -o none e")
        .exits(1)
        .says(&["no free space"]);
    cluster.ok("instance failover -f c");
    disk.make_room();
    cluster.ok("instance add --pool small -s 1M -o none e");
}

#[test]
fn verify_reports_missing_and_orphaned_volumes_and_a_lost_pool_as_neither() {
    let cluster = Cluster::up(2);
    let dir = directory_pool(&cluster, "nfs", "sharedfile");
    cluster.ok("instance add --pool nfs -n node2 -s 8M -o none --no-start web1");
    let orphan = "00000000-0000-4000-8000-000000000001.raw";
    sh(&format!("mv {dir} {dir}.away"));
    cluster.gnt("cluster verify-disks").exits(1).says(&["cannot use pool nfs"]).does_not_say("missing");
    cluster.gnt("cluster status").exits(1).says(&["error: Node storage: node2", "cannot use pool nfs"]);
    cluster.gnt("instance recreate-disks web1").exits(1).says(&["No such file"]);
    sh(&format!("mv {dir}.away {dir}; cd {dir}; mv *.raw {orphan}; touch notes"));
    cluster
        .gnt("cluster verify")
        .exits(1)
        .says(&["(disk 0 of web1) is missing", orphan])
        .does_not_say("notes");
    cluster.ok("instance recreate-disks web1");
    cluster.ok("cluster verify-disks");
    assert_eq!(files(&dir), 3);
}

#[test]
fn a_lost_volume_is_a_problem_in_an_added_pool_without_verify() {
    let cluster = Cluster::up(1);
    let dir = directory_pool(&cluster, "nfs", "sharedfile");
    cluster.ok("instance add --pool nfs -n node1 -s 8M -o none --no-start web1");
    sh(&format!("rm {dir}/*.raw"));
    let is_reported = || cluster.gnt("cluster status").stdout.contains("(disk 0 of web1) is missing");
    assert!(crate::harness::cluster::wait_until(std::time::Duration::from_secs(150), || {
        std::thread::sleep(std::time::Duration::from_millis(500));
        is_reported()
    }));
}

#[test]
fn a_clone_waits_for_the_active_disks_of_its_source() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t file -n node1 -s 1M -o none --no-start web1");
    cluster.ok("instance activate-disks web1");
    cluster.gnt("instance clone web1 copy").exits(1).says(&["deactivate-disks web1"]);
}

#[test]
fn an_adopted_volume_is_never_installed_on_and_survives_an_undo() {
    let cluster = Cluster::up(2);
    let dir = directory_pool(&cluster, "old", "file");
    sh(&format!("cd {dir}; echo precious | tee root data odd; truncate -s 8M root data; ln -s root link"));
    cluster.os(1, "wipe", "for disk in $DISK_0_PATH ${DISK_1_PATH-}; do echo wiped-out 1<>$disk; done");
    let add = |flags| cluster.gnt(&format!("instance add --pool old -o wipe {flags}"));
    add("--disk 0:adopt=root web1").exits(1).says(&["-n NODE"]);
    add("-n node1 --disk 0:adopt=gone web1").exits(1).says(&["no such volume"]);
    add("-n node1 --disk 0:adopt=link web1").exits(1).says(&["not a regular file"]);
    add("-n node1 --disk 0:adopt=odd web1").exits(1).says(&["9 bytes"]);
    add("-n node1 --disk 0:adopt=../x web1").exits(2).says(&["invalid volume name"]);
    add("-n node1 --disk 0:adopt=root,size=9M web1").exits(1).says(&["its disk needs"]);
    cluster.faults(1, "[guest_start]\nfail = 'no memory'");
    add("-n node1 --disk 0:adopt=root --disk 1:size=8 web1").exits(1).says(&["no memory"]);
    assert_eq!(files(&dir), 4);
    cluster.faults(1, "");
    add("-t drbd -n node1:node2 --no-start --disk 0:adopt=root web1").exits(0);
    add("-n node1 --disk 0:adopt=root web2").exits(1).says(&["already belongs to instance web1"]);
    add("-n node1 --disk 0:size=8 --disk 1:adopt=data web2").exits(0);
    cluster.gnt("instance reinstall -f web1").exits(1).says(&["adopted"]);
    cluster.ok("instance failover -f web1");
    assert_eq!(
        sh(&format!("head -qn1 {dir}/root {dir}/data {}", activate(&cluster))),
        "precious\nprecious\nprecious"
    );
}

#[test]
fn only_a_raw_file_is_adopted() {
    let cluster = Cluster::up(1);
    let storage = cluster.node_dir(1).join("storage");
    let add = |file: &str| {
        cluster.gnt(&format!("instance add -t file -n node1 -o none --no-start --disk 0:adopt={file} web1"))
    };
    const MIB: usize = 1 << 20;
    let write = |file: &str, bytes: usize, offset: usize, signature: &[u8]| {
        let mut content = vec![0; bytes];
        content[offset..offset + signature.len()].copy_from_slice(signature);
        std::fs::write(storage.join(file), content).unwrap();
    };
    const QCOW2: &[u8] = b"QFI\xfb\0\0\0\x03";
    for (bytes, offset, signature, format) in [
        (196_624, 0, QCOW2, "a qcow2 image"),
        (MIB, 0, QCOW2, "a qcow2 image"),
        (MIB, 0, b"KDMV", "a VMDK disk"),
        (MIB + 512, MIB, b"conectix", "a VHD disk"),
    ] {
        write("other", bytes, offset, signature);
        add("other").exits(1).says(&[format, "convert -O raw"]).does_not_say("extend");
    }
    write("raw", MIB, 0, b"data");
    add("raw").exits(0);
    // What a guest writes to its disk is only data.
    write("raw", MIB, 0, QCOW2);
    cluster.ok("cluster verify-disks");
    cluster.ok("instance start web1");
}

#[test]
fn conversions_keep_the_data_and_wait_for_active_disks() {
    let cluster = Cluster::up(2);
    let dir = directory_pool(&cluster, "fast", "file");
    cluster.ok("instance add -t file -n node1 -s 8M -H firmware=uefi -o none --no-start web1");
    sh(&format!("echo precious 1<>{}", activate(&cluster)));
    cluster.gnt("instance modify --pool fast web1").exits(1).says(&["deactivate-disks web1"]);
    cluster.ok("instance start web1");
    cluster.gnt("instance deactivate-disks web1").exits(1).says(&["is up"]);
    for (line, expected, in_fast) in [
        ("modify --disk 0:pool=fast", "file:fast", 2),
        ("modify -t drbd", "mirror:fast", 4),
        ("modify -t sharedfile", "sharedfile:sharedfile", 0),
        ("modify -t drbd", "mirror:file", 0),
        ("modify -t plain", "file:file", 0),
        ("move -f --pool fast", "file:fast", 2),
    ] {
        cluster.ok(&format!("instance {line} web1"));
        assert_eq!(
            (field(&cluster, "disk_template,disk.pools").as_str(), files(&dir)),
            (expected, in_fast),
            "{line}"
        );
        assert_eq!(sh(&format!("head -n1 {}", activate(&cluster))), "precious");
    }
    cluster.gnt("instance modify --pool fast web1").exits(1).says(&["already in that pool"]);
    cluster.gnt("node evacuate -f node2").exits(1).says(&["not mirrored", "--copy-disks"]);
    cluster.ok("node evacuate -f --copy-disks node2");
    assert_eq!(field(&cluster, "pnode,status"), "node1:running");
    cluster.ok("cluster verify");
}
