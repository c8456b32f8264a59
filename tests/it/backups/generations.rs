//! The commands for generations, with the fake hypervisor.

use std::fs;

use super::{disks, list, restored, write};
use crate::{harness::cluster::Cluster, storage_lab::sh};

#[test]
fn plain_exports_and_generations_leave_each_other_alone() {
    let cluster = Cluster::up(2);
    cluster.ok("instance add -t file -n node1 -s 2M --swap-size 1M -o none web1");
    let export = |flags: &str| cluster.gnt(&format!("backup export -n node2 {flags} web1"));
    export("").exits(0);
    cluster.ok("backup list").does_not_say("Generation");
    write(&cluster, 1, 1);
    export("--incremental").exits(0).says(&["making a full backup", "no earlier generation"]);
    let second = write(&cluster, 1, 0);
    export("--incremental").exits(0).does_not_say("warning");
    export("").exits(0);
    let third = write(&cluster, 2, 3);
    export("--keep 2").exits(0).does_not_say("warning");
    assert_eq!(
        list(&cluster, "backup list", "generation,type,consistency"),
        "-:plain:stopped 2:incremental:crash 3:full:stopped"
    );
    assert!(cluster.ok("backup list").stdout.contains("Generation") && restored(&cluster, 2, 2) == second);
    cluster.ok("backup import -t mirror -n node1:node2 --src-node node2 --src-dir web1 newest");
    assert!(disks(&cluster, "newest") == third);
    cluster.ok("cluster verify");

    export("--keep 0").exits(1).says(&["from 1 to 200, not 0"]);
    cluster
        .gnt("backup verify --generation 1 web1")
        .exits(1)
        .says(&["no generation 1", "a plain export, 2, 3"]);
    cluster.ok("backup remove web1");
    cluster.gnt("backup remove web1").exits(1).says(&["--generation N or --all"]);
    cluster.ok("backup remove --all web1");
    crate::trash::empty(&cluster);
    assert_eq!(fs::read_dir(cluster.node_dir(2).join("export")).unwrap().count(), 0);
}

#[test]
fn damage_that_a_new_backup_finds_is_recorded() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t file -s 2M -o none web1");
    let export = || cluster.ok("backup export -n node1 --incremental --keep 9 web1");
    let states = || super::list(&cluster, "backup list", "generation,state");
    write(&cluster, 1, 1);
    export();
    export();
    let path = cluster.exports().remove(0).path;
    sh(&format!("truncate -s 100 {path}/*Z-2-*.qcow2"));
    export().says(&["the chain is broken"]);
    assert_eq!(states(), "1:sound 2:damaged 3:sound");
    cluster.gnt("cluster verify").exits(1).says(&["ENODEEXPORT", "generation 2 of web1"]);
}

#[test]
fn a_broken_chain_is_reported_and_followed_by_a_full_backup() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t file -s 2M -o none web1");
    let export = || cluster.ok("backup export -n node1 --incremental --keep 2 web1");
    write(&cluster, 1, 1);
    export();
    export();
    let path = cluster.exports().remove(0).path;
    sh(&format!("printf x | dd of=$(ls {path}/*Z-1-*.qcow2) bs=64k seek=5 conv=notrunc"));
    cluster.gnt("backup verify web1").exits(1).says(&["damaged generations: 1, 2", "offset 65536"]);
    cluster
        .gnt("backup import -t file --src-node node1 --src-dir web1 copy")
        .exits(1)
        .says(&["does not match its checksum"]);
    export().says(&["making a full backup: the chain is broken"]);
    export().does_not_say("warning");
    cluster.ok("backup verify web1").says(&["all checksums match"]);

    cluster.ok("instance grow-disk web1 0 1M");
    export().does_not_say("warning");
    fs::remove_dir_all(&path).unwrap();
    cluster.gnt("cluster verify").exits(1).says(&["missing exports"]);
    export().says(&["making a full backup", "missing"]);
    assert!(restored(&cluster, 1, 6) == disks(&cluster, "web1"));
}
