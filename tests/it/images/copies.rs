//! The copies of an image on the nodes: distribution, damage, loss, and changes of the master.

use std::{fs, os::unix::fs::FileExt};

use serde_json::{Value, json};

use super::files::{Files, assert_holds_content, first_disk, stored};
use crate::harness::cluster::{Cluster, wait_for};

fn with_image(cluster: Cluster) -> Cluster {
    let files = Files::new();
    cluster.ok(&format!("os add debian {}", files.path("disk.raw")));
    cluster
}

fn install(node: u32, name: &str) -> String {
    format!("instance add -t file -n node{node} -s 4M -o debian --no-start {name}")
}

fn damage(cluster: &Cluster, node: u32) {
    let file = fs::File::options().write(true).open(&stored(cluster, node)[0]).unwrap();
    file.write_all_at(b"rot", 1 << 20).unwrap();
}

#[test]
fn damaged_copies_are_replaced_from_another_node() {
    let cluster = with_image(Cluster::up(3));
    let jobs = ["a", "b", "c"].map(|name| cluster.submit(&install(2, name)));
    assert!(jobs.iter().all(|job| cluster.job_end(*job).error.is_none()));
    assert_eq!(stored(&cluster, 2).len(), 1);

    damage(&cluster, 2);
    cluster.ok(&install(2, "web1")).says(&["image debian on node2 was damaged"]);
    assert_holds_content(&first_disk(&cluster, 2, "web1"), 4);
    damage(&cluster, 1);
    cluster.ok(&install(3, "web2")).says(&["image debian on node1 was damaged"]);
    assert_holds_content(&first_disk(&cluster, 3, "web2"), 4);

    damage(&cluster, 2);
    damage(&cluster, 3);
    cluster.gnt(&install(1, "web3")).exits(1).says(&["no reachable node has an intact copy of image debian"]);
    assert_eq!([1, 2, 3].map(|node| stored(&cluster, node).len()), [0; 3]);
    cluster.ok("os remove debian");
    cluster.ok("cluster verify");
}

#[test]
fn killing_a_job_ends_its_transfer() {
    let (cluster, files) = (Cluster::up(2), Files::new());
    // At its limit, the transfer takes longer than a job is waited for.
    fs::write(files.path("large.raw"), vec![7; 80 << 20]).unwrap();
    cluster.ok(&format!("os add debian {}", files.path("large.raw")));
    let job = cluster.submit("instance add -t file -n node2 -s 80M -o debian --no-start --bwlimit 1M web1");
    wait_for("the transfer has begun", || !stored(&cluster, 2).is_empty());
    cluster.ok(&format!("job cancel --kill {job}"));
    cluster.job_end(job);
    assert!(stored(&cluster, 2).is_empty() && cluster.instances().is_empty());
}

#[test]
fn an_image_survives_its_first_node_and_a_restart() {
    let (cluster, files) = (Cluster::with(&["--nodes", "4", "--masters", "3"]), Files::new());
    // node3 is a standby, which forwards the upload.
    cluster.gnt_at(3, &format!("os add debian {}", files.convert("image", "-O qcow2"))).exits(0);
    assert_eq!([1, 2, 3, 4].map(|node| stored(&cluster, node).len()), [1, 1, 1, 0]);
    cluster.gnt_at(2, "cluster master-failover -f").exits(0);
    cluster.devcluster(&["kill", "node1"]).exits(0);
    for daemon in ["node2", "node3"] {
        cluster.devcluster(&["kill", daemon]).exits(0);
        cluster.devcluster(&["start", daemon]).exits(0);
    }
    let is_reached = || {
        cluster
            .gnt_at(2, "os list")
            .stderr
            .lines()
            .all(|line| !line.contains("node2") && !line.contains("node3"))
    };
    wait_for("the restarted nodes are connected", is_reached);
    cluster.gnt_at(2, &install(4, "web1")).exits(0);
    assert_holds_content(&first_disk(&cluster, 4, "web1"), 4);
}

#[test]
fn listings_show_an_image_and_its_nodes() {
    let (cluster, files) = (Cluster::up(2), Files::new());
    cluster.ok(&format!("os add debian {}", files.convert("image", "-O qcow2")));
    assert_eq!(cluster.ok("os list --no-headers --separator |").stdout, "debian|valid|upload|node1,node2\n");
    let info: Value = serde_json::from_str(&cluster.ok("os info --json debian").stdout).unwrap();
    let shown = ["format", "file_size", "disk_size", "sha256", "stored_on"].map(|key| info[key].clone());
    assert_eq!(shown, [json!("qcow2"), json!(1), json!(4), json!(files.sha256("image")), json!(["node1"])]);
    cluster.ok("os info debian").says(&["qcow2", "on node1: valid, images/", "on node2: on demand"]);
    fs::remove_file(&stored(&cluster, 1)[0]).unwrap();
    cluster.ok("os list").says(&["broken"]);
    cluster.ok("os diagnose debian").says(&["no reachable node has the image"]);
}

#[test]
fn verify_reports_lost_images_and_the_files_of_removed_ones() {
    let cluster = with_image(Cluster::up(2));
    cluster.ok(&install(2, "web1"));
    cluster.ok("instance remove -f web1");
    cluster.ok("node modify --offline yes node2");
    fs::remove_file(&stored(&cluster, 1)[0]).unwrap();
    cluster.gnt("cluster verify").exits(1).says(&["no reachable node has image debian"]);
    cluster.ok("os remove debian");
    cluster.ok("node modify --offline no node2");
    let orphan = stored(&cluster, 2)[0].file_name().unwrap().to_str().unwrap().to_owned();
    cluster.ok("cluster verify").says(&["files of removed images", &orphan]);
}
