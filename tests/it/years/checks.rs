//! The checks that a new cluster runs without a cron job.

use std::{fs, os::unix::fs::FileExt, path::Path};

use super::Aged;
use crate::{
    backups::{create, list},
    harness::cluster::wait_for,
    offsite::vault::{Vault, has_fuse},
};

/// Changes some bytes in the middle of the largest file below a directory.
fn damage(directory: &Path) {
    let mut find = std::process::Command::new("find");
    find.arg(directory).args(["-type", "f"]);
    let files = crate::harness::cluster::run(find).exits(0).stdout;
    let (size, file) = files.lines().map(|file| (fs::metadata(file).unwrap().len(), file)).max().unwrap();
    let bytes = fs::read(file).unwrap();
    let offset = bytes.windows(64).position(|it| it == [7; 64]).map_or(size / 2, |it| it.try_into().unwrap());
    fs::remove_file(file).unwrap();
    fs::write(file, bytes).unwrap();
    fs::File::options().write(true).open(file).unwrap().write_all_at(b"bit rot", offset).unwrap();
}

#[test]
fn what_only_verify_can_find_becomes_a_problem_until_it_is_disproved() {
    let cluster = Aged::up(2);
    cluster.ok("cluster modify --hooks-version 2");
    cluster.script(2, "instance-strat-pre.d", "10-guard", "exit 1");
    cluster.script(2, "cluster-verify-post.d", "10-raid", "echo 'a disk has failed'; exit 1");
    cluster.ok("cluster status").does_not_say("ENODEHOOKS");
    cluster.go_to(2);
    let has_both = |said: &str| said.contains("instance-strat-pre.d") && said.contains("ECLUSTERVERIFY");
    cluster.until("cluster status", has_both);
    cluster.devcluster(&["kill", "master"]).exits(0);
    cluster.start("master");
    cluster.until("cluster status", has_both);
    assert_eq!(cluster.jobs().iter().filter(|job| job.op_id == "OP_CLUSTER_VERIFY").count(), 1);

    fs::remove_dir_all(cluster.node_dir(2).join("hooks/instance-strat-pre.d")).unwrap();
    cluster.unscript(2, "cluster-verify-post.d", "10-raid");
    cluster.ok("cluster verify");
    cluster.until("cluster status", |said| !said.contains("ENODEHOOKS") && !said.contains("ECLUSTERVERIFY"));
}

#[test]
fn a_damaged_backup_is_found_after_a_rename_and_not_while_the_watcher_is_paused() {
    let cluster = Aged::up(2);
    create(&cluster, 7);
    cluster.ok("backup export -n node2 --incremental web1");
    cluster.ok("instance rename web1 web2");
    damage(Path::new(&cluster.exports()[0].path));
    cluster.ok("cluster watcher pause 100d");
    cluster.go_to(31);
    cluster.go_to(33);
    assert_eq!(list(&cluster, "backup list", "state"), "sound");
    cluster.ok("cluster watcher continue");
    cluster.until("cluster status", |said| said.contains("EINSTANCEVERIFY"));
    assert_eq!(list(&cluster, "backup list", "state"), "damaged");
    cluster.gnt("cluster verify").exits(1).says(&["gnt-backup verify -n node2 web2"]);
    cluster.ok("backup remove --all -n node2 web2");
    cluster.until("cluster status", |said| !said.contains("EINSTANCEVERIFY"));
}

mod long {
    use super::*;

    #[test]
    fn a_remote_is_checked_weekly_and_its_data_is_read_quarterly() {
        if !has_fuse() {
            return;
        }
        let cluster = Aged::up(1);
        create(&cluster, 7);
        let vault = Vault::new().add(&cluster, "-n node1");
        let disk = &crate::backups::disk_files(&cluster, "web1")[0];
        vault
            .sh(&cluster, &format!("head -c 1M /dev/urandom | dd of={} conv=notrunc", disk.display()))
            .exits(0);
        cluster.ok("backup export -n node1 --remote vault web1");
        damage(&vault.safe.path().join("repo/data"));
        let status = || list(&cluster, "backup status", "task,status");
        cluster.go_to(8);
        wait_for("the structure has been checked", || status().contains("check:ok"));
        cluster.go_to(91);
        cluster.until("backup status -o task,status,detail", |said| said.contains("--read-data vault"));
        assert!(status().contains("check:failed"));
    }
}
