//! Uploads, retention and secrets, with a directory as the remote.

use super::vault::{IMPORT, Vault, becomes, has_fuse, restored, scramble, stored, use_restic_0_18};
use crate::{
    backups::{add_schedule, create, disk_files, list, write},
    harness::cluster::{Cluster, wait_for},
};

fn uploads_and_prunes(cluster: &Cluster) {
    create(cluster, 1);
    cluster.script(
        1,
        "global-pre.d",
        "10-env",
        &format!("(env; cat $GANETI_OPERATION_PATH) >>{}/seen", cluster.dir().display()),
    );
    let vault = Vault::new().add(cluster, "--keep-last 1 --keep-daily 0 --keep-weekly 0 --keep-monthly 0");
    cluster.ok("backup export -n node2 --remote vault --dry-run web1");
    cluster.ok("backup export -n node2 --remote vault web1");
    add_schedule(cluster);
    cluster.ok("backup schedule modify --remote vault nightly");
    cluster.gnt("backup remote remove -f vault").exits(1).says(&["schedule nightly"]);

    let second = write(cluster, 3, 2);
    vault.sh(cluster, "mv repo unmounted").exits(0);
    cluster.ok("backup export -n node2 --schedule nightly web1");
    becomes(cluster, "upload:failed");
    cluster.gnt("cluster verify").exits(1).says(&["EINSTANCEUPLOAD", "no repository"]);
    vault.sh(cluster, "mv unmounted repo").exits(0);
    becomes(cluster, "upload:ok");
    assert_eq!(stored(cluster, "generation"), "1 2");
    cluster.ok("backup remote prune vault");
    assert_eq!(
        (stored(cluster, "generation"), list(cluster, "backup list", "generation")),
        ("2".into(), "1 2".into())
    );
    assert!(restored(cluster, 2) == second);
    cluster.ok("cluster verify");

    for line in [
        "project add shop",
        "user add eve --no-password",
        "grant add --user eve --project shop --role operator",
        "instance modify --project shop web1",
    ] {
        cluster.ok(line);
    }
    let token = cluster.ok("token add eve test").stdout;
    for verb in [
        "remote backups vault",
        "export -n node2 --remote vault web1",
        "import -t file --src-node node1 --remote vault --src-dir web1 stolen",
    ] {
        vault
            .sh(cluster, &format!("MUSTER_TOKEN={} gnt-backup {verb}", token.trim()))
            .exits(1)
            .says(&["remote vault"]);
    }

    // Only the master's store and the exported keys have the key.
    let dir = cluster.dir().display();
    let search = format!(
        "gnt-cluster backup db >&2; gnt-cluster export-keys keys >&2; grep -rlFf vault.key db keys {dir} --exclude='cluster.db*' --exclude='log.db*'"
    );
    assert_eq!(vault.sh(cluster, &search).stdout, "keys\n");
    cluster.ok("backup schedule remove nightly");
    cluster.ok("backup remote remove -f vault");
    assert_eq!(list(cluster, "backup status", "task"), "");
}

#[test]
fn generations_are_uploaded_retried_pruned_and_restored_without_leaking_the_key() {
    if has_fuse() {
        uploads_and_prunes(&Cluster::up(2));
    }
}

#[test]
fn a_schedule_takes_a_time_zone_and_an_interval() {
    let cluster = Cluster::up(1);
    cluster.ok(
        "backup schedule add -n node1 --tags prod --at 02:00 --every 1h --time-zone asia/kathmandu often",
    );
    assert_eq!(list(&cluster, "backup schedule list", "time_zone,keep_last"), "Asia/Kathmandu:24");
    assert!(cluster.ok("backup schedule list --json -o next").stdout.contains(":15:00"));
    for (flag, status, cause) in [
        ("--every 7h", 1, "divide a day"),
        ("--time-zone Berlin", 2, "Europe/Berlin"),
        ("--keep-last 200", 1, "the last 200"),
        ("--drill-node node1", 1, "--drill-every"),
        ("--remote safe", 1, "no remote safe"),
    ] {
        cluster.gnt(&format!("backup schedule modify {flag} often")).exits(status).says(&[cause]);
    }
}

mod long {
    use super::*;

    /// Each mount has a buffer of 16 MiB, which the allocator must not keep.
    #[test]
    fn uploads_do_not_grow_the_node_daemon() {
        if !has_fuse() {
            return;
        }
        let cluster = Cluster::up(2);
        create(&cluster, 1);
        let _vault = Vault::new().add(&cluster, "");
        let pid = std::fs::read_to_string(cluster.node_dir(2).join("noded.pid")).unwrap();
        let pid = rustix::process::Pid::from_raw(pid.trim().parse().unwrap()).unwrap();
        let upload = |_| {
            scramble(&cluster, 0, 1);
            cluster.ok("backup export -n node2 --remote vault web1");
            let used = crate::harness::guests::process_status(pid, "RssAnon");
            used.trim_end_matches(" kB").parse::<u64>().unwrap() / 1024
        };
        let used_mib: Vec<_> = (0..6).map(upload).collect();
        assert_eq!(stored(&cluster, "generation"), "1 2 3 4 5 6");
        assert!(used_mib[5] < used_mib[0] + 16, "{used_mib:?}");
    }

    #[test]
    fn restic_0_18_uploads_and_prunes() {
        if !has_fuse() {
            return;
        }
        let cluster = Cluster::up(2);
        use_restic_0_18(&cluster);
        uploads_and_prunes(&cluster);
    }

    #[test]
    fn a_slow_upload_of_a_2_tib_disk_blocks_no_job_and_follows_a_rename() {
        if !has_fuse() {
            return;
        }
        let cluster = Cluster::up(2);
        cluster.ok("cluster modify --ipolicy-disk-ratio 1000");
        cluster.ok("instance add -t file -n node1 -s 2T -o none --no-start web1");
        scramble(&cluster, 3, 30);
        scramble(&cluster, (2 << 20) - 1, 1);
        let vault = Vault::new().add(&cluster, "--bandwidth 1");
        cluster.ok("backup export -n node2 --incremental web1");
        let upload = cluster.submit("backup upload --remote vault web1");
        wait_for("restic uploads", || {
            vault.sh(&cluster, "pgrep -f 'kind=data,name=web[1].*size_mib=2097152'").status.success()
        });
        vault.sh(&cluster, "ps -eo args >arguments; ! grep -Ff vault.key arguments").exits(0);
        for line in [
            "backup export -n node2 --incremental web1",
            "instance move -f -n node2 web1",
            "instance rename web1 www",
        ] {
            cluster.ok(line);
        }
        assert!(!crate::harness::ask::is_ended(&cluster.job(upload)));
        vault.sh(&cluster, &format!("gnt-job wait {upload}")).exits(0);
        cluster.ok(&format!("{} copy", IMPORT.replace("web1", "www")));
        let [original, copy] =
            ["www", "copy"].map(|name| disk_files(&cluster, name)[0].display().to_string());
        vault.sh(&cluster, &format!("qemu-img compare -f raw -F raw {original} {copy}")).exits(0);
    }

    #[test]
    fn a_drained_queue_delays_an_upload_and_the_status_says_so() {
        if !has_fuse() {
            return;
        }
        let cluster = Cluster::up(2);
        let (content, _vault) = (create(&cluster, 1), Vault::new().add(&cluster, ""));
        add_schedule(&cluster);
        for line in [
            "backup schedule modify --remote vault --drill-every 7d nightly",
            "cluster watcher pause 1h",
            "backup export -n node2 --schedule nightly web1",
            "cluster queue drain",
            "cluster watcher continue",
        ] {
            cluster.ok(line);
        }
        becomes(&cluster, "upload:waiting");
        cluster.ok("backup status").says(&["drained"]);
        assert_eq!(stored(&cluster, "generation"), "");
        cluster.ok("cluster queue undrain");
        becomes(&cluster, "drill:ok");
        assert!(restored(&cluster, 1) == content);
    }

    #[test]
    fn a_second_cluster_prunes_only_its_own_backups() {
        if !has_fuse() {
            return;
        }
        let (first, second) = (Cluster::up(1), Cluster::up(1));
        let vault = Vault::new().add(&first, "");
        let add = "gnt-backup remote add --key-file vault.key --keep-last 1 --keep-daily 0 --keep-weekly 0 --keep-monthly 0";
        vault
            .sh(&second, &format!("{add} vault $RESTIC_REPOSITORY; restic backup --tag private vault.key"))
            .exits(0);
        second.ok("backup remote take-over -f vault");
        for cluster in [&first, &second] {
            create(cluster, 1);
            (0..2).for_each(|_| drop(cluster.ok("backup export -n node1 --remote vault web1")));
        }
        second.ok("backup remote prune vault");
        assert_eq!(stored(&first, "generation"), "1 2 2");
        vault.sh(&first, "restic snapshots --tag private").says(&["1 snapshots"]);
        let oldest = stored(&first, "id")[..36].to_owned();
        first.ok(&format!("backup remote prune -f --forget {oldest} vault"));
        first
            .gnt(&format!("backup remote prune -f --forget {oldest} vault"))
            .exits(1)
            .says(&["has no backup"]);
    }
}
