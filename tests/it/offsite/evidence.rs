//! Failed checks, drills and checksums, which stay until something disproves them.

use std::{fs, os::unix::fs::FileExt};

use super::vault::{KEEP_ONE, Vault, has_fuse, restart_master, restored, scramble, stored, use_restic_0_18};
use crate::{
    backups::{add_schedule, create, disk_files, disks, list, write},
    harness::cluster::{Cluster, wait_for},
};

fn tasks(cluster: &Cluster) -> String {
    list(cluster, "backup status", "task,status")
}

#[test]
fn a_failed_drill_outlasts_the_master_and_the_drill_of_an_older_generation() {
    let cluster = Cluster::up(1);
    create(&cluster, 1);
    (0..2).for_each(|_| drop(cluster.ok("backup export -n node1 --incremental web1")));
    cluster.script(1, "backup-drill.d", "10-database", "test $GANETI_DRILL_GENERATION != 2");
    cluster.gnt("backup drill web1").exits(1);
    cluster.ok("backup drill --generation 1 web1");
    restart_master(&cluster);
    assert_eq!(tasks(&cluster), "drill:failed");
    cluster.gnt("cluster verify").exits(1).says(&["EINSTANCEDRILL", "10-database"]);
    cluster.ok("backup export -n node1 --incremental web1");
    cluster.ok("backup drill web1");
    assert_eq!(tasks(&cluster), "drill:ok");
    cluster.ok("cluster verify");
}

#[test]
fn a_wrong_checksum_is_a_problem_and_the_next_backup_does_not_build_on_it() {
    let cluster = Cluster::up(2);
    let content = create(&cluster, 7);
    add_schedule(&cluster);
    cluster.ok("backup schedule modify --keep-last 5 nightly");
    cluster.ok("cluster watcher pause 1h");
    cluster.ok("backup export -n node2 --schedule nightly web1");
    let export = cluster.exports().remove(0);
    let path = format!("{}/{}.sda.qcow2", export.path, export.generation.unwrap().name);
    let offset =
        fs::read(&path).unwrap().chunks(1 << 16).position(|it| it.iter().all(|byte| *byte == 7)).unwrap()
            << 16;
    let set = |byte| {
        fs::File::options()
            .write(true)
            .open(&path)
            .unwrap()
            .write_all_at(&[byte], offset.try_into().unwrap())
            .unwrap()
    };
    set(8);
    cluster.gnt("backup restore -f web1").exits(1).says(&["does not match its checksum"]);
    restart_master(&cluster);
    assert_eq!(list(&cluster, "backup schedule status", "status"), "failed");
    cluster.gnt("cluster verify").exits(1).says(&["ENODEEXPORT", "failed a checksum: generation 1 of web1"]);

    cluster.ok("cluster watcher continue");
    wait_for("the schedule replaces it", || list(&cluster, "backup schedule status", "status") == "ok");
    assert_eq!(list(&cluster, "backup list", "generation,state"), "1:damaged 2:sound");
    write(&cluster, 1, 9);
    cluster.ok("backup restore -f web1").says(&["the backup is generation 2 of web1 on node2"]);
    assert!(disks(&cluster, "web1") == content);
    cluster.gnt("cluster verify").exits(1);
    set(7);
    cluster.ok("backup verify web1");
    cluster.ok("cluster verify");
}

#[test]
fn the_backup_of_a_recreated_disk_replaces_nothing_until_the_disk_has_data() {
    let cluster = Cluster::up(2);
    let content = create(&cluster, 7);
    add_schedule(&cluster);
    let back_up = || {
        ["--schedule nightly", ""].map(|flags| cluster.ok(&format!("backup export -n node2 {flags} web1")))
    };
    back_up();
    fs::remove_file(&disk_files(&cluster, "web1")[0]).unwrap();
    cluster.gnt("cluster reconcile").exits(1).says(&["gnt-backup restore web1"]);
    cluster.ok("instance recreate-disks web1");
    (0..3).for_each(|_| drop(back_up()));
    let states = || {
        let mut states = Vec::from_iter(cluster.exports().into_iter().map(|it| it.state));
        states.sort();
        states.join(" ")
    };
    assert_eq!(states(), "blank blank sound sound");
    cluster.gnt("cluster verify").exits(1).says(&["EINSTANCEBACKUP", "recreated and still empty"]);
    cluster.ok("backup restore -f web1").says(&["is newer, but has only disks that were recreated"]);
    assert!(disks(&cluster, "web1") == content);
    (0..2).for_each(|_| drop(back_up()));
    assert_eq!(states(), "sound sound");
    cluster.ok("cluster verify");
}

fn a_lost_pack_stays_reported_and_no_upload_builds_on_it(cluster: &Cluster) {
    cluster.ok("instance add -t file -n node1 -s 8M -o none --no-start web1");
    scramble(cluster, 0, 8);
    let vault = Vault::new().add(cluster, KEEP_ONE);
    cluster.ok("cluster watcher pause 1h");
    cluster.ok("backup export -n node1 --remote vault web1");
    vault.sh(cluster, "rm -f $(ls -S repo/data/*/* | sed -n 1p)").exits(0);
    cluster.gnt("backup remote check vault").exits(1);
    restart_master(cluster);
    assert!(
        tasks(cluster).contains("check:failed") && tasks(cluster).contains("upload:failed"),
        "{}",
        tasks(cluster)
    );
    cluster.gnt("cluster verify").exits(1).says(&["ECLUSTERREMOTE", "repository is damaged"]);
    cluster.gnt("backup export -n node1 --remote vault web1").exits(1).says(&["damaged"]);
    cluster.gnt("backup remote prune vault").exits(1).says(&["may be the last one that is whole"]);
    assert_eq!(stored(cluster, "generation"), "1");

    // The manual's repair.
    let manual = include_str!("../../../docs/backup/offsite-backups.md")
        .split_once("### Repairing a remote")
        .unwrap()
        .1;
    vault.sh(cluster, manual.split("```\n").nth(1).unwrap()).exits(0);
    assert!(restored(cluster, 1) == disks(cluster, "web1"));
    cluster.ok("backup remote prune vault");
    cluster.ok("cluster verify");
}

fn lost_uploads_are_reported(cluster: &Cluster) {
    create(cluster, 1);
    let vault = Vault::new().add(cluster, "");
    cluster.ok("cluster watcher pause 1h");
    cluster.ok("backup export -n node1 --remote vault web1");
    let elsewhere = "restic -r empty init; gnt-backup remote modify --location $PWD/empty vault";
    vault
        .sh(cluster, elsewhere)
        .exits(1)
        .says(&["lacks uploaded backups: generation 1 of web1", "another remote"]);
    vault.sh(cluster, "mv repo moved; gnt-backup remote modify --location $PWD/moved vault").exits(0);
    cluster.ok("cluster verify");

    vault.sh(cluster, "rm -f moved/snapshots/*").exits(0);
    cluster.gnt("backup drill --remote vault web1").exits(1).says(&["generation 1 of web1", "is missing"]);
    wait_for("the loss is on record", || tasks(cluster).contains("upload:failed"));
    cluster
        .gnt("backup remote check --read-data vault")
        .exits(1)
        .says(&["generation 1 of web1, the configuration"]);
    cluster.gnt("cluster verify").exits(1).says(&["ECLUSTERREMOTE"]);
    assert!(tasks(cluster).contains("save-config:failed"), "{}", tasks(cluster));
    cluster.ok("backup remote check --accept-loss vault");
    assert!(!tasks(cluster).contains("upload"), "{}", tasks(cluster));
    cluster.ok("backup upload --remote vault web1");
    cluster.ok("backup remote check vault");
    assert!(tasks(cluster).contains("upload:ok"), "{}", tasks(cluster));
}

mod labs {
    use super::*;

    #[test]
    fn a_lost_pack_stays_reported_until_it_is_repaired() {
        if has_fuse() {
            a_lost_pack_stays_reported_and_no_upload_builds_on_it(&Cluster::up(1));
        }
    }

    #[test]
    fn an_empty_remote_is_not_ok() {
        if has_fuse() {
            lost_uploads_are_reported(&Cluster::up(1));
        }
    }

    #[test]
    fn a_generation_that_is_pruned_during_its_upload_is_not_called_damaged() {
        if !has_fuse() {
            return;
        }
        let cluster = Cluster::up(1);
        cluster.ok("instance add -t file -n node1 -s 8M -o none --no-start web1");
        scramble(&cluster, 0, 8);
        let vault = Vault::new().add(&cluster, "");
        cluster.ok("backup export -n node1 --incremental web1");
        // The node has opened the generation's files by the time it runs the backup.
        let held = vault.safe.path().join("held");
        let wrapper = format!(
            "case $2 in --json) touch {0}; while [ -e {0} ]; do sleep 0.1; done; esac; exec restic \"$@\"",
            held.display()
        );
        cluster.script(1, "..", "restic", &wrapper);
        super::super::vault::use_restic(&cluster, &cluster.node_dir(1).join("restic"));
        let upload = cluster.begin("backup upload --remote vault web1");
        wait_for("restic starts", || held.exists());
        scramble(&cluster, 0, 8);
        cluster.ok("backup export -n node1 --incremental --keep 1 web1");
        fs::remove_file(held).unwrap();
        upload.finish().exits(1).says(&["has been pruned or removed"]).does_not_say("checksum");
        cluster.ok("cluster verify");
    }
}

mod long {
    use super::*;

    #[test]
    fn restic_0_18_builds_on_no_lost_pack() {
        if has_fuse() {
            let cluster = Cluster::up(1);
            use_restic_0_18(&cluster);
            a_lost_pack_stays_reported_and_no_upload_builds_on_it(&cluster);
        }
    }
}
