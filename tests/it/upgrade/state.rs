//! The directories and backups of each release, opened by this build.

use std::fs;

use serde_json::Value;

use super::{
    BEFORE_RAFT, FIRST_RAFT, V0_2_0, V0_3_0, V0_4_0, VERSION, listings::compare, recorded::Recorded,
};
use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        guests::disk_file,
    },
    restarts::{end_guest, is_back, restarted},
};

pub(super) const SOON_S: i64 = 30;
/// Certificates last for months, and the CA for ten years.
const AFTER_ALL_CERTIFICATES_S: i64 = 30 * 365 * 86_400;

#[test]
fn a_cluster_of_5759b74_opens_whole_and_works() {
    let recorded = opens_whole_and_works(BEFORE_RAFT);
    let cluster = &recorded.cluster;
    assert!(cluster.log("master2").contains("had handed the master role to node1"));
    let advice = "gnt-node modify --master-candidate yes NODE";
    let warning = format!("have no store replica yet: node2; once each is upgraded, run: {advice}");
    assert!(cluster.log("master").contains(&warning));
    cluster.ok("cluster verify").says(&[&format!(
        "node node2: ENODECOPY: is marked as a master candidate, but has no store replica; run {advice}"
    )]);
    cluster.ok("node modify --master-candidate yes node2");
    cluster.gnt_at(2, "cluster master-failover -f").exits(0);
    cluster.gnt_at(2, "cluster verify").exits(0).does_not_say("ENODE");
    for (node, directory) in [(1, "master"), (2, "master"), (3, "node")] {
        let state = cluster.node_dir(node).join("state");
        assert!(state.join(format!("{directory}.before-{VERSION}/ca.pem")).exists());
        assert!(!state.join("master/ca.key").exists());
    }
}

#[test]
fn a_cluster_of_8560023_opens_whole_and_works() {
    let recorded = opens_whole_and_works(FIRST_RAFT);
    let copy = |node| recorded.cluster.node_dir(node).join(format!("state/master.before-{VERSION}"));
    assert!((1..=3).all(|node| copy(node).join("log.db").exists()));
    recorded.cluster.ok("node modify --master-candidate no node3");
    wait_for("a former candidate keeps no keys", || !copy(3).exists());
}

#[test]
fn an_upgraded_cluster_restarts_no_guest_until_that_is_enabled() {
    let recorded = Recorded::unpack(FIRST_RAFT, SOON_S);
    let cluster = &recorded.cluster;
    recorded.start_all();
    recorded.finish_jobs();
    let advice = "gnt-cluster modify -B on_failure=restart";
    cluster.ok("cluster watcher info").says(&["off by default", advice]);
    cluster.gnt("cluster verify").says(&[advice]);
    end_guest(cluster, "db1", "crashed");
    // The watcher has seen db1 by the time it restarts a guest that crashed later.
    cluster.ok("instance add -t diskless -n node2 -o none -B on_failure=restart new1");
    end_guest(cluster, "new1", "crashed");
    is_back(cluster, "new1");
    assert_eq!(cluster.instance("db1").status, "ERROR_crashed");
    cluster.ok("cluster modify -B on_failure=restart");
    is_back(cluster, "db1");
    assert_eq!(restarted(cluster), ["new1", "db1"]);
}

fn opens_whole_and_works(release: &'static str) -> Recorded {
    let recorded = Recorded::unpack(release, SOON_S);
    let cluster = &recorded.cluster;
    recorded.start_all();
    assert_eq!(recorded.finish_jobs(), ["Success", "Success"]);
    cluster.ok("cluster remove-tags waited");
    compare(&recorded, |_| true, &[]);
    devices_are_kept_and_added(cluster);
    works(&recorded);
    recorded
}

/// Uses what the clusters of all releases have.
pub(super) fn works(recorded: &Recorded) {
    let cluster = &recorded.cluster;
    recorded.remote("clients/ci", "instance list").exits(0).says(&["web1"]);
    assert!(!recorded.remote("revoked/gone", "instance list").status.success());
    a_pre_hook_denies_and_then_allows(cluster);
    what_was_left_undone_is_repaired(recorded);
    the_export_is_imported(cluster);
    cluster.ok("instance failover -f db1");
    cluster.ok("node add --node-group default node4");
    cluster.ok("cluster renew-certs");
    cluster.ok("hooks diff");
    cluster.ok("cluster verify");
    for daemon in ["master", "master2", "master3", "node1", "node2", "node3", "node4"] {
        assert!(!cluster.log(daemon).contains("damaged"), "{daemon}");
    }
}

fn a_pre_hook_denies_and_then_allows(cluster: &Cluster) {
    // This script is in the hook set that the release distributed.
    cluster
        .gnt("instance add -t diskless -n node2 -o none denied1")
        .exits(1)
        .says(&["10-names", "not this name"]);
    let add = "instance add -t diskless -n node2 -o none new1";
    cluster.script(2, "instance-add-pre.d", "20-room", "echo 'no room'; exit 1");
    cluster.gnt(add).exits(1).says(&["denied", "node2", "no room"]);
    cluster.gnt("instance info new1").exits(1);
    cluster.script(2, "instance-add-pre.d", "20-room", "exit 0");
    cluster.ok(add);
    assert_eq!(cluster.instance("new1").status, "running");
}

fn what_was_left_undone_is_repaired(recorded: &Recorded) {
    let cluster = &recorded.cluster;
    let broken = cluster.jobs().into_iter().find(|job| job.summary.contains("broken1")).unwrap().id;
    let findings = cluster.gnt("cluster verify").exits(1);
    findings.says(&["ECLEANUP", "EUNDO", "of broken1 on node3", &format!("gnt-job repair {broken}")]);
    cluster.faults(3, "");
    cluster.ok(&format!("job repair {broken}"));
    // The master tries a cleanup again when its node comes back.
    cluster.devcluster(&["kill", "node3"]).exits(0);
    recorded.start(&["node3"]);
    cluster.becomes_healthy();
}

/// The devices of db1 have the UUIDs that the release gave to hooks, and further ones can be added while it runs.
fn devices_are_kept_and_added(cluster: &Cluster) {
    let instance = uuid::Uuid::parse_str(&cluster.instance("db1").uuid).unwrap();
    let id = |device: &str| uuid::Uuid::new_v5(&instance, device.as_bytes()).to_string();
    cluster.ok("instance modify --disk add:size=1M,name=data --net add db1");
    let fields = "disk.uuid/0,disk.uuid/1,nic.uuid/0,disk.name/1,disk.name/2,nic.count";
    let listed = cluster.ok(&format!("instance list --no-headers -o {fields} db1")).stdout;
    let expected = [&id("sda"), &id("sdb"), &id("nic0"), "sdb", "data", "2"];
    assert_eq!(listed.split_whitespace().collect::<Vec<_>>(), expected);
}

fn the_export_is_imported(cluster: &Cluster) {
    let export = cluster.exports().into_iter().find(|export| export.instance == "web1").unwrap();
    let path = cluster.node_dir(3).join("export").join(&export.uuid).display().to_string();
    cluster.ok(&format!("cluster modify --allow-path {path}"));
    cluster.ok("backup verify web1");
    for (source, name) in [(export.uuid, "copy2"), (path, "copy3")] {
        cluster.ok(&format!("backup import -t file -n node1 --src-node node3 --src-dir {source} {name}"));
        let disk = fs::read(disk_file(cluster, "node1", &cluster.instance(name).disks[0].uuid)).unwrap();
        assert!(disk.starts_with(b"disk of web1"));
    }
    cluster.ok("instance remove -f copy3");
}

fn opens_after_expiry(release: &'static str) {
    let recorded = Recorded::unpack(release, AFTER_ALL_CERTIFICATES_S);
    recorded.start_all();
    recorded.finish_jobs();
    recorded.cluster.gnt("cluster remove-tags waited");
    let cluster: Value = serde_json::from_str(&recorded.cluster.ok("cluster info --json").stdout).unwrap();
    assert!(cluster["ca_days"].as_i64().unwrap() < 0, "{cluster}");
    // The request to join has expired, and the master renews the nodes' certificates by itself.
    compare(
        &recorded,
        |command| !command.starts_with("node pending"),
        &["fingerprints", "certificate_fingerprint"],
    );
}

#[test]
fn a_backup_of_3a25e6cf_is_restored() {
    backup_is_restored(V0_4_0);
}

#[test]
fn a_backup_of_67e0b052_is_restored() {
    backup_is_restored(V0_3_0);
}

#[test]
fn a_backup_of_f737f81d_is_restored() {
    backup_is_restored(V0_2_0);
}

fn backup_is_restored(release: &'static str) {
    let recorded = Recorded::unpack(release, SOON_S);
    let cluster = &recorded.cluster;
    let backup = cluster.dir().join("backup.db");
    let before = fs::read(&backup).unwrap();
    if release == BEFORE_RAFT {
        // The CA files that its backups need are still there.
        fs::remove_file(cluster.node_dir(1).join("state/master/cluster.db")).unwrap();
    }
    if [V0_2_0, V0_3_0, V0_4_0].contains(&release) {
        // It holds only the staged generation of a job that began after the backup.
        let exports = cluster.node_dir(2).join("export");
        fs::remove_dir_all(&exports).and_then(|()| fs::create_dir(&exports)).unwrap();
    }
    let restored = cluster.program("masterd", 1, &["--restore", backup.to_str().unwrap()]).exits(0);
    let instances = recorded.recording["listings"]["instance info"].as_array().unwrap().len();
    restored
        .says(&["restored cluster released", &format!("{instances} instances"), "4 archived jobs"])
        .does_not_say("trust-master");
    assert_eq!(fs::read(&backup).unwrap(), before);
    recorded.start(&["node1", "node2", "node3"]);
    // The nodes have seen commits that came after the backup.
    cluster.accept_loss(1);
    recorded.start(&["master"]);
    recorded.wait_for_nodes();
    // A restored cluster must take its remotes over before it writes to them.
    let is_remotes = |command: &str| command.starts_with("backup remote list");
    // The nodes of these releases have no register of access, so every user is disabled.
    compare(&recorded, |command| !is_remotes(command), &["disabled"]);
    if [V0_3_0, V0_4_0].contains(&release) {
        compare(&recorded, is_remotes, &["mode"]);
        cluster.ok("backup remote list -o mode").says(&["read-only"]);
    }
    recorded.remote("clients/ci", "instance reboot db1").exits(0);
}

mod labs {
    use super::*;

    #[test]
    fn a_cluster_of_8560023_opens_whole_after_its_certificates_have_expired() {
        opens_after_expiry(FIRST_RAFT);
    }

    #[test]
    fn a_backup_of_5759b74_is_restored() {
        backup_is_restored(BEFORE_RAFT);
    }

    #[test]
    fn a_backup_of_8560023_is_restored() {
        backup_is_restored(FIRST_RAFT);
    }
}

mod long {
    use super::*;

    #[test]
    fn a_cluster_of_5759b74_opens_whole_after_its_certificates_have_expired() {
        opens_after_expiry(BEFORE_RAFT);
    }
}
