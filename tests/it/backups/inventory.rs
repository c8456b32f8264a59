//! The list of backups against the files on the node.

use std::fs;

use super::{add_schedule, create, list, restored, write};
use crate::{
    harness::cluster::{Cluster, wait_for},
    storage_lab::sh,
};

fn generations(cluster: &Cluster) -> String {
    list(cluster, "backup list", "generation,missing")
}

fn save_configuration(cluster: &Cluster) -> String {
    let file = cluster.dir().join("saved").display().to_string();
    cluster.ok(&format!("cluster backup {file}"));
    file
}

fn restore_configuration(cluster: &Cluster, file: &str) {
    cluster.devcluster(&["kill", "master"]).exits(0);
    cluster.program("masterd", 1, &["--restore", file]).exits(0);
    cluster.accept_loss(1);
    cluster.devcluster(&["start", "master"]).exits(0);
    wait_for("all nodes answer", || !cluster.gnt("cluster reconcile").stdout.contains("waiting"));
}

#[test]
fn a_wiped_backup_node_is_reported_and_its_schedule_runs_again() {
    let cluster = Cluster::up(2);
    let written = create(&cluster, 1);
    add_schedule(&cluster);
    cluster.ok("backup export -n node2 --schedule nightly web1");
    cluster.ok("cluster watcher pause 1h");
    fs::remove_dir_all(cluster.exports().remove(0).path).unwrap();
    let becomes = |status| wait_for(status, || list(&cluster, "backup schedule status", "status") == status);
    becomes("waiting");
    cluster.gnt("cluster status").exits(1).says(&["ENODEEXPORT", "generation 1 of web1"]);
    cluster.ok("cluster watcher continue");
    becomes("ok");
    cluster
        .gnt("cluster verify")
        .exits(1)
        .says(&["missing exports: generation 1 of web1;", "gnt-cluster reconcile"]);
    assert!(restored(&cluster, 2, 2) == written);
    cluster.ok("backup remove --generation 1 web1");
    cluster.ok("cluster verify");
}

#[test]
fn no_generation_is_pruned_in_favour_of_a_missing_or_damaged_one() {
    let cluster = Cluster::up(2);
    let (first, export) = (create(&cluster, 1), || cluster.ok("backup export -n node2 --keep 2 web1"));
    export();
    export();
    let path = cluster.exports().remove(0).path;
    sh(&format!("rm {path}/*Z-2-*.qcow2"));
    export();
    assert_eq!(generations(&cluster), "1:N 2:Y 3:N");
    sh(&format!("truncate -s -64K {path}/*Z-3-*.qcow2"));
    export().says(&["nothing is pruned", "truncated"]);
    assert!(restored(&cluster, 2, 1) == first);
    export().does_not_say("warning");
    assert_eq!(generations(&cluster), "2:Y 4:N 5:N");
}

#[test]
fn generations_that_a_restored_configuration_lacks_are_reported_and_left_intact() {
    let cluster = Cluster::up(2);
    let export = |keep: u32| cluster.ok(&format!("backup export -n node2 --incremental --keep {keep} web1"));
    create(&cluster, 1);
    export(2);
    export(2);
    let saved = save_configuration(&cluster);
    let unlisted = write(&cluster, 2, 2);
    export(2);
    restore_configuration(&cluster, &saved);
    cluster.gnt("cluster verify").exits(1).says(&[
        "missing exports: generation 1 of web1;",
        "does not list: generation 3 of web1; run gnt-cluster reconcile",
    ]);
    let newest = write(&cluster, 1, 3);
    export(1);
    cluster.ok("cluster reconcile --adopt");
    assert_eq!(
        list(&cluster, "backup list", "generation,type,owner"),
        "2:incremental:web1 3:incremental:web1 4:incremental:web1"
    );
    // Both build on generation 2, which this prunes.
    export(3);
    assert_eq!(generations(&cluster), "3:N 4:N 5:N");
    assert!([3, 4].map(|number| restored(&cluster, 2, number)) == [unlisted, newest]);
    cluster.gnt("cluster verify").does_not_say("ENODEEXPORT");
}

#[test]
fn a_job_that_a_restore_repeats_does_not_delete_the_backup_of_its_first_run() {
    for flags in ["", "--incremental"] {
        let cluster = Cluster::up(2);
        create(&cluster, 1);
        let gate = cluster.dir().join("gate");
        cluster.script(
            1,
            "instance-export-pre.d",
            "10-wait",
            &format!("until [ -e {} ]; do sleep 0.1; done", gate.display()),
        );
        let job = cluster.submit(&format!("backup export -n node2 {flags} web1"));
        let saved = save_configuration(&cluster);
        fs::write(gate, "").unwrap();
        cluster.job_end(job);
        let path = cluster.exports().remove(0).path;
        sh(&format!("sha256sum {path}/* >{saved}.sums"));
        restore_configuration(&cluster, &saved);
        cluster.job_end(job);
        sh(&format!("sha256sum -c {saved}.sums"));
    }
}
