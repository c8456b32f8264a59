//! The recorded cluster of 0.2.0: its pools, images, snapshots, generations, schedule, filters and waiting jobs.

use std::fs;

use muster_proto::v1::JobStatus;

use super::{
    V0_2_0, VERSION,
    listings::compare,
    recorded::Recorded,
    state::{SOON_S, works},
};
use crate::harness::{
    cluster::{Cluster, wait_for},
    guests::copies_are_identical,
};

#[test]
fn a_cluster_of_f737f81d_opens_whole_and_works() {
    let recorded = Recorded::unpack(V0_2_0, SOON_S);
    opens_whole(&recorded);
    storage_and_automation_work(&recorded);
}

/// Starts a recording that has pools, ends its unfinished jobs, and compares its listings.
pub(super) fn opens_whole(recorded: &Recorded) {
    let cluster = &recorded.cluster;
    recorded.start_all();
    assert_eq!(recorded.finish_jobs(), ["Error", "Success", "Success"]);
    // No backup outlasts its node daemon. The listings show that it has been undone.
    let backup = cluster.jobs().into_iter().find(|job| job.reason == "unfinished").unwrap();
    cluster.gnt(&format!("job info {}", backup.id)).says(&["the capture of the disks is lost"]);
    cluster.ok("cluster remove-tags waited");
    wait_for("the backlog is delivered", || list(cluster, "node list -o hook_backlog node3") == ["0"]);
    assert_eq!(fs::read_to_string(cluster.node_dir(3).join("state/started")).unwrap(), "db1\n");
    compare(recorded, |_| true, &[]);
    // The copy that is made when the level rises has no log. The one from an older release's first start must outlast it.
    let file = if recorded.release == super::V0_4_0 { "cluster.db" } else { "log.db" };
    for node in 1..=3 {
        let copy = cluster.node_dir(node).join(format!("state/master.before-{VERSION}/{file}"));
        wait_for("the candidate has a copy for a rollback", || copy.exists());
    }
}

pub(super) fn storage_and_automation_work(recorded: &Recorded) {
    let cluster = &recorded.cluster;
    waiting_jobs_continue(cluster);
    generations_are_restored_and_continued(cluster);
    generations_have_the_owners_of_their_manifests(cluster);
    snapshots_are_rolled_back(cluster);
    cluster.ok("instance add -t sharedfile --pool nas -n node1 -s 1M -o cloud fresh1");
    assert!(disk_in_pool(cluster, "fresh1").starts_with(b"cloud image"));
    cluster.ok("storage remove vg");
    works(recorded);
}

fn list(cluster: &Cluster, command: &str) -> Vec<String> {
    cluster.ok(&format!("{command} --no-headers")).stdout.split_whitespace().map(str::to_owned).collect()
}

/// Reads the first disk of an instance in the pool `nas`.
pub(super) fn disk_in_pool(cluster: &Cluster, instance: &str) -> Vec<u8> {
    volume_in_pool(cluster, &cluster.instance(instance).disks[0].uuid)
}

pub(super) fn volume_in_pool(cluster: &Cluster, volume: &str) -> Vec<u8> {
    let mut files = fs::read_dir(cluster.dir().join("pool")).unwrap().map(|entry| entry.unwrap().path());
    fs::read(files.find(|path| path.to_str().unwrap().contains(volume)).unwrap()).unwrap()
}

fn waiting_jobs_continue(cluster: &Cluster) {
    let job = |reason: &str| cluster.jobs().into_iter().find(|job| job.reason == reason).unwrap().id;
    let (deferred, paused) = (job("deferred"), job("paused"));
    cluster.ok(&format!("job list {deferred}")).says(&["not now"]);
    assert_eq!(cluster.instance("once1").status, "running");
    fs::remove_file(cluster.node_dir(1).join("state/closed")).unwrap();
    cluster.ok(&format!("job retry {deferred}"));
    assert_eq!(cluster.job_end(deferred).status(), JobStatus::Success);

    let filters = list(cluster, "filter list -o uuid");
    cluster.gnt("instance add -t diskless -n node1 -o none filtered1").exits(1).says(&[&filters[0]]);
    cluster.ok(&format!("job info {paused}")).says(&[&filters[1]]);
    cluster.ok(&format!("filter delete {}", filters[1]));
    assert_eq!(cluster.job_end(paused).status(), JobStatus::Success);
}

#[track_caller]
fn restores(cluster: &Cluster, instance: &str, generation: u32, content: &str) {
    let source = format!("--src-node node1 --src-dir {instance} --generation {generation}");
    cluster.ok(&format!("backup import -t sharedfile --pool nas -n node1 {source} --no-start copy"));
    assert!(disk_in_pool(cluster, "copy").starts_with(content.as_bytes()), "{source}");
    cluster.ok("instance remove -f copy");
}

fn generations_have_the_owners_of_their_manifests(cluster: &Cluster) {
    for name in ["former1", "gone1"] {
        cluster.ok(&format!("instance add -t file -n node2 -s 1M -o none --no-start {name}"));
        cluster.ok(&format!("backup export -n node1 --incremental --keep 1 {name}")).says(&["full backup"]);
        cluster.ok(&format!("backup remove --all {name}"));
        cluster.ok(&format!("instance remove -f {name}"));
        restores(cluster, name, 1, &format!("disk of {name}"));
    }
    cluster.ok("backup export -n node1 --incremental --keep 1 renamed1").does_not_say("full backup");
    assert!(cluster.exports().iter().all(|export| export.instance != "former1"));
    restores(cluster, "renamed1", 2, "disk of former1");
}

fn generations_are_restored_and_continued(cluster: &Cluster) {
    cluster.ok("backup export -n node1 --incremental data1").does_not_say("full backup");
    cluster.ok("backup verify data1");
    for (generation, content) in (1..).zip(["first", "second", "third", "third"]) {
        restores(cluster, "data1", generation, content);
    }
    // One instance was renamed after its backup, and the other removed.
    for name in ["former1", "gone1"] {
        restores(cluster, name, 1, &format!("disk of {name}"));
    }
}

fn snapshots_are_rolled_back(cluster: &Cluster) {
    cluster.ok("instance shutdown data1 multi1");
    assert!(disk_in_pool(cluster, "data1").starts_with(b"third"));
    cluster.ok("instance snapshot rollback -f data1 first");
    assert!(disk_in_pool(cluster, "data1").starts_with(b"first"));
    cluster.ok("instance snapshot rollback -f multi1 mirrored");
    copies_are_identical(cluster, "multi1");
    cluster.ok("instance start data1 multi1");
}
