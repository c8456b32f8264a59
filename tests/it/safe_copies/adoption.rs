//! The comparison of a restored configuration with the nodes, with simulated guests.

use super::{add, all_answer, back_up, power_off, restore, shows};
use crate::harness::{
    cluster::{Cluster, wait_for},
    guests::disk_file,
};

#[test]
fn places_sizes_and_generations_are_adopted() {
    let cluster = Cluster::up(3);
    let pool = cluster.dir().join("pool");
    std::fs::create_dir(&pool).unwrap();
    cluster.ok(&format!("storage add pool sharedfile dir={}", pool.display()));
    add(&cluster, "-t file -n node2 --no-start moved");
    add(&cluster, "-t file -n node2 pooled");
    add(&cluster, "-t mirror -n node2:node3 turned");
    add(&cluster, "-t sharedfile -n node2 shared");
    add(&cluster, "-t file -n node2 saved");
    let export = "backup export -n node1 --incremental --keep 1 saved";
    cluster.ok(export);
    back_up(&cluster);
    for command in [
        "move -f -n node3 moved",
        "modify --pool pool pooled",
        "grow-disk pooled 0 1M",
        "failover -f turned",
        "shutdown turned",
        "failover -f -n node1 shared",
        "grow-disk --absolute shared 0 8M",
    ] {
        cluster.ok(&format!("instance {command}"));
    }
    cluster.ok(export);
    let listing = || cluster.ok("instance list -o name,pnode,snodes,status,disk_template,disk.sizes").stdout;
    let numbers =
        || cluster.ok("backup list --no-headers -o generation").stdout.split_whitespace().collect::<String>();
    let before = listing();
    restore(&cluster, || ());
    all_answer(&cluster);

    let found = cluster.gnt("cluster reconcile").exits(1).does_not_say("instance saved");
    found.says(&[
        "it is on node3",
        "it runs on node1",
        "has been shut down",
        "it has 8 MiB, not 4 MiB",
        "not on disk",
        "not listed",
    ]);
    cluster.ok(export).says(&["nothing is pruned"]);
    cluster.ok("cluster reconcile --adopt --dry-run");
    cluster.gnt("cluster verify --error-codes").exits(1).says(&["EINSTANCEUNCONFIRMED"]);
    cluster.ok("cluster reconcile --adopt");
    assert_eq!((listing(), numbers()), (before, "23".to_owned()));
    cluster.ok(export);
    assert_eq!(numbers(), "4");
    cluster.ok("backup verify saved");
    cluster.ok("cluster verify-disks");
}

#[test]
fn an_unreachable_node_holds_only_its_own_instances() {
    let cluster = Cluster::up(3);
    add(&cluster, "-t file -n node2 free");
    add(&cluster, "-t mirror -n node2:node3 held");
    back_up(&cluster);
    restore(&cluster, || power_off(&cluster, 3));
    cluster.ok("instance reboot free");
    // The hold outlasts a master.
    cluster.devcluster(&["kill", "master"]).exits(0);
    cluster.devcluster(&["start", "master"]).exits(0);
    cluster.gnt("instance reboot held").exits(1).says(&["gnt-cluster reconcile"]);
    cluster.devcluster(&["start", "node3"]).exits(0);
    all_answer(&cluster);
    cluster.ok("instance reboot held");
}

#[test]
fn a_job_of_the_backup_does_not_undo_its_own_success() {
    let cluster = Cluster::up(3);
    add(&cluster, "-t file -n node2 --no-start web1");
    cluster.ok("cluster queue pause");
    let job = cluster.submit("instance move -f -n node3 web1");
    back_up(&cluster);
    cluster.ok("cluster queue resume");
    cluster.ok(&format!("job watch {job}"));
    let only_copy = disk_file(&cluster, "node3", &cluster.instance("web1").disks[0].uuid);
    restore(&cluster, || ());
    cluster.ok("cluster queue resume");
    cluster.gnt(&format!("job watch {job}")).exits(1).says(&["may already have run"]);
    all_answer(&cluster);
    cluster.ok("cluster reconcile --adopt web1");
    assert!(only_copy.exists());
    cluster.ok("instance start web1");
}

#[test]
fn a_pending_deletion_waits_until_its_instance_is_confirmed() {
    let cluster = Cluster::up(3);
    add(&cluster, "-t file -n node2 web1");
    let old = disk_file(&cluster, "node2", &cluster.instance("web1").disks[0].uuid);
    cluster.faults(2, "[disk_remove]\nfail = \"busy\"\n");
    cluster.ok("instance move -f -n node3 web1");
    back_up(&cluster);
    restore(&cluster, || {
        power_off(&cluster, 3);
        cluster.faults(2, "");
    });
    shows(&cluster, "cluster verify", "gnt-cluster reconcile");
    assert!(old.exists());
    cluster.devcluster(&["start", "node3"]).exits(0);
    wait_for("the old disk is deleted", || !old.exists());
}

#[test]
fn an_instance_that_was_removed_since_can_be_removed_again() {
    let cluster = Cluster::up(2);
    add(&cluster, "-t file -n node2 web1");
    add(&cluster, "-t file -n node2 --no-start kept");
    back_up(&cluster);
    cluster.ok("instance remove -f --purge web1");
    cluster.ok("instance remove -f kept");
    restore(&cluster, || ());
    all_answer(&cluster);
    // Its disk was still in the trash, and the node must no longer free it.
    wait_for("the node forgets the entry", || {
        cluster.node_dir(2).join("state/node/trash").read_dir().unwrap().count() == 0
    });
    cluster.ok("instance start kept");
    cluster.gnt("cluster reconcile --adopt").exits(1).says(&["web1: missing", "recreate-disks web1"]);
    cluster.ok("instance remove -f web1");
    cluster.ok("cluster reconcile");
}

#[test]
fn a_busy_instance_is_not_reported_as_matching() {
    let cluster = Cluster::up(2);
    add(&cluster, "-t file -n node2 --no-start busy");
    add(&cluster, "-t file -n node1 idle");
    cluster.faults(2, "[guest_start]\ndelay_ms = 600000\n");
    cluster.submit("instance start busy");
    wait_for("the job runs", || cluster.gnt("cluster reconcile").stderr.contains("not compared"));

    cluster.gnt("cluster reconcile busy").exits(1).says(&["not compared", "busy"]).does_not_say("matches");
    cluster.gnt("cluster reconcile --json busy idle").exits(1);
    cluster
        .gnt("cluster reconcile --adopt idle busy")
        .exits(1)
        .says(&["nothing was adopted", "working on busy"]);
    cluster.ok("cluster reconcile idle").says(&["The configuration matches"]);
    cluster.ok("cluster reconcile").says(&["The rest of the configuration matches"]);
}

#[test]
fn backups_that_a_lost_commit_took_out_of_the_trash_do_not_expire() {
    let cluster = Cluster::up(2);
    for name in ["rescued", "unwanted"] {
        add(&cluster, &format!("-t file -n node2 --no-start {name}"));
        cluster.ok(&format!("backup export -n node2 --incremental {name}"));
        cluster.ok(&format!("backup remove -f --all {name}"));
    }
    back_up(&cluster);
    cluster.ok("trash restore rescued");
    restore(&cluster, || ());
    all_answer(&cluster);
    wait_for("the purge", || cluster.gnt("trash purge -f --all").status.success());
    assert_eq!(crate::trash::entries(&cluster), ["rescued:backup"]);
    cluster.ok("trash restore rescued");
    cluster.ok("backup verify rescued");
}
