//! Each directory that Muster fills becomes a problem while it still has room.

use std::{fs, path::Path};

use super::{control, wait_for_event};
use crate::{
    harness::{
        cluster::{Cluster, wait_for},
        small_disk::SmallDisk,
        tools::not_run,
    },
    offsite::vault::{Vault, has_fuse},
};

fn mount(path: &Path, mebibytes: u32) -> Option<SmallDisk> {
    fs::create_dir_all(path).unwrap();
    let disk = SmallDisk::mount(path, mebibytes);
    if disk.is_none() {
        not_run("a disk that is nearly full: this needs root");
    }
    disk
}

/// Waits until `verify` passes, and its output contains the text or no longer does.
#[track_caller]
fn wait_for_verify(cluster: &Cluster, text: &str, is_said: bool) {
    wait_for(text, || {
        let verified = cluster.gnt("cluster verify");
        verified.status.success() && verified.stdout.contains(text) == is_said
    });
}

#[test]
fn the_store_is_reported_while_its_backup_still_fits() {
    let cluster = Cluster::up(1);
    control(&cluster, "kill", "master");
    control(&cluster, "kill", "node1");
    let Some(disk) = mount(&cluster.node_dir(1).join("state"), 256) else { return };
    control(&cluster, "start", "node1");
    control(&cluster, "start", "master");
    disk.fill_but(40);
    wait_for_verify(&cluster, "ENODESPACE", false);

    disk.fill_but(22);
    cluster.ok("cluster verify").says(&[
        "warning: node node1: ENODESPACE: only 2",
        "M of 256M is free for the node's state in",
        "state/master (a backup or an upgrade needs",
    ]);
    wait_for_event(&cluster, "Directory nearly full");
    cluster.ok(&format!("cluster backup {}", cluster.dir().join("saved").display()));
    disk.make_room();
    wait_for_verify(&cluster, "ENODESPACE", false);
}

#[test]
fn the_directories_of_backups_images_and_shared_disks_are_reported() {
    let cluster = Cluster::up(1);
    let node = cluster.node_dir(1);
    let config: toml::Table = fs::read_to_string(node.join("noded.toml")).unwrap().parse().unwrap();
    for (path, what) in [
        (node.join("export"), "the backups"),
        (node.join("storage/images"), "the images"),
        (node.join("state/restic/cache"), "restic's cache"),
        (config["shared_storage_dir"].as_str().unwrap().into(), "the shared disks"),
    ] {
        let Some(disk) = mount(&path, 64) else { return };
        disk.fill_but(4);
        let finding = format!("ENODESPACE: only 4M of 64M is free for {what} in {}", path.display());
        wait_for_verify(&cluster, &finding, true);
        disk.make_room();
        wait_for_verify(&cluster, "ENODESPACE", false);
    }
}

#[test]
fn a_remote_that_is_a_directory_is_reported_from_the_cached_states() {
    if !has_fuse() {
        return;
    }
    let cluster = Cluster::up(1);
    let vault = Vault::new();
    let Some(disk) = mount(&vault.safe.path().join("repo"), 64) else { return };
    let _vault = vault.add(&cluster, "");
    disk.fill_but(4);
    // Unlike `verify`, `status` asks no node.
    wait_for("the problem", || {
        cluster.ok("cluster status").stdout.contains("of 64M is free for the remote in")
    });
    cluster.ok("backup remote remove -f vault");
    wait_for_verify(&cluster, "ENODESPACE", false);
    drop(disk);
}
