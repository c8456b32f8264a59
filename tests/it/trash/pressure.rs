//! The trash gives way to guests, with the default limit and without a master.

use std::{fs, path::PathBuf};

use super::{entries, file, use_default_limit};
use crate::harness::{
    cluster::{Cluster, wait_for},
    guests::{self, booted},
    small_disk::SmallDisk,
    tools::not_run,
};

fn small_pool(cluster: &Cluster, mebibytes: u32) -> Option<SmallDisk> {
    let Some(disk) = SmallDisk::mount(&cluster.node_dir(2).join("storage"), mebibytes) else {
        not_run("a pool that fills up: mounting a file system needs root");
        return None;
    };
    use_default_limit(cluster, 2);
    Some(disk)
}

/// Removes an instance whose disk is full, and returns its file.
fn discard(cluster: &Cluster, flags: &str, name: &str, mebibytes: usize) -> PathBuf {
    cluster.ok(&format!("instance add -t file -n node2 -s {mebibytes}M -o none --no-start {flags} {name}"));
    let file = file(cluster, name);
    fs::write(&file, vec![1; mebibytes << 20]).unwrap();
    cluster.ok(&format!("instance remove -f {name}"));
    file
}

#[test]
fn a_project_displaces_its_own_entries_and_then_the_oldest_go() {
    let cluster = Cluster::up(2);
    let Some(disk) = small_pool(&cluster, 100) else { return };
    cluster.ok("project add busy");
    let oldest = discard(&cluster, "", "web1", 10);
    let second = discard(&cluster, "", "web2", 10);
    for name in ["ci1", "ci2", "ci3"] {
        discard(&cluster, "--project busy", name, 20);
    }
    let left = ["web1:instance", "web2:instance", "ci2:instance", "ci3:instance"];
    wait_for("the project's oldest entry is gone", || entries(&cluster) == left);
    cluster.ok("trash purge -f ci2 ci3");

    cluster.devcluster(&["kill", "master"]).exits(0);
    disk.fill_but(25);
    wait_for("the node frees the oldest entry", || !oldest.exists());
    cluster.devcluster(&["start", "master"]).exits(0);
    wait_for("the master has heard of it", || entries(&cluster) == ["web2:instance"]);
    assert!(second.exists());
    cluster.ok("cluster audit --action FreeTrash").says(&["web1"]);
    cluster.ok("trash restore web2");
    disk.fill_but(20);
    wait_for("the dry run warns", || {
        cluster.ok("instance remove -f --dry-run web2").to_string().contains("is too full")
    });
}

mod labs {
    use super::*;
    use crate::sparse_disks::in_guest;

    #[test]
    fn a_guest_keeps_writing_while_the_trash_gives_way_in_a_sparse_pool() {
        let cluster = guests::cluster(2);
        let Some(_disk) = small_pool(&cluster, 160) else { return };
        let kept = ["old1", "old2", "old3"].map(|name| discard(&cluster, "", name, 30));
        cluster.ok("instance add -t file -n node2 -s 120M -m 96M -o tiny web1");
        booted(&cluster, 2, "web1", 1);
        // With the trash, the pool has no room for this.
        assert!(kept.iter().all(|file| file.exists()));
        let write = "dd if=/data of=/dev/vda bs=1M seek=$at conv=fsync 2>/dev/null";
        in_guest(&cluster, "head -c 1048576 /dev/urandom >/data");
        in_guest(&cluster, &format!("(for at in $(seq 100); do {write} || exit 1; sleep 0.1; done)"));
        wait_for("the trash is empty", || entries(&cluster).is_empty());
        assert!(!cluster.ok("cluster events --after 0").stdout.contains("paused"));
    }
}
