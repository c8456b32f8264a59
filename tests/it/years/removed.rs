//! The backups of removed instances.

use super::Aged;
use crate::{
    backups::list,
    harness::cluster::wait_for,
    offsite::vault::{Vault, has_fuse},
};

fn add(cluster: &Aged, name: &str, flags: &str) {
    cluster.ok(&format!("instance add -t file -n node1 -s 1M -o none --no-nics --no-start {name}"));
    cluster.ok(&format!("backup export -n node1 {flags} {name}"));
}

#[test]
fn generations_of_removed_instances_go_after_their_retention_and_nothing_else_does() {
    let cluster = Aged::up(1);
    for name in ["back", "gone", "kept", "template"] {
        add(&cluster, name, "--incremental");
    }
    cluster.ok("backup export -n node1 --incremental template");
    cluster.ok("backup export -n node1 template");
    for name in ["back", "gone", "template"] {
        cluster.ok(&format!("instance remove -f --purge {name}"));
    }
    add(&cluster, "gone", "--incremental");
    cluster
        .ok("cluster verify")
        .says(&["the backups of 3 removed instances take", "delete_removed_backups_after"]);
    assert_eq!(list(&cluster, "backup list --removed", "export"), "back gone template template template");
    cluster.live(3);
    cluster.ok("cluster modify --upkeep delete_removed_backups_after=3d");
    cluster.ok("cluster verify").does_not_say("removed instances");
    wait_for("the time runs", || {
        cluster.record("removed_owners").as_object().is_some_and(|it| !it.is_empty())
    });

    cluster.go_to(1000);
    cluster.go_to(10);
    cluster.live(1);
    assert_eq!(cluster.exports().len(), 7, "neither the time before the setting nor a jump counts");
    cluster.ok("backup import -t file -n node1 --src-node node1 --src-dir back --no-start back");
    cluster.live(1);
    cluster.until("backup list --no-headers", |said| said.lines().count() == 4);
    assert_eq!(
        list(&cluster, "backup list", "export,owner,type"),
        "back:back:full gone:gone:full kept:kept:full template:-:plain"
    );
}

mod long {
    use super::*;

    #[test]
    fn a_remote_loses_only_the_backups_of_removed_instances() {
        if !has_fuse() {
            return;
        }
        let cluster = Aged::up(1);
        let _vault = Vault::new().add(&cluster, "-n node1");
        for name in ["gone", "kept"] {
            add(&cluster, name, "--remote vault");
        }
        cluster.ok("instance remove -f --purge gone");
        cluster.ok("cluster modify --upkeep delete_removed_backups_after=2d");
        wait_for("both places are known", || {
            cluster.record("removed_owners").as_object().is_some_and(|it| it.len() == 2)
        });
        cluster.live(1);
        cluster.ok("backup remote backups vault").says(&["gone", "kept"]);
        cluster.live(1);
        cluster.until("backup remote backups vault", |said| said.contains("kept") && !said.contains("gone"));
        cluster.ok("backup remote check --read-data vault");
        cluster.ok("backup import -t file -n node1 --remote vault --src-dir kept --no-start copy");
    }
}
