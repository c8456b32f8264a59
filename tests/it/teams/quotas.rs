//! Quotas under concurrent jobs and for each resource, and delete protection.

use std::fs;

use muster_proto::v1::JobStatus;

use super::{ADD, Member, take_over};
use crate::harness::cluster::{Cluster, start, wait_for};

/// Submits creations from as many processes at once.
fn submit(team: &Member<'_>, prefix: &str, count: u32) -> Vec<u64> {
    let clients =
        Vec::from_iter((0..count).map(|it| start(team.command(&format!("{ADD} --submit {prefix}{it}")), "")));
    clients.into_iter().map(|client| client.finish().exits(0).job()).collect()
}

#[track_caller]
fn assert_twenty_succeed(cluster: &Cluster, project: &str, jobs: &[u64]) {
    let mut failed = Vec::from_iter(jobs.iter().map(|id| cluster.job_end(*id)));
    failed.retain(|job| job.status() != JobStatus::Success);
    for job in &failed {
        assert!(
            job.error.as_ref().unwrap().message.contains("is 20 instances: it uses 20"),
            "{:?}",
            job.error
        );
    }
    let created = cluster.instances().iter().filter(|it| it.project == project).count();
    assert_eq!((jobs.len(), failed.len(), created), (50, 30, 20));
}

#[test]
fn exactly_20_of_50_concurrent_creations_succeed_also_across_a_takeover() {
    let cluster = Cluster::with(&["--nodes", "3", "--masters", "3"]);
    cluster.ok("cluster modify --ipolicy-vcpu-ratio 100");
    let [blue, red] = ["blue", "red"].map(|name| Member::team(&cluster, name, "--quota instances=20"));
    assert_twenty_succeed(&cluster, "blue", &submit(&blue, "blue", 50));

    // These hold their share without having committed it when the master dies, and while the others run.
    let gate = cluster.dir().join("gate");
    let wait = format!(
        "case $GANETI_INSTANCE_NAME in held*) until [ -e {} ]; do sleep 0.2; done; esac",
        gate.display()
    );
    (1..=3).for_each(|node| cluster.script(node, "instance-add-pre.d", "10-wait", &wait));
    let mut jobs = submit(&red, "held", 5);
    wait_for("their pre hooks", || jobs.iter().all(|id| cluster.job(*id).phase == "pre-hooks"));
    cluster.ok("cluster queue pause");
    let others = submit(&red, "red", 45);
    take_over(&cluster);
    cluster.ok("cluster queue resume");
    let created = others.iter().filter(|id| cluster.job_end(**id).status() == JobStatus::Success);
    assert_eq!(created.count(), 15);
    fs::write(gate, "").unwrap();
    jobs.extend(others);
    assert_twenty_succeed(&cluster, "red", &jobs);
}

#[test]
fn every_way_to_grow_counts_and_a_full_project_still_works() {
    let cluster = Cluster::up(2);
    let team = Member::team(&cluster, "blue", "--quota vcpus=2,memory=256M,disk=3T");
    team.ok(&format!("{ADD} web1"));
    team.ok("backup export -n node2 web1");
    cluster.ok("instance grow-disk --absolute --ignore-ipolicy --ignore-capacity web1 0 2T");
    for line in [
        "instance snapshot create web1 s1",
        "instance modify -B vcpus=3 web1",
        "instance modify -B memory=1G web1",
    ] {
        team.refused(line, "the quota of project blue is");
    }
    team.ok("instance remove -f web1");
    team.ok(&format!("{ADD} web2"));
    cluster.ok("project modify blue --quota disk=1M,instances=1");
    for line in [
        "instance grow-disk web2 0 1M",
        "instance modify --disk add:size=1M web2",
        "instance clone web2 web3",
        "backup import -t file --src-node node2 --src-dir web1 web1",
    ] {
        team.refused(line, "the quota of project blue is");
    }
    cluster.ok(&format!("{ADD} other"));
    cluster.gnt("instance modify --project blue other").exits(1).says(&["the quota of project blue is"]);

    cluster.ok("project modify blue --quota instances=0").says(&["exceeds its quota"]);
    team.ok("instance rename web2 web3");
    team.ok("instance start web3");
    team.refused("instance modify -B memory=32M web3", "shut it down first");
    team.refused("instance reboot -t full other", "there is no instance other");
    team.ok("instance shutdown web3");
    team.refused("instance start -B memory=1G web3", "on the whole cluster");
    team.ok("instance modify -B memory=32M web3");
}

#[test]
fn a_protected_instance_keeps_its_disks_and_can_still_be_renamed_and_moved() {
    let cluster = Cluster::up(2);
    (1..=2).for_each(|node| cluster.os(node, "plain", "true"));
    cluster.ok("instance add -t file -n node1 --disk 0:size=1M --disk 1:size=1M -o none --no-start web0");
    cluster.ok("instance snapshot create web0 s1");
    cluster.ok("instance modify -B protected=true web0");
    cluster.ok("instance rename web0 web1");
    let before = cluster.instance("web1").disks;
    for line in [
        "remove -f web1",
        "reinstall -f -o plain web1",
        "snapshot rollback -f web1 s1",
        "recreate-disks web1",
        "modify --disk 1:remove web1",
        "modify -B protected=false --disk 1:remove web1",
    ] {
        cluster
            .gnt(&format!("instance {line}"))
            .exits(1)
            .says(&["it is protected", "-B protected=false web1"]);
    }
    assert_eq!(cluster.instance("web1").disks, before);
    for line in [
        "move -f -n node2 web1",
        "modify -t mirror -n node1 web1",
        "modify -B protected=false web1",
        "remove -f web1",
    ] {
        cluster.ok(&format!("instance {line}"));
    }
}
