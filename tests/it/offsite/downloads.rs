//! Restores that are interrupted or cannot mount, and the bandwidth of checks.

use std::time::{Duration, Instant};

use super::vault::{IMPORT, Vault, has_fuse, restored, scramble, use_restic_0_18, wrap_restic};
use crate::{
    backups::{disks, settle},
    harness::cluster::{Cluster, wait_for},
};

#[test]
fn the_verification_of_local_backups_keeps_to_the_bandwidth() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t file -n node1 -s 2M -o none --no-start web1");
    scramble(&cluster, 0, 2);
    for flag in ["", "--incremental"] {
        cluster.ok(&format!("backup export -n node1 {flag} web1"));
        cluster.ok("cluster modify --copy-bandwidth 1M");
        let begun = Instant::now();
        cluster.ok("backup verify web1");
        assert!(begun.elapsed() > Duration::from_millis(1500), "{flag}");
        cluster.ok("cluster modify --copy-bandwidth none");
        cluster.ok("backup remove --all web1");
    }
}

/// Uploads a web1 with so much data.
fn uploaded(cluster: &Cluster, mib: u64) -> Vault {
    cluster.ok(&format!("instance add -t file -n node1 -s {}M -o none --no-start web1", mib + 1));
    scramble(cluster, 1, mib);
    let vault = Vault::new().add(cluster, "-n node2");
    cluster.ok("backup export -n node2 --remote vault web1");
    vault
}

/// Interrupts a restore, and loses the data that it has copied by then. Starting again would therefore fail.
fn a_restore_continues(prepare: fn(&Cluster), victim: &str) {
    let cluster = Cluster::up(2);
    prepare(&cluster);
    let vault = uploaded(&cluster, 2);
    cluster.ok("instance grow-disk web1 0 93M");
    // The first segment stays in the first upload's pack.
    scramble(&cluster, 4, 92);
    let first_pack = vault.sh(&cluster, "ls -S repo/data/*/* | sed -n 1p").exits(0).stdout;
    cluster.ok("backup export -n node2 --remote vault web1");

    let job = cluster.submit(&format!("{IMPORT} --bwlimit 8M copy"));
    let copied = || {
        let files = format!("find {} -type f -newer {}", cluster.node_dir(1).display(), first_pack.trim());
        let largest = format!(
            "{files} -size 96M ! -samefile {} -printf '%k\\n'",
            crate::backups::disk_files(&cluster, "web1")[0].display()
        );
        vault.sh(&cluster, &largest).stdout.trim().parse::<u64>().unwrap_or(0) / 1024
    };
    wait_for("a third is copied", || copied() > 32);
    vault.sh(&cluster, &format!("rm -f {first_pack}")).exits(0);
    if victim == "restic" {
        let daemon = cluster.node_dir(2).join("noded.pid");
        vault
            .sh(&cluster, &format!("kill -KILL $(pgrep -P $(cat {}) -f 'restic mount')", daemon.display()))
            .exits(0);
    } else {
        for verb in ["kill", "start"] {
            cluster.devcluster(&[verb, victim]).exits(0);
        }
    }
    assert!(settle(&cluster, job), "{:?}", cluster.job(job));
    assert!(disks(&cluster, "copy") == disks(&cluster, "web1"));
    assert!(!std::fs::read_to_string("/proc/mounts").unwrap().contains(cluster.dir().to_str().unwrap()));
}

mod long {
    use super::*;

    #[test]
    fn a_restore_continues_after_its_restic_is_killed() {
        if has_fuse() {
            a_restore_continues(|_| (), "restic");
            a_restore_continues(use_restic_0_18, "restic");
        }
    }

    #[test]
    fn a_restore_continues_after_its_node_daemon_is_killed() {
        if has_fuse() {
            a_restore_continues(|_| (), "node2");
        }
    }

    #[test]
    fn a_restore_works_where_restic_cannot_mount() {
        if !has_fuse() {
            return;
        }
        let cluster = Cluster::up(2);
        let vault = uploaded(&cluster, 12);
        let tried = vault.safe.path().join("tried");
        wrap_restic(&cluster, &format!("if [ $1 = mount ]; then touch {}; exit 1; fi", tried.display()));
        assert!(restored(&cluster, 1) == disks(&cluster, "web1") && tried.exists());
    }

    #[test]
    fn a_check_keeps_to_the_bandwidth_of_its_remote() {
        if !has_fuse() {
            return;
        }
        let cluster = Cluster::up(2);
        let _vault = uploaded(&cluster, 16);
        cluster.ok("backup remote modify --bandwidth 1 vault");
        let begun = Instant::now();
        cluster.ok("backup remote check --read-data vault");
        assert!(begun.elapsed() > Duration::from_secs(14));
    }
}
