//! Restore drills with the fake hypervisor.

use std::fs;

use super::vault::becomes;
use crate::{
    backups::{add_schedule, create, disk_files, list, settle},
    guest_metrics::sample,
    harness::cluster::{Cluster, wait_for},
    web::{metrics::checked_metrics, pages, serve},
};

fn assert_nothing_is_left(cluster: &Cluster) {
    let storage =
        disk_files(cluster, "web1")[0].with_file_name("").display().to_string().replace("node1", "node2");
    assert_eq!(crate::storage_lab::sh(&format!("find {storage} -type f")), "");
    assert_eq!(list(cluster, "instance list", "name"), "web1");
    cluster.gnt("cluster verify").does_not_say("ORPHAN");
}

#[test]
fn a_scheduled_drill_runs_the_scripts_and_its_failure_is_a_problem_until_one_passes() {
    let cluster = Cluster::up(2);
    let (web, seen) = (serve(&cluster, ""), cluster.dir().join("seen"));
    create(&cluster, 1);
    cluster.gnt("backup drill web1").exits(1).says(&["no generation of web1"]);
    cluster.script(
        2,
        "backup-drill.d",
        "10-note",
        &format!("echo $GANETI_INSTANCE_NAME $GANETI_DRILL_GENERATION >{}", seen.display()),
    );
    cluster.script(2, "backup-drill.d", "20-database", "echo no tables; exit 1");
    add_schedule(&cluster);
    cluster.ok("backup schedule modify --drill-every 7d nightly");
    becomes(&cluster, "drill:new");
    cluster.ok("backup export -n node2 --schedule nightly web1");
    becomes(&cluster, "drill:failed");
    cluster.gnt("cluster verify").exits(1).says(&["EINSTANCEDRILL", "20-database", "no tables"]);
    wait_for("it is a problem", || cluster.gnt("cluster status --json").stdout.contains("EINSTANCEDRILL"));
    let metric = |name| {
        sample(
            &checked_metrics(&web),
            &format!(r#"muster_backup_task_{name}{{task="drill",guest="web1",remote=""}}"#),
        )
    };
    assert_eq!((metric("failed"), cluster.instance("web1").proven_ms), (1.0, None));
    let (_, page) = pages(&web, "reader", &[serde_json::json!(["/console/backups"])]).remove(0);
    assert!(
        ["Proven restore", "Failed or overdue", "no tables"].iter().all(|it| page.contains(it)),
        "{page}"
    );
    assert_eq!(fs::read_to_string(seen).unwrap(), "web1 1\n");
    assert_nothing_is_left(&cluster);

    cluster.unscript(2, "backup-drill.d", "20-database");
    cluster.ok("backup drill web1");
    assert!(metric("failed") == 0.0 && metric("timestamp_seconds") > 1e9);
    assert_nothing_is_left(&cluster);
    cluster.ok("instance rename web1 www");
    assert!(list(&cluster, "instance list", "proven_restore").starts_with(char::is_numeric));
    cluster.ok("cluster verify");
}

#[test]
fn a_drill_needs_no_quota_blocks_no_job_and_survives_its_master() {
    let cluster = Cluster::up(2);
    create(&cluster, 1);
    cluster.ok("project add --quota instances=1 shop");
    cluster.ok("instance modify --project shop -B protected=true web1");
    cluster.ok("backup export -n node2 --incremental web1");
    let held = cluster.dir().join("held");
    cluster.script(
        2,
        "backup-drill.d",
        "10-wait",
        &format!("touch {0}; while [ -e {0} ]; do sleep 0.1; done", held.display()),
    );
    for passes in [false, true] {
        let job = cluster.submit("backup drill web1");
        wait_for("the script runs", || held.exists());
        cluster.ok("instance add-tags web1 free");
        cluster.gnt("cluster verify").does_not_say("ORPHAN");
        if passes {
            for verb in ["kill", "start"] {
                cluster.devcluster(&[verb, "master"]).exits(0);
            }
        } else {
            cluster.ok(&format!("job cancel --kill {job}"));
        }
        fs::remove_file(&held).unwrap();
        assert_eq!((settle(&cluster, job), cluster.instance("web1").proven_ms.is_some()), (passes, passes));
        assert_nothing_is_left(&cluster);
    }
}

mod long {
    use super::*;

    #[test]
    fn a_drill_spares_an_instance_that_takes_its_name_and_is_repaired_after_its_nodes_death() {
        let cluster = Cluster::up(2);
        create(&cluster, 1);
        cluster.ok("backup export -n node2 --incremental web1");
        let held = cluster.dir().join("held");
        cluster.script(
            2,
            "backup-drill.d",
            "10-wait",
            &format!("touch {0}; while [ -e {0} ]; do sleep 0.1; done", held.display()),
        );
        let start = || {
            let job = cluster.submit("backup drill web1");
            wait_for("the script runs", || held.exists());
            job
        };
        let job = start();
        let log = cluster.ok(&format!("job info {job}")).stdout;
        let name = &log[log.find("drill-").unwrap()..][..14];
        cluster.ok(&format!("instance add -t diskless -n node1 -o none {name}"));
        fs::remove_file(&held).unwrap();
        assert!(!settle(&cluster, job));
        cluster.ok(&format!("instance remove -f {name}"));

        let job = start();
        cluster.devcluster(&["kill", "node2"]).exits(0);
        cluster.begin(&format!("job wait {job}")).finish_within(crate::offsite::vault::LIMIT).exits(1);
        fs::remove_file(&held).unwrap();
        cluster.devcluster(&["start", "node2"]).exits(0);
        assert!(!settle(&cluster, job));
        assert_nothing_is_left(&cluster);
    }
}

#[test]
fn a_drill_that_a_restored_configuration_interrupts_is_repaired() {
    let cluster = Cluster::up(2);
    create(&cluster, 1);
    cluster.ok("backup export -n node2 --incremental web1");
    let (held, backup) = (cluster.dir().join("held"), cluster.dir().join("backup").display().to_string());
    cluster.script(
        2,
        "backup-drill.d",
        "10-wait",
        &format!("touch {0}; while [ -e {0} ]; do sleep 0.1; done", held.display()),
    );
    let job = cluster.submit("backup drill web1");
    wait_for("the script runs", || held.exists());
    cluster.ok(&format!("cluster backup {backup}"));
    cluster.devcluster(&["kill", "master"]).exits(0);
    cluster.program("masterd", 1, &["--restore", &backup]).exits(0);
    cluster.devcluster(&["start", "master"]).exits(0);
    assert!(!settle(&cluster, job));
    assert_nothing_is_left(&cluster);
    fs::remove_file(held).unwrap();
}

#[test]
fn a_restore_overtakes_a_prune_that_waits_for_another_job() {
    if !super::vault::has_fuse() {
        return;
    }
    let cluster = Cluster::up(1);
    create(&cluster, 1);
    let _vault = super::vault::Vault::new().add(&cluster, "");
    cluster.ok("backup export -n node1 --remote vault web1");
    let held = cluster.dir().join("held");
    cluster.script(
        1,
        "backup-drill.d",
        "10-wait",
        &format!("touch {0}; while [ -e {0} ]; do sleep 0.1; done", held.display()),
    );
    cluster.submit("backup drill --remote vault web1");
    wait_for("the script runs", || held.exists());
    let prune = cluster.submit("backup remote prune vault");
    cluster.ok("backup restore -f --remote vault web1");
    fs::remove_file(held).unwrap();
    assert!(settle(&cluster, prune));
}
