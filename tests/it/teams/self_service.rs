//! A member's restores, schedules and images, and the command line on a member's machine.

use std::{
    fs,
    os::unix::fs::{FileExt, MetadataExt},
};

use super::{ADD, Member, take_over};
use crate::{
    backups::disk_files,
    harness::cluster::{Cluster, wait_for},
};

#[test]
fn a_member_restores_in_place_within_a_backup_quota() {
    let cluster = Cluster::up(2);
    let (shop, lab) =
        (Member::team(&cluster, "shop", "--quota backups=1M"), Member::team(&cluster, "lab", ""));
    for name in ["web1", "web2"] {
        shop.ok(&format!("{ADD} {name}"));
    }
    let disk = || disk_files(&cluster, "web1").remove(0);
    fs::write(disk(), vec![7; 1 << 20]).unwrap();
    shop.ok("backup export -n node2 --incremental web1");
    shop.refused("backup export -n node2 --incremental web2", "quota");
    fs::write(disk(), vec![8; 1 << 20]).unwrap();
    lab.refused("backup restore -f web1", "there is no");
    shop.ok("backup restore -f web1");
    assert!(fs::read(disk()).unwrap() == vec![7; 1 << 20]);
    shop.refused("backup drill web1", "--allow");
    shop.ok("backup import --src-node node2 --src-dir web1 --no-start web3");
}

#[test]
fn a_member_chooses_a_schedule_and_cannot_delete_a_locked_ones_backups() {
    let cluster = Cluster::up(2);
    let (shop, lab) = (Member::team(&cluster, "shop", ""), Member::team(&cluster, "lab", ""));
    shop.ok(&format!("{ADD} web1"));
    lab.ok(&format!("{ADD} lab1"));
    cluster.ok("backup schedule add -n node2 --projects shop nightly");
    lab.ok("backup schedule list").does_not_say("nightly");
    lab.refused("backup schedule join nightly lab1", "nightly");
    shop.ok("backup schedule join nightly web1");
    shop.ok("backup schedule status").says(&["web1"]);
    cluster.ok("backup export -n node2 --schedule nightly web1");
    shop.refused("backup remove -f --all -n node2 web1", "locked");
    shop.refused("backup schedule leave nightly web1", "locked");
    shop.refused("backup export -n node2 --schedule nightly web1", "role");
    shop.ok("backup export -n node2 --keep 1 web1");
    shop.ok(&format!("{ADD} --tags schedule:nightly gone"));
    cluster.ok("backup export -n node2 --schedule nightly gone");
    shop.ok("instance remove -f gone");
    shop.refused("backup remove -f --all -n node2 gone", "locked");
    assert_eq!(cluster.exports().len(), 3);
    cluster.ok("backup schedule modify --locked no nightly");
    shop.ok("backup remove -f --all -n node2 web1");
    wait_for("the deletion is a problem", || cluster.gnt("cluster verify").stdout.contains("deleted"));
    shop.ok("backup schedule leave nightly web1");
}

#[test]
fn a_projects_images_need_a_grant_have_a_quota_and_stay_private() {
    let cluster = Cluster::up(2);
    let (shop, lab) = (Member::team(&cluster, "shop", ""), Member::team(&cluster, "lab", "--allow images"));
    let file = cluster.dir().join("disk.raw");
    fs::write(&file, vec![9; 1 << 20]).unwrap();
    let upload = |name| format!("os add shop.{name} {}", file.display());
    shop.refused(&upload("base"), "--allow");
    cluster.ok("project modify shop --allow images --quota images=3M");
    shop.ok(&upload("base"));
    shop.ok("instance add -t file -s 1M -m 64M -o shop.base --no-start web1");
    fs::write(disk_files(&cluster, "web1").remove(0), vec![5; 1 << 20]).unwrap();
    shop.ok("os capture web1 shop.golden");
    shop.refused(&upload("third"), "quota");
    shop.ok("instance add -t file -s 1M -m 64M -o shop.golden --no-start web2");
    assert!(fs::read(disk_files(&cluster, "web2").remove(0)).unwrap() == vec![5; 1 << 20]);
    lab.ok("os list").does_not_say("shop");
    lab.refused("instance add -t file -s 1M -o shop.golden lab1", "");
    lab.refused("os capture web1 lab.stolen", "there is no");
    lab.refused("os remove shop.base", "");
    shop.ok("os remove shop.base");
}

#[test]
fn a_projects_image_keeps_its_data_and_its_owner_under_a_new_master() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "3"]);
    let (shop, lab) = (Member::team(&cluster, "shop", "--allow images"), Member::team(&cluster, "lab", ""));
    shop.ok("instance add -t file -s 1M -m 64M -o none --no-start web1");
    fs::write(disk_files(&cluster, "web1").remove(0), vec![5; 1 << 20]).unwrap();
    shop.ok("os capture web1 shop.golden");
    take_over(&cluster);
    shop.ok("instance add -t file -s 1M -m 64M -o shop.golden --no-start web2");
    assert!(fs::read(disk_files(&cluster, "web2").remove(0)).unwrap() == vec![5; 1 << 20]);
    lab.ok("os list").does_not_say("shop");
}

#[test]
fn a_sparse_disk_of_2_tib_gives_a_small_image() {
    const LAST_MIB_OFFSET: u64 = (2 << 40) - (1 << 20);
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t file -n node1 -s 2T -m 64M -o none --no-start web1");
    let disk = fs::File::options().write(true).open(disk_files(&cluster, "web1").remove(0)).unwrap();
    disk.write_all_at(&vec![5; 1 << 20], LAST_MIB_OFFSET).unwrap();
    cluster.ok("project add shop --allow images --quota images=8M");
    cluster.ok("os capture --project shop web1 shop.large");
    cluster.ok("instance add -t file -n node1 -s 2T -m 64M -o shop.large --project shop --no-start web2");
    let (copy, mut last) =
        (fs::File::open(disk_files(&cluster, "web2").remove(0)).unwrap(), vec![0; 1 << 20]);
    copy.read_exact_at(&mut last, LAST_MIB_OFFSET).unwrap();
    assert!(last == vec![5; 1 << 20]);
    assert!(copy.metadata().unwrap().blocks() * 512 < 8 << 20);
}

#[test]
fn csv_short_help_and_refusals_suit_a_member() {
    let cluster = Cluster::up(1);
    let shop = Member::team(&cluster, "shop", "");
    shop.ok(&format!("{ADD} --tags @SUM,x web1"));
    shop.ok("instance modify --notes =1+1 web1");
    let listed = shop.ok("instance list --csv --no-headers -o name,tags,notes,be/maxmem,ip").stdout;
    assert_eq!(listed, "\"web1\",\"'@SUM,x\",\"'=1+1\",64,\"\"\n");
    cluster.ok("cluster audit --csv").says(&["\"OP_INSTANCE_ADD\""]);
    let short = shop.ok("instance add -h").says(&["--ssh-key", "--help"]).stdout;
    assert!(short.lines().count() <= 60, "{short}");
    shop.ok("instance add --help").says(&["MUSTER_TOKEN_FILE", "--no-start"]);
    shop.refused("node list", "role").does_not_say("ListNodes");
    shop.refused("instance start -B vcpus=2 web1", "role").does_not_say("setting be ");
}
