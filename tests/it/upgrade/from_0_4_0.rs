//! The recorded clusters of 0.4.0: security groups, a project's image, a batch of uploads, a second factor, a standby
//! instance and a saved bitmap.

use std::{fs, os::unix::fs::MetadataExt, process::Command};

use serde_json::{Value, json};

use super::{
    V0_4_0,
    from_0_2_0::{disk_in_pool, opens_whole, storage_and_automation_work},
    from_0_3_0::{teams_and_remotes_work, with_token},
    listings::compare,
    recorded::Recorded,
    state::SOON_S,
};
use crate::{
    backups::list,
    harness::{
        cluster::{Cluster, run, wait_for},
        guests::{copies_are_identical, disk_file, in_sync, monitor, qmp},
    },
    offsite::vault::has_fuse,
    teams_web::{http::Client, second_factor::code_command},
    web::serve,
};

#[test]
fn a_cluster_of_3a25e6cf_opens_whole_and_works() {
    let recorded = Recorded::unpack(V0_4_0, SOON_S);
    let cluster = &recorded.cluster;
    opens_whole(&recorded);
    teams_and_remotes_work(&recorded);
    security_groups_decide(cluster);
    only_its_project_uses_an_image(cluster);
    the_batch_is_restored_and_continued(cluster);
    the_second_factor_is_required_and_accepted(&recorded);
    the_standby_instance_is_updated_and_promoted(cluster);
    storage_and_automation_work(&recorded);
}

fn first_disk(cluster: &Cluster, instance: &str) -> Vec<u8> {
    let instance = cluster.instance(instance);
    fs::read(disk_file(cluster, &instance.primary, &instance.disks[0].uuid)).unwrap()
}

fn security_groups_decide(cluster: &Cluster) {
    // front1 has its group from its network, and back1 from its NIC. They use their networks' bridges only if the default mode has one.
    cluster.ok("cluster modify -N mode=bridged,link=br0");
    cluster.ok("firewall explain front1 back1 tcp/5432").says(&["allowed by www", "allowed by sql"]);
    cluster.ok("firewall explain 198.51.100.7 back1 tcp/22");
    cluster.gnt("firewall explain front1 back1 tcp/22").exits(1);
    cluster.gnt("firewall remove sql").exits(1).says(&["back1"]);
    let change = ["firewall", "modify", "--add-rule", "in tcp/22 from group:www", "sql"];
    run(cluster.gnt_command(&change)).exits(0);
    cluster.ok("firewall explain front1 back1 tcp/22");
    with_token(cluster, "clients/alice", "firewall remove shop.own").exits(0);
    cluster.ok("cluster modify -N mode=default,link=default");
}

fn only_its_project_uses_an_image(cluster: &Cluster) {
    let add = "instance add -t sharedfile --pool nas -n node1 -s 1M --no-nics --no-start -o shop.appliance";
    cluster.gnt(&format!("{add} foreign1")).exits(1).says(&["shop.appliance"]);
    cluster.ok(&format!("{add} --project shop shop2"));
    assert!(disk_in_pool(cluster, "shop2").starts_with(b"image of the shop"));
    with_token(cluster, "clients/alice", "instance remove -f shop2").exits(0);
    with_token(cluster, "clients/alice", "os remove -f shop.appliance").exits(0);

    cluster.ok("instance add -t file -n node2 -s 1M --no-nics --no-start -o golden captured1");
    assert!(first_disk(cluster, "captured1").starts_with(b"disk of back1"));
}

fn the_batch_is_restored_and_continued(cluster: &Cluster) {
    let members = ["front1", "back1"];
    let restores = |generation: u32| {
        for name in members {
            let source = format!("--remote vault --src-dir {name} --generation {generation}");
            cluster.ok(&format!("backup import -t file -n node1 {source} --no-nics --no-start copy"));
            assert!(first_disk(cluster, "copy") == first_disk(cluster, name), "{source}");
            cluster.ok("instance remove -f copy");
        }
    };
    assert_eq!(shared_records(cluster), 1);
    restores(1);
    if !has_fuse() {
        return;
    }
    cluster.ok("cluster watcher pause 1h");
    for name in members {
        cluster.ok(&format!("backup export -n node1 --schedule together {name}")).does_not_say("full backup");
    }
    cluster.ok("cluster watcher continue");
    wait_for("the second batch is uploaded", || {
        let stored = list(cluster, "backup remote backups vault", "name,generation");
        members.iter().all(|name| stored.contains(&format!("{name}:2")))
    });
    assert_eq!(shared_records(cluster), 2);
    restores(2);
}

/// Counts the records on the remote that front1 and back1 share.
fn shared_records(cluster: &Cluster) -> usize {
    let mut restic = Command::new("restic");
    restic.current_dir(cluster.dir()).args([
        "-r",
        "pool/vault",
        "-p",
        "vault.key",
        "--no-cache",
        "--no-lock",
    ]);
    restic.args(["snapshots", "--json", "--tag", "kind=record,name=front1,name=back1"]);
    serde_json::from_str::<Vec<Value>>(&run(restic).exits(0).stdout).unwrap().len()
}

fn the_second_factor_is_required_and_accepted(recorded: &Recorded) {
    let factor = fs::read_to_string(recorded.cluster.dir().join("clients/carol.factor")).unwrap();
    let [key, used, unused, ..] = Vec::from_iter(factor.lines())[..] else { panic!("{factor}") };
    let web = serve(&recorded.cluster, "");
    let log_in = |code: &str| {
        let post = |body: &str| Client::default().post(&web, "/console/login", body);
        // A QR code would offer a new factor.
        let challenge = post("name=carol&password=carol").is(200).lacks("set-cookie").lacks("<svg");
        post(&format!("ticket={}&code={code}", challenge.between("name=\"ticket\" value=\"", "\"")))
    };
    log_in(used).is(401);
    log_in(unused).is(303);
    log_in(run(recorded.cluster.at_its_time(code_command(key, 0))).exits(0).stdout.trim()).is(303);
}

fn the_standby_instance_is_updated_and_promoted(cluster: &Cluster) {
    assert!(first_disk(cluster, "far1").starts_with(b"disk of far1"));
    cluster.gnt("instance start far1").exits(1).says(&["standby"]);
    // The source uploads again.
    let remote = cluster.dir().join("pool/afar");
    fs::rename(&remote, remote.with_extension("old")).unwrap();
    fs::rename(remote.with_extension("next"), &remote).unwrap();
    cluster.ok("backup standby update far1");
    assert_eq!(list(cluster, "backup standby list", "name,generation"), "far1:2");
    cluster.ok("backup promote --source-is-stopped --start far1");
    assert!(first_disk(cluster, "far1").starts_with(b"second"));
    assert_eq!(list(cluster, "instance list far1", "status,be/vcpus"), "running:2");
}

/// `mirrors::saved_bitmaps` resyncs by a bitmap of the real release. Here the replica is a new file, so it needs checksums.
#[test]
fn a_bitmap_that_3a25e6cf_saved_is_loaded() {
    let recorded = Recorded::unpack("3a25e6cf/sister", SOON_S);
    let cluster = &recorded.cluster;
    recorded.start(&["node1", "master"]);
    wait_for("node1 reports", || list(cluster, "instance list lag1", "status") == "ADMIN_down");
    compare(&recorded, |_| true, &[]);
    restamp(cluster);
    cluster.ok("instance start lag1");
    let nodes =
        qmp(&monitor(cluster, 1, "lag1"), "query-named-block-nodes", json!({ "flat": true })).unwrap();
    let bitmaps =
        nodes.as_array().unwrap().iter().filter_map(|node| node["dirty-bitmaps"].as_array()).flatten();
    assert_eq!(bitmaps.filter_map(|bitmap| bitmap["count"].as_u64()).max(), Some(64 << 10), "{nodes}");

    recorded.start(&["node2"]);
    wait_for("node2 reports", || list(cluster, "node list --live node2", "state") == "online");
    cluster.ok("instance sync-mirrors --wait lag1");
    in_sync(cluster, "lag1");
    cluster.ok("instance shutdown --timeout 0 lag1");
    assert_eq!(first_disk(cluster, "lag1")[2 << 20..][..4096], [7; 4096]);
    copies_are_identical(cluster, "lag1");
}

/// Gives the saved bitmap the stamp that 0.4.0 computes for the unpacked disk, which has another inode than the recorded one.
fn restamp(cluster: &Cluster) {
    let disk = cluster.instance("lag1").disks.remove(0).uuid;
    let file = fs::metadata(disk_file(cluster, "node1", &disk)).unwrap();
    let times = [file.mtime(), file.mtime_nsec(), file.ctime(), file.ctime_nsec()];
    let path = cluster.node_dir(1).join(format!("state/node/qemu/{}/{disk}.json", uuid::Uuid::nil()));
    let text = fs::read_to_string(&path).unwrap();
    let saved: Value = serde_json::from_str(&text).unwrap();
    let stamp = format!("{} {} {} {times:?}", file.dev(), file.ino(), file.len());
    fs::write(path, text.replace(saved["stamp"].as_str().unwrap(), &stamp)).unwrap();
}
