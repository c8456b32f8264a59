//! `gnt-backup restore`.

use crate::{
    backups::{disk_files, disks, list, write},
    harness::{cluster::Cluster, guests},
};

#[test]
fn a_restore_keeps_the_identity_and_the_old_disks_until_it_has_succeeded() {
    let cluster = Cluster::up(3);
    cluster.ok(
        "instance add -t mirror -n node1:node2 --disk 0:size=2M --disk 1:size=1M --ip 192.0.2.7 -o none web1",
    );
    let saved = write(&cluster, 1, 1);
    cluster.ok("backup export -n node3 --incremental web1");
    cluster.gnt("backup restore -f web1").exits(1).says(&["shut it down"]);
    for line in [
        "shutdown web1",
        "grow-disk web1 0 1M",
        "modify --disk add:size=1M web1",
        "modify --disk 1:remove -H nic_type=e1000 web1",
    ] {
        cluster.ok(&format!("instance {line}"));
    }
    let identity = || list(&cluster, "instance list", "uuid,mac,ip,pnode,snodes,disk_template");
    let (before, later, old_files) = (identity(), write(&cluster, 2, 2), disk_files(&cluster, "web1"));
    cluster.ok("instance modify -B protected=true web1");
    cluster.gnt("backup restore -f web1").exits(1).says(&["protected"]);
    cluster.ok("instance modify -B protected=false web1");
    cluster.gnt("backup restore -f --generation 2 web1").exits(1).says(&["no generation 2"]);
    cluster.faults(2, "[write_image]\nfail = \"the disk is broken\"\n");
    cluster.gnt("backup restore -f web1").exits(1);
    assert!(disks(&cluster, "web1") == later);
    cluster.faults(2, "");

    cluster.ok("backup restore -f --purge web1").says(&["is not in the backup", "nic_type=paravirtual"]);
    assert!(disks(&cluster, "web1") == [&saved[..], &later[1..]].concat());
    assert_eq!((identity(), old_files[0].exists()), (before, false));
    for ((_, replica), saved) in guests::pairs(&cluster, "web1").iter().zip(&saved) {
        assert!(std::fs::read(replica).unwrap() == *saved);
    }
    cluster.ok("backup export -n node3 --incremental web1");
    assert!(crate::backups::restored(&cluster, 3, 2) == disks(&cluster, "web1"));
    cluster.ok("cluster verify").does_not_say("ORPHAN");
}

#[test]
fn a_restore_overwrites_another_disk_only_on_request() {
    let cluster = Cluster::up(1);
    cluster.ok(
        "instance add -t file -n node1 --disk 0:size=2M --disk 1:size=1M --no-nics -o none --no-start web1",
    );
    let saved = write(&cluster, 1, 1);
    cluster.ok("backup export -n node1 --incremental web1");
    // The disks of an import have new UUIDs, and are still the same.
    cluster.ok("instance remove -f web1");
    cluster.ok("backup import -t file -n node1 --src-node node1 --no-start web1");
    cluster.ok("backup restore --dry-run web1").says(&[
        "the backup is generation 1 of web1 on node1",
        "disk 0 is overwritten with disk 0",
        "disk 1 is overwritten with disk 1",
    ]);
    cluster.ok("instance modify --disk 1:remove web1");
    cluster.ok("backup restore --dry-run web1").says(&["disk 1 of the backup is added again"]);
    cluster.ok("instance modify --disk add:size=1M web1");
    let later = write(&cluster, 1, 2);
    cluster.gnt("backup restore -f web1").exits(1).says(&["is another disk", "--overwrite-disk 1"]);
    assert!(disks(&cluster, "web1") == later);
    cluster.ok("backup restore -f --overwrite-disk 1 web1").says(&["its own data is lost"]);
    assert!(disks(&cluster, "web1") == saved);
    cluster.ok("backup restore -f web1");

    // The boot disk of an instance with a NIC is in the slot of this one's second disk.
    cluster.ok("instance add -t file -n node1 -s 1M -o none --no-start other");
    cluster.ok("backup export -n node1 other");
    let id = cluster.exports().into_iter().find(|it| it.instance == "other").unwrap().uuid;
    cluster.gnt(&format!("backup restore -f --id {id} web1")).exits(1).says(&["another position"]);
}

#[test]
fn a_restore_takes_an_older_backup_than_one_elsewhere_only_if_it_is_named() {
    if !super::vault::has_fuse() {
        return;
    }
    let cluster = Cluster::up(2);
    let monday = crate::backups::create(&cluster, 1);
    let _vault = super::vault::Vault::new().add(&cluster, "");
    cluster.ok("backup export -n node2 web1");
    let oldest = cluster.exports().remove(0).uuid;
    let tuesday = write(&cluster, 1, 2);
    cluster.ok("backup export -n node1 --remote vault web1");
    write(&cluster, 1, 3);
    cluster.ok("backup export -n node1 --incremental web1");
    let present = write(&cluster, 1, 4);
    let refused = |flags: &str, advice: &str| {
        cluster.gnt(&format!("backup restore -f {flags} web1")).exits(1).says(&["is newer", advice]);
        assert!(disks(&cluster, "web1") == present);
    };
    refused("--remote vault", "generation 2 of web1 on node1");
    cluster.ok("backup remove -f --all -n node1 web1");
    refused("", "--remote vault restores it");
    refused("", &format!("specify --id={oldest}"));

    cluster.ok(&format!("backup restore -f --id {oldest} web1")).says(&["is newer"]);
    assert!(disks(&cluster, "web1") == monday);
    cluster.ok("backup restore -f --remote vault web1");
    assert!(disks(&cluster, "web1") == tuesday);
}

#[test]
fn a_restore_takes_the_newest_backup_of_either_kind_and_the_firmware_that_it_had() {
    let cluster = Cluster::up(1);
    let monday = crate::backups::create(&cluster, 1);
    cluster.ok("backup export -n node1 --incremental web1");
    let friday = write(&cluster, 1, 5);
    cluster.ok("backup export -n node1 web1");
    cluster.ok("instance modify -H secure_boot=true web1");
    cluster.ok("backup restore -f --generation 1 web1").says(&[
        "plain export of web1 on node1",
        "is newer",
        "secure_boot=False",
    ]);
    assert!(disks(&cluster, "web1")[0] == monday[0]);
    assert_eq!(list(&cluster, "instance list", "hv/firmware,hv/secure_boot"), "bios:N");
    cluster.ok("backup restore -f web1");
    assert!(disks(&cluster, "web1")[0] == friday[0]);
    cluster.ok("cluster modify -H secure_boot=true");
    cluster
        .ok("backup import -t file -n node1 --src-node node1 --src-dir web1 --generation 1 --no-start copy");
    assert_eq!(list(&cluster, "instance list copy", "hv/secure_boot"), "N");
}

#[test]
fn an_instance_whose_node_is_dead_is_restored_on_another() {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t file -n node2 -s 2M -o none web1");
    let saved = write(&cluster, 1, 1);
    cluster.ok("backup export -n node1 --incremental web1");
    cluster.ok("instance shutdown web1");
    cluster.ok("instance modify --disk add:size=1M web1");
    cluster.gnt("backup restore -f -n node3 web1").exits(1).says(&["disk 1", "left behind on node2"]);
    cluster.ok("instance start web1");
    cluster.devcluster(&["kill", "node2"]).exits(0);
    cluster.ok("node modify --offline yes node2");
    cluster.ok("instance shutdown --fenced web1");
    cluster.gnt("backup restore -f web1").exits(1).says(&["-n restores it on other nodes"]);
    cluster.ok("backup restore -f -n node3 web1").says(&["disk 1 is lost and not in the backup"]);
    assert!(disks(&cluster, "web1") == [saved[0].clone(), vec![0; 1 << 20]]);
    cluster.ok("instance start web1");
    assert_eq!(list(&cluster, "instance list", "pnode,status"), "node3:running");
}

#[test]
fn an_import_by_name_gives_no_project_the_disks_of_another() {
    let cluster = Cluster::up(1);
    let add = |project: &str| {
        cluster.ok(&format!("project add {project}"));
        cluster.ok(&format!("instance add -t file -n node1 -s 1M -o none --no-start --project {project} db"));
    };
    add("shop");
    cluster.ok("backup export -n node1 --incremental db");
    cluster.ok("instance remove -f db");
    add("lab");
    let (import, id) =
        ("backup import -t file -n node1 --src-node node1 --no-start", cluster.exports().remove(0).uuid);
    cluster
        .gnt(&format!("{import} --project lab --src-dir db copy"))
        .exits(1)
        .says(&[&format!("--src-dir={id}")]);
    cluster.ok(&format!("{import} --project shop --src-dir db own"));
    cluster.ok(&format!("{import} --project lab --src-dir {id} copy"));
}
