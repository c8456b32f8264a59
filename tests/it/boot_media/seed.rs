//! The device of the cloud-init seed.

use std::{fs, os::unix::fs::MetadataExt};

use crate::harness::{
    cluster::Cluster,
    guests::{ask, booted, cluster, folder, in_sync, pid, powerless_user},
};

/// Checks that the third disk is the last one and the seed, and returns its digest as the guest reads it.
#[track_caller]
fn seed_digest(cluster: &Cluster) -> String {
    let typed = "echo 3 >/proc/sys/vm/drop_caches; cd /sys/block; \
                 echo =$(echo vd?) $(cat vdc/serial) $(cat vd?/ro) $(md5sum </dev/vdc) $((6*7))END\n";
    let text = ask(cluster, "web1", typed, "42END");
    let (_, rest) = text.split_once("=vda vdb vdc cloud-init 0 0 1 ").unwrap_or_else(|| panic!("{text}"));
    rest[..32].to_owned()
}

#[test]
fn the_seed_is_the_last_disk_and_follows_the_guest() {
    let cluster = cluster(2);
    let disks = "--disk 0:size=16M --disk 1:size=16M";
    cluster.ok(&format!("instance add -t mirror -n node1:node2 {disks} -m 96M -o tiny --cloud-init web1"));
    booted(&cluster, 1, "web1", 1);
    let digest = seed_digest(&cluster);
    let file = fs::metadata(folder(&cluster, 1, "web1").join("seed.img")).unwrap();
    assert_eq!(
        (file.mode() & 0o777, file.uid().to_string()),
        (0o600, powerless_user(pid(&cluster, 1, "web1")))
    );

    cluster.ok("backup export --noshutdown -n node2 web1");
    in_sync(&cluster, "web1");
    cluster.ok("instance migrate -f web1");
    assert_eq!(seed_digest(&cluster), digest);

    // On this machine type, the seed is behind a bridge.
    cluster.ok("instance modify -H machine_version=pc web1");
    in_sync(&cluster, "web1");
    cluster.ok("instance failover -f web1");
    booted(&cluster, 1, "web1", 1);
    assert_eq!(seed_digest(&cluster), digest);
}
