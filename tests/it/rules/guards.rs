//! R11 and P4: the guards on the master's node hold, whoever submits a job.

use muster_proto::v1::JobStatus;

use super::{cluster_with_web1, reach::full_listener};
use crate::{
    certificates::remote,
    harness::{
        ask::is_ended,
        cluster::{Cluster, run, wait_for},
    },
};

const PLACE: &str = "instance-place.d";

#[test]
fn r11_a_guard_that_fails_closed_denies_until_an_admin_lifts_it() {
    let cluster = cluster_with_web1();
    cluster.ok(&format!("cluster client-cert sign --role operator --out {} team", cluster.dir().display()));
    let as_operator = |line| run(remote(&cluster, 1, "team", line));
    cluster.ok("instance add -t file -n node2 -s 1M -o none --no-start local");
    cluster.ok("hooks policy set global-pre.d unreachable=deny");
    cluster.ok("hooks policy set instance-place.d unreachable=deny");
    cluster.devcluster(&["kill", "node1"]).exits(0);
    for line in ["instance grow-disk web1 0 1M", "instance add-tags web1 a", "instance modify -m 96M web1"] {
        as_operator(line).exits(1).says(&["denied", "node1", "global-pre.d has the policy unreachable=deny"]);
    }
    cluster.gnt("node modify --drained yes node3").exits(1).says(&["denied"]);

    let lift = "hooks policy set --reason full-disk global-pre.d unreachable=allow";
    as_operator(lift).exits(1).says(&["requires the role admin"]);
    cluster.ok(lift);
    cluster.ok(&format!("job info {}", cluster.last_job().id)).says(&["full-disk", "node1 is unreachable"]);
    cluster.ok("instance add-tags web1 a");
    cluster.gnt("instance move -f -n node3 local").exits(1).says(&["instance-place.d has the policy"]);
    cluster.gnt("cluster capacity").exits(1).says(&["cannot run instance-place.d on node1"]);
}

#[test]
fn p4_no_command_and_no_reconciler_moves_an_instance_to_a_vetoed_node() {
    let cluster = Cluster::with(&["--nodes", "4", "--masters", "3"]);
    cluster.ok("hooks policy set global-pre.d unreachable=deny");
    let add = "instance add -t mirror -s 1M -m 32M -o none -B on_failure=recover";
    cluster.ok(&format!("{add} -n node4:node3 web1"));
    cluster.script(4, "node-roll.d", "10-upgrade", "true");
    (1..=3).for_each(|node| cluster.script(node, PLACE, "10-site", "echo node3 has no licence"));
    let veto = ["node3", "10-site: has no licence"];
    for (line, undo) in [
        ("instance failover -f web1", None),
        ("instance migrate -f --allow-failover web1", None),
        ("node failover -f node4", None),
        ("node migrate -f node4", None),
        ("node evacuate -f node4", None),
        ("node maintenance on node4", Some("node maintenance off node4")),
        ("cluster roll -f node4", Some("cluster roll --skip")),
        ("instance add -t diskless -o none -n node3 web2", None),
    ] {
        cluster.gnt(line).exits(1).says(&veto);
        wait_for("its jobs have ended", || cluster.jobs().iter().all(is_ended));
        assert_eq!(cluster.instance("web1").primary, "node4", "{line}");
        undo.into_iter().for_each(|line| _ = cluster.ok(line));
    }
    // The balancer's only remedy would be the vetoed node.
    cluster.ok("instance modify --ignore-capacity -B required_nodes=name==\"node3\" web1");
    cluster.ok("cluster balance -f --only-violations").says(&["Nothing to move", "Violations: 1"]);
    cluster.ok("instance modify -B required_nodes=default web1");

    // A dead host denies nothing, so its other instance is recovered. As after a power loss, connections to it
    // time out. A paused daemon would not do: its kernel accepts connections, which is a sign of life.
    cluster.ok(&format!("{add} -n node4:node2 web2"));
    let before = cluster.last_job().id;
    cluster.devcluster(&["kill", "node4"]).exits(0);
    let _silent = full_listener(format!("{}:1811", cluster.address(4)).parse().unwrap());
    wait_for("web2 is recovered", || cluster.instance("web2").primary == "node2");
    let denied = || {
        cluster
            .jobs()
            .into_iter()
            .find(|it| it.id > before && it.summary == "INSTANCE_FAILOVER(web1)" && is_ended(it))
    };
    wait_for("the recovery of web1 has ended", || denied().is_some());
    cluster.ok(&format!("job info {}", denied().unwrap().id)).says(&veto);
    assert_eq!(cluster.instance("web1").primary, "node4");
}

#[test]
fn p4_a_waiting_job_meets_a_script_that_was_installed_after_its_submission() {
    let cluster = cluster_with_web1();
    cluster.ok("cluster queue pause");
    let job = cluster.submit("instance failover -f web1");
    cluster.script(1, PLACE, "10-site", "echo node3 has no licence");
    cluster.ok("cluster queue resume");
    assert_eq!(cluster.job_end(job).status(), JobStatus::Error);
    assert_eq!(cluster.instance("web1").primary, "node2");
}
