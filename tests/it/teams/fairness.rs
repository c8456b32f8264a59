//! One team's jobs, names and tags do not hold up another team.

use muster_proto::v1::JobStatus;

use super::{ADD, Member};
use crate::harness::{
    ask::is_ended,
    cluster::{Cluster, wait_for},
};

/// Holds every job of the project lab in a hook until the file `gate` exists.
fn hold_lab(cluster: &Cluster) {
    let wait = format!("until [ -e {:?} ]; do sleep 0.2; done", cluster.dir().join("gate"));
    cluster.script(
        1,
        "global-pre.d",
        "10-hold",
        &format!("case $GANETI_INSTANCE_NAME in lab*) {wait};; esac"),
    );
}

#[test]
fn a_job_passes_200_slow_jobs_of_another_team() {
    let cluster = Cluster::up(1);
    let (shop, lab) = (Member::team(&cluster, "shop", ""), Member::team(&cluster, "lab", ""));
    shop.ok(&format!("{ADD} web1"));
    cluster.ok("cluster modify --ipolicy-vcpu-ratio 100");
    for number in 0..25 {
        lab.ok(&format!("instance add -t diskless -m 16M -o none --no-start lab{number}"));
    }
    hold_lab(&cluster);
    let first = cluster.last_job().id;
    for _ in 0..8 {
        lab.ok("instance start --all --force-multiple --submit");
    }
    lab.refused("instance start --submit lab0", "200");
    wait_for("lab's jobs run", || cluster.jobs().iter().any(|job| job.status() == JobStatus::Running));
    shop.ok("instance start web1");
    let unfinished = cluster.jobs().into_iter().filter(|job| job.id > first && !is_ended(job));
    assert_eq!(unfinished.count(), 200, "none of them has ended");
}

#[test]
fn a_name_of_another_project_is_not_locked() {
    let cluster = Cluster::up(1);
    let (shop, lab) = (Member::team(&cluster, "shop", ""), Member::team(&cluster, "lab", ""));
    shop.ok(&format!("{ADD} web1"));
    lab.ok(&format!("{ADD} lab1"));
    hold_lab(&cluster);
    let slow = lab.ok("instance start --submit lab1").job();
    let rename = lab.ok("instance rename --submit lab1 web1").job();
    shop.ok("instance start web1");
    assert!(!is_ended(&cluster.job(slow)));
    std::fs::write(cluster.dir().join("gate"), "").unwrap();
    assert_eq!(cluster.job_end(rename).status(), JobStatus::Error);
}

#[test]
fn exclusion_tags_count_within_a_project_unless_the_cluster_says_otherwise() {
    let cluster = Cluster::up(1);
    let (shop, lab) = (Member::team(&cluster, "shop", ""), Member::team(&cluster, "lab", ""));
    cluster.ok("cluster add-tags htools:iextags:service");
    lab.ok(&format!("{ADD} --tags service:db lab1"));
    lab.refused(&format!("{ADD} --tags service:db lab2"), "no node");
    shop.ok(&format!("{ADD} --tags service:db web1"));
    shop.ok("instance remove -f web1");
    cluster.ok("cluster modify -B tag_scope=cluster");
    shop.refused(&format!("{ADD} --tags service:db web1"), "no node").does_not_say("lab1");
}

#[test]
fn a_teams_words_stay_whole_when_another_team_has_such_names() {
    let cluster = Cluster::up(1);
    let (shop, lab) = (Member::team(&cluster, "shop", ""), Member::team(&cluster, "lab", ""));
    lab.ok(&format!("{ADD} payroll"));
    let job = shop.ok(&format!("{ADD} --reason payroll --submit web1")).job();
    cluster.job_end(job);
    shop.ok(&format!("job info {job}")).says(&["payroll"]);
    let clone = cluster.job_end(cluster.submit("instance clone --project shop --no-start payroll web2")).id;
    shop.ok("job list").does_not_say("payroll");
    shop.refused(&format!("job info {clone}"), "there is no");
}
