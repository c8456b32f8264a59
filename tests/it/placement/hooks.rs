//! Hook rules P1 to P5: scripts take part in the choice of nodes.

use std::fs;

use muster_core::engine::DENIALS_MAX;
use muster_proto::v1::JobStatus;

use super::{add, counts, primary, small_cluster};
use crate::harness::cluster::{Cluster, wait_for};

const PRE: &str = "instance-add-pre.d";
const PLACE: &str = "instance-place.d";

fn file(cluster: &Cluster, name: &str) -> String {
    fs::read_to_string(cluster.dir().join(name)).unwrap_or_default()
}

#[test]
fn p2_a_denial_by_the_master_or_a_named_node_is_final() {
    let cluster = small_cluster(3, 1000);
    let count =
        format!("echo $GANETI_INSTANCE_PRIMARY >>{}/asked; echo frozen; exit 1", cluster.dir().display());
    for (node, directory, nodes) in [(1, PRE, ""), (1, "global-pre.d", ""), (2, PRE, "-n node2")] {
        cluster.script(node, directory, "10-no", &count);
        cluster
            .gnt(&add("web", "mirror", nodes))
            .exits(1)
            .says(&["frozen"])
            .does_not_say("trying another node");
        cluster.unscript(node, directory, "10-no");
    }
    assert_eq!(file(&cluster, "asked").lines().count(), 3);
}

#[test]
fn p2_a_job_gives_up_after_eight_denials_or_without_another_choice() {
    let cluster = small_cluster(11, 1000);
    cluster.ok(&add("full", "file", "-n node1").replace("100M", "950M"));
    (2..=11).for_each(|node| cluster.script(node, PRE, "10-no", "echo never; exit 1"));
    let output = cluster.gnt(&add("web", "file", "")).exits(1).says(&["never"]);
    assert_eq!(
        output.to_string().matches("trying another node").count(),
        usize::try_from(DENIALS_MAX).unwrap()
    );
    (4..=11).for_each(|node| _ = cluster.ok(&format!("node modify --drained yes node{node}")));
    cluster.gnt(&add("web", "file", "")).exits(1).says(&["no other choice is left", "node1: has 50M"]);
}

#[test]
fn p3_the_nodes_of_a_denied_choice_run_their_failed_hooks_before_the_next_round() {
    let cluster = small_cluster(3, 1000);
    cluster.ok(&add("large", "file", "-n node1").replace("100M", "500M"));
    cluster.ok(&add("small", "file", "-n node3"));
    for phase in ["pre", "failed", "post"] {
        let body = format!("echo {phase} $GANETI_INSTANCE_PRIMARY >>{}/runs", cluster.dir().display());
        cluster.script(1, &format!("instance-add-{phase}.d"), "10-log", &body);
    }
    cluster.script(2, PRE, "10-no", "exit 1");
    cluster.ok(&add("web", "file", ""));
    assert_eq!(file(&cluster, "runs"), "pre node2\nfailed node2\npre node3\npost node3\n");
}

#[test]
fn p4_placement_scripts_rule_out_chosen_and_named_nodes_with_reasons() {
    let cluster = small_cluster(3, 1000);
    let body = format!(
        "{{ echo $GANETI_PLACE_ROLES $GANETI_INSTANCE_NAME $GANETI_INSTANCE_MEMORY; cat $GANETI_PLACE_CANDIDATES_PATH; }} >{}/seen
         echo node1 has no licence; echo node2 is being moved",
        cluster.dir().display()
    );
    cluster.script(1, PLACE, "10-site", &body);
    cluster.ok(&add("web", "file", "")).says(&["node1", "10-site: has no licence"]);
    assert_eq!(primary(&cluster, "web"), "node3");
    assert_eq!(file(&cluster, "seen"), "primary web 100\nnode1\nnode2\nnode3\n");
    cluster.gnt(&add("db", "mirror", "")).exits(1).says(&["has no licence", "is being moved"]);
    cluster
        .gnt("instance move -f -n node2 web")
        .exits(1)
        .says(&["node2", "is being moved"])
        .does_not_say("licence");
    cluster.ok("instance modify -m 200M web");
    cluster.ok("hooks list").says(&[PLACE, "10-site"]);
    cluster.ok("hooks history").says(&[PLACE, "10-site"]);
    cluster
        .ok(&format!("hooks lint {}", cluster.node_dir(1).join("hooks").display()))
        .does_not_say("never run");
    let refused = cluster.gnt(&format!("hooks policy set {PLACE} defer=on"));
    assert!(!refused.status.success(), "{refused}");
}

#[test]
fn p5_a_placement_script_that_fails_or_writes_nonsense_ends_the_job() {
    let cluster = small_cluster(2, 1000);
    for (body, words) in
        [("echo inventory down >&2; exit 3", "inventory down"), ("echo nod2 busy", "nod2 busy")]
    {
        cluster.script(1, PLACE, "10-site", body);
        cluster.gnt(&add("web", "file", "")).exits(1).says(&["10-site", words]);
    }
    assert_eq!(cluster.instances(), []);
}

#[test]
fn p5_a_placement_script_runs_once_across_a_restart_and_ends_with_a_canceled_job() {
    let cluster = small_cluster(2, 1000);
    let dir = cluster.dir().display();
    let body =
        format!("echo $$ >>{dir}/runs; while [ ! -e {dir}/gate ]; do sleep 0.05; done; echo node1 busy");
    cluster.script(1, PLACE, "10-site", &body);
    let ids = ["canceled", "web"].map(|name| cluster.submit(&add(name, "file", "")));
    wait_for("both scripts run", || file(&cluster, "runs").lines().count() == 2);
    cluster.ok(&format!("job cancel {}", ids[0]));
    assert_eq!(cluster.job_end(ids[0]).status(), JobStatus::Canceled);
    cluster.devcluster(&["kill", "master"]).exits(0);
    cluster.devcluster(&["start", "master"]).exits(0);
    fs::write(cluster.dir().join("gate"), "").unwrap();
    assert_eq!(cluster.job_end(ids[1]).status(), JobStatus::Success);
    assert_eq!((primary(&cluster, "web").as_str(), file(&cluster, "runs").lines().count()), ("node2", 2));
}

mod long {
    use super::*;

    #[test]
    fn p1_with_one_node_of_ten_denying_everything_every_add_succeeds() {
        let cluster = small_cluster(10, 2000);
        cluster.script(4, PRE, "10-no", "echo not on my disks; exit 1");
        let ids = (0..40)
            .map(|index| cluster.submit(&add(&format!("i{index}"), ["file", "mirror"][index % 2], "")));
        let jobs = Vec::from_iter(Vec::from_iter(ids).into_iter().map(|id| cluster.job_end(id)));
        assert_eq!(jobs.iter().find(|job| job.status() != JobStatus::Success), None);
        assert_eq!(counts(&cluster).len(), 9);
        assert!(
            cluster
                .instances()
                .iter()
                .all(|it| it.primary != "node4" && !it.secondaries.contains(&"node4".to_owned()))
        );
        // The empty node is the best choice, so this job meets the denial.
        cluster.ok(&add("last", "file", "")).says(&[
            "10-no on node4",
            "not on my disks",
            "trying another node",
        ]);
    }
}
