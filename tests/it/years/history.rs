//! Archiving and deleting jobs.

use std::fs;

use super::Aged;
use crate::{
    backups::{create, list},
    harness::cluster::{Cluster, wait_for},
};

fn is_stored(cluster: &Cluster, job: u64) -> bool {
    cluster.gnt(&format!("job info {job}")).status.success()
}

#[test]
fn jobs_are_archived_by_the_clock_but_deleted_only_by_the_days_that_the_master_has_run() {
    let cluster = Aged::up(1);
    cluster.ok("cluster info").says(&[
        "archive_jobs_after: 7d",
        "delete_jobs_after: 365d",
        "delete_jobs_above: 1G",
    ]);
    cluster.ok("cluster verify").does_not_say("--upkeep");
    cluster.gnt("cluster modify --upkeep delete_jobs_after=30").exits(2).says(&[
        "delete_jobs_after",
        "30",
        "hours or days",
    ]);
    cluster.ok("cluster modify --upkeep delete_jobs_after=3d");
    create(&cluster, 1);
    let old = cluster.last_job().id;
    cluster.ok("backup schedule add -n node1 --instances web1 nightly");
    let is_listed = |job: u64| cluster.jobs().iter().any(|it| it.id == job);

    cluster.go_to(4);
    cluster.until("backup schedule status", |said| said.contains(" ok "));
    let backup = cluster.jobs().iter().find(|it| it.op_id == "OP_BACKUP_EXPORT").unwrap().id;
    assert!(is_listed(old));
    cluster.go_to(3000);
    wait_for("the job is archived", || !is_listed(old));
    cluster.go_to(4);
    assert!(is_stored(&cluster, old) && is_stored(&cluster, backup), "the jump has counted as one day");

    cluster.devcluster(&["kill", "master"]).exits(0);
    cluster.start("master");
    cluster.live(4);
    wait_for("the jobs are deleted", || !is_stored(&cluster, old) && !is_stored(&cluster, backup));
    cluster.gnt(&format!("job info {old}")).exits(1).says(&[&format!("there is no job {old}")]);
    assert!(cluster.submit("cluster add-tags new") > backup);
    cluster.ok("cluster audit").says(&["OP_INSTANCE_ADD"]);
    cluster.ok(&format!("cluster backup {}", cluster.dir().join("copy").display()));
}

#[test]
fn the_oldest_archived_jobs_go_when_the_store_is_too_large_and_it_shrinks_on_every_candidate() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "3"]);
    cluster.script(1, "global-post.d", "10-verbose", "head -c 45000 /dev/urandom | base64");
    let jobs = Vec::from_iter((0..80).map(|number| cluster.submit(&format!("cluster add-tags tag{number}"))));
    jobs.iter().for_each(|job| drop(cluster.job_end(*job)));
    cluster.unscript(1, "global-post.d", "10-verbose");
    let size = |node| fs::metadata(cluster.node_dir(node).join("state/master/cluster.db")).unwrap().len();
    cluster
        .ok("cluster modify --upkeep archive_jobs_after=never,delete_jobs_above=2M")
        .says(&["only archived jobs"]);
    let listed = jobs[0];
    let others = Vec::from_iter(jobs[1..].iter().map(u64::to_string));
    wait_for("they are archived", || {
        cluster.gnt(&format!("job archive {}", others.join(" "))).status.success()
    });
    cluster.ok("cluster modify --upkeep delete_jobs_above=1M");
    wait_for("the files have shrunk", || {
        !is_stored(&cluster, jobs[40]) && (1..=3).all(|node| (500_000..1_200_000).contains(&size(node)))
    });
    assert!(is_stored(&cluster, listed) && is_stored(&cluster, jobs[79]));
    assert_eq!(list(&cluster, &format!("job list {listed}"), "status"), "success");
}
