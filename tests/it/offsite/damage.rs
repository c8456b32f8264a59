//! Wrong keys, and remotes that are damaged, full, unreachable or append-only.

use super::{
    s3::{CREDENTIALS, Server},
    vault::{IMPORT, Vault, has_fuse, restored, scramble, stored, use_restic_0_18},
};
use crate::{
    backups::{create, disks},
    harness::{cluster::Cluster, small_disk::SmallDisk},
};

/// Saves a generation again without its second segment, under a record that is otherwise genuine.
const DROP_SEGMENT: &str = r#"
tags() { restic snapshots --json --tag $1 | jq -r '.[0].tags | join(",")' | sed 's/generation=1/generation=9/'; }
restic restore --tag kind=data --target . latest
rm disks/sda/*/00000001-*
id=$(restic backup --json --tag $(tags kind=data) disks | jq -r '.snapshot_id // empty')
restic dump --tag kind=record latest backup.json >backup.json
restic backup --tag $(tags kind=record | sed "s/data=[^,]*/data=$id/") backup.json"#;

fn damage_is_named(cluster: &Cluster) {
    cluster.ok("instance add -t file -n node1 -s 14M -o none --no-start web1");
    scramble(cluster, 3, 11);
    let (vault, before) = (Vault::new().add(cluster, ""), disks(cluster, "web1"));
    vault
        .sh(cluster, "echo 0123456789 >other; gnt-backup remote modify --key-file other vault")
        .exits(1)
        .says(&["key is wrong"]);
    cluster.ok("backup export -n node1 --remote vault web1");
    vault.sh(cluster, DROP_SEGMENT).exits(0);
    cluster.gnt(&format!("{IMPORT} --generation 9 copy")).exits(1).says(&["a segment is missing", "3 of 4"]);

    let overwrite = |files: &str| {
        let line = format!(
            "f=$(ls -S {files} | sed -n 1p); chmod u+w $f; dd if=/dev/zero of=$f bs=1k seek=999 count=1 conv=notrunc"
        );
        vault.sh(cluster, &line).exits(0);
    };
    overwrite("repo/data/*/*");
    cluster.gnt("backup remote check --read-data vault").exits(1).says(&["repository is damaged"]);
    cluster
        .gnt("backup restore -f --remote vault --generation 1 web1")
        .exits(1)
        .says(&["repository is damaged"]);
    assert!(disks(cluster, "web1") == before);
    cluster.ok("backup verify web1");

    // A local generation that cannot be read never becomes a backup on the remote.
    scramble(cluster, 0, 2);
    cluster.ok("backup export -n node1 --incremental web1");
    overwrite(&format!("{}/*-2-*.qcow2", cluster.exports()[0].path));
    cluster.gnt("backup upload --remote vault web1").exits(1).says(&["does not match its checksum"]);
    assert_eq!(stored(cluster, "generation"), "1 9");
    cluster.gnt("cluster verify").exits(1).says(&["ENODEEXPORT", "ECLUSTERREMOTE"]).does_not_say("ORPHAN");
}

/// Keeps a copy of generation 1's record, truncates its file, and prints that file's path.
const TRUNCATE_RECORD: &str = r#"
f=repo/snapshots/$(restic snapshots --json --tag kind=record,generation=1 | jq -r '.[0].id')
cp $f record
chmod u+w $f
truncate -s 100 $f
echo $f"#;

fn an_unread_record_stops_the_pruning(cluster: &Cluster) {
    let (first, vault) = (create(cluster, 1), Vault::new().add(cluster, "--keep-last 7"));
    cluster.ok("backup export -n node1 --remote vault web1");
    scramble(cluster, 0, 1);
    cluster.ok("backup export -n node1 --remote vault web1");
    let ids = stored(cluster, "id");
    let damage = || {
        let file = vault.sh(cluster, TRUNCATE_RECORD).exits(0).stdout.trim().to_owned();
        // As if another node had uploaded it.
        std::fs::remove_dir_all(cluster.node_dir(1).join("state/restic/cache")).unwrap();
        file
    };
    let file = damage();
    let snapshots = || vault.sh(cluster, "ls repo/snapshots").exits(0).stdout;
    let before = snapshots();
    let forget = format!("prune -f --forget {}", ids.split(' ').next().unwrap());
    for verb in ["prune", &forget, "check"] {
        let refusal = cluster.gnt(&format!("backup remote {verb} vault")).exits(1);
        assert_eq!(snapshots(), before, "{verb}");
        refusal.says(&["cannot read 1 of", file.trim_start_matches("repo/")]);
    }

    cluster.gnt("backup remote backups vault").exits(1).says(&["incomplete"]);

    vault.sh(cluster, &format!("cp record {file}")).exits(0);
    cluster.ok("backup remote prune vault");
    assert!(restored(cluster, 1) == first);

    // The manual's remedy for a file that is lost for good.
    vault.sh(cluster, &format!("rm {}", damage())).exits(0);
    cluster.ok("backup remote prune vault");
    assert_eq!(stored(cluster, "generation"), "2");
    assert!(restored(cluster, 2) == disks(cluster, "web1"));
}

/// The changelog's remedy for a prune of 0.3.0 that has deleted a generation's data and left its record.
fn a_pruned_generation_is_uploaded_again(cluster: &Cluster) {
    let (first, vault) = (create(cluster, 1), Vault::new().add(cluster, ""));
    cluster.ok("backup export -n node1 --remote vault web1");
    scramble(cluster, 0, 1);
    cluster.ok("backup export -n node1 --remote vault web1");
    let ids = stored(cluster, "id");
    let data = "restic snapshots --json --tag kind=data,generation=1 | jq -r '.[].id'";
    vault.sh(cluster, &format!("restic forget --prune $({data})")).exits(0);
    assert_eq!(stored(cluster, "generation"), "2");
    let forget = format!("--forget={}", ids.split(' ').next().unwrap());
    cluster.gnt("backup remote check vault").exits(1).says(&["generation 1 of web1 are gone", &forget]);

    cluster.ok("backup upload --remote vault --generation 1 web1");
    cluster.ok("backup remote check vault");
    cluster.ok("backup remote prune vault");
    assert!(restored(cluster, 1) == first);

    vault.sh(cluster, &format!("restic forget --prune $({data})")).exits(0);
    cluster.gnt("backup remote check vault").exits(1);
    cluster.ok(&format!("backup remote prune -f {forget} vault"));
    cluster.ok("backup remote check vault");
}

fn refusals_are_named(cluster: &Cluster) {
    let ((server, vault), content) = (Server::start(), create(cluster, 1));
    let vault = vault.add(cluster, &format!("{CREDENTIALS} --append-only yes"));
    let wrong = "sed s/KEY=/KEY=x/ s3.env >other; gnt-backup remote modify --credentials-file other vault";
    vault.sh(cluster, wrong).exits(1).says(&["denies access"]);
    server.control("kill").exits(0);
    vault.sh(cluster, "gnt-backup remote check vault").exits(1).says(&["unreachable"]);
    server.allow("read,write");
    server.control("serve").exits(0);
    vault.sh(cluster, "gnt-backup export -n node1 --remote vault web1").exits(0);
    cluster.gnt("backup remote prune vault").exits(1).says(&["append-only"]);
    assert!(restored(cluster, 1) == content);
    cluster.ok("backup remote check vault");
}

fn a_full_remote_is_named(cluster: &Cluster) {
    let vault = Vault::new();
    std::fs::create_dir(&vault.location).unwrap();
    let Some(disk) = SmallDisk::mount(vault.location.as_ref(), 16) else {
        return crate::harness::tools::not_run("a full remote: this needs root");
    };
    let (content, vault) = (create(cluster, 1), vault.add(cluster, ""));
    disk.fill();
    vault.sh(cluster, "gnt-backup export -n node1 --remote vault web1").exits(1).says(&["remote is full"]);
    cluster.ok("backup verify web1");
    disk.make_room();
    super::vault::becomes(cluster, "upload:ok");
    assert!(restored(cluster, 1) == content);
    drop(disk);
}

fn a_full_remote_is_pruned(cluster: &Cluster) {
    let vault = Vault::new();
    std::fs::create_dir(&vault.location).unwrap();
    let Some(disk) = SmallDisk::mount(vault.location.as_ref(), 100) else {
        return crate::harness::tools::not_run("a full remote: this needs root");
    };
    cluster.ok("instance add -t file -n node1 -s 24M -o none --no-start web1");
    let vault = vault.add(cluster, super::vault::KEEP_ONE);
    scramble(cluster, 0, 24);
    // The first upload's packs stay half used, and the second's not at all.
    for _ in 0..3 {
        cluster.ok("backup export -n node1 --remote vault web1");
        [0, 8, 16].into_iter().for_each(|from| scramble(cluster, from, 4));
    }
    let free_mib = "echo $(($(stat -f -c '%a * %S' repo) >> 20))";
    vault.sh(cluster, &format!("head -c $(($({free_mib}) - 2))M /dev/zero >repo/other")).exits(0);
    cluster.gnt("backup remote prune vault");
    assert!(vault.sh(cluster, free_mib).exits(0).stdout.trim().parse::<u32>().unwrap() >= 10);
    assert_eq!(stored(cluster, "generation"), "3");
    drop(disk);
}

fn with_0_18(test: fn(&Cluster)) {
    with_installed(|cluster| {
        use_restic_0_18(cluster);
        test(cluster);
    });
}

fn with_installed(test: impl FnOnce(&Cluster)) {
    if has_fuse() {
        test(&Cluster::up(1));
    }
}

#[test]
fn a_prune_deletes_nothing_while_a_record_cannot_be_read() {
    with_installed(an_unread_record_stops_the_pruning);
}

mod labs {
    #[test]
    fn a_wrong_key_a_missing_segment_and_a_damaged_pack_are_errors() {
        super::with_installed(super::damage_is_named);
    }
}

mod long {
    use super::*;

    #[test]
    fn restic_0_18_names_damage() {
        with_0_18(damage_is_named);
    }

    #[test]
    fn restic_0_18_deletes_nothing_while_a_record_cannot_be_read() {
        with_0_18(an_unread_record_stops_the_pruning);
    }

    #[test]
    fn a_generation_whose_data_was_pruned_can_be_uploaded_again() {
        with_installed(a_pruned_generation_is_uploaded_again);
    }

    #[test]
    fn a_dead_server_is_named_and_one_that_forbids_deletion_works() {
        with_installed(refusals_are_named);
    }

    #[test]
    fn restic_0_18_names_refusals() {
        with_0_18(refusals_are_named);
    }

    #[test]
    fn a_prune_makes_room_on_a_full_remote() {
        with_installed(a_full_remote_is_pruned);
        with_0_18(a_full_remote_is_pruned);
    }

    #[test]
    fn a_full_remote_is_named_and_gets_the_backup_later() {
        with_installed(a_full_remote_is_named);
        with_0_18(a_full_remote_is_named);
    }
}
