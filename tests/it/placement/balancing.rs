//! `gnt-cluster balance` on a live cluster.

use std::fs;

use muster_proto::v1::JobStatus;

use super::{add, counts, small_cluster};
use crate::{
    harness::cluster::Cluster,
    queue::workflows::{Gate, kill_after_submission},
};

/// Returns three nodes, with six running instances on node1.
fn lopsided() -> Cluster {
    let cluster = small_cluster(3, 1000);
    for index in 0..6 {
        let (template, nodes) = [("mirror", "-n node1:node2"), ("sharedfile", "-n node1")][index % 2];
        cluster.ok(&add(&format!("i{index}"), template, nodes).replace("--no-start", ""));
    }
    cluster
}

#[test]
fn a_plan_is_shown_then_run_as_jobs_and_a_second_run_moves_nothing() {
    let cluster = lopsided();
    let (state, jobs) = (cluster.dir().join("state"), cluster.jobs().len());
    let shown = cluster
        .ok("cluster balance --dry-run")
        .says(&["Step", "migrate", "To copy:", "GiB", "Score: ", " -> "]);
    cluster.ok(&format!("cluster export-state {}", state.display()));
    assert_eq!(cluster.ok(&format!("cluster balance --from {}", state.display())).stdout, shown.stdout);
    cluster.gnt("cluster balance").exits(2).says(&["-f"]);
    assert_eq!(cluster.jobs().len(), jobs);

    cluster.ok("cluster balance -f --only-violations").says(&["Nothing to move"]);
    cluster.ok("cluster balance -f --max-steps 1").says(&["Steps: 1\n", "step 1 of 1"]);
    assert_eq!(cluster.last_job().reason, "gnt-cluster balance");
    cluster.ok("cluster balance -f");
    assert_eq!(Vec::from_iter(counts(&cluster).into_values()), [2, 2, 2]);
    cluster.ok("cluster balance -f").says(&["Nothing to move"]);
    cluster.ok("cluster verify");
}

#[test]
fn one_cancel_stops_a_plan_and_a_killed_client_does_not() {
    let cluster = lopsided();
    let gate = Gate::close(&cluster, "OP_INSTANCE_*");
    let plan = cluster.ok("cluster balance -f --submit --json").stdout;
    let plan: serde_json::Value = serde_json::from_str(&plan).unwrap();
    let parent = cluster.job(plan["parent_job"].as_u64().unwrap());
    let printed = plan["jobs"].as_array().unwrap().iter().map(|job| job["id"].as_u64().unwrap());
    assert_eq!(Vec::from_iter(printed), parent.child_jobs);
    assert_eq!(plan["steps"].as_array().unwrap().len(), parent.child_jobs.len());
    cluster.ok(&format!("job cancel {}", parent.id)).says(&["canceled"]);
    for id in parent.child_jobs.iter().chain([&parent.id]) {
        assert_eq!(cluster.job_end(*id).status(), JobStatus::Canceled, "job {id}");
    }
    assert_eq!(counts(&cluster)["node1"], 6);

    let parent = kill_after_submission(&cluster, &["cluster", "balance", "-f"]);
    gate.open();
    assert_eq!(cluster.job_end(parent).status(), JobStatus::Success);
    assert_eq!(Vec::from_iter(counts(&cluster).into_values()), [2, 2, 2]);
}

#[test]
fn a_denied_step_stops_the_plan() {
    let cluster = lopsided();
    cluster.script(1, "global-pre.d", "10-no", "echo change freeze; [ $GANETI_OBJECT_TYPE = CLUSTER ]");
    cluster.gnt("cluster balance -f").exits(1).says(&["change freeze", "stopped after 0 of"]);
    assert_eq!(counts(&cluster)["node1"], 6);
    cluster.unscript(1, "global-pre.d", "10-no");
    cluster.ok("cluster balance -f --submit").says(&["JobID: "]);
    assert_eq!(cluster.job_end(cluster.last_job().id).error, None);
}

#[test]
fn bad_files_and_flags_are_refused_by_name() {
    let cluster = Cluster::up(1);
    let path = cluster.dir().join("state");
    let balance = |more: &str| cluster.gnt(&format!("cluster balance --from {} {more}", path.display()));
    balance("").exits(1).says(&["state", "No such file"]);
    fs::write(&path, "default|u|preferred||\n\nnode1|lots|0|1|1|1|1|M|u\n").unwrap();
    balance("").exits(1).says(&["state, line 3", "lots"]);
    cluster.ok(&format!("cluster export-state {}", path.display()));
    balance("--submit").exits(2).says(&["--from"]);
    balance("-g nowhere").exits(1).says(&["nowhere"]);
    balance("--plan-out /nowhere/plan").exits(1).says(&["cannot write /nowhere/plan"]);
    balance("--max-copied -5").exits(2).says(&["-5"]);
    balance("").exits(0).says(&["Nothing to move"]);
}

#[test]
fn p6_the_balancer_and_capacity_leave_out_vetoed_nodes() {
    let cluster = lopsided();
    let capacity = || cluster.ok("cluster capacity -t diskless -m 100M");
    capacity().does_not_say("instance-place.d");
    let body =
        "[ $GANETI_INSTANCE_NAME != i1 ] || { echo is frozen >&2; exit 1; }; echo node3 has no licence";
    cluster.script(1, "instance-place.d", "10-site", body);
    capacity().says(&["instance-place.d"]);
    cluster.ok("cluster balance -f").says(&["i1 stays on its nodes", "is frozen"]).does_not_say("node3");
    assert_eq!(Vec::from_iter(counts(&cluster).into_keys()), ["node1", "node2"]);
    assert_eq!(cluster.instance("i1").primary, "node1");
    cluster.script(1, "instance-place.d", "10-site", "cat $GANETI_PLACE_CANDIDATES_PATH");
    cluster.ok("cluster balance -f").says(&["Nothing to move"]);
    capacity().says(&["Capacity: 0\n", "instance-place.d on 3 nodes"]);
}

mod long {
    use std::time::Duration;

    use serde_json::{Value, json};

    use super::*;

    #[test]
    fn a_plan_of_over_a_thousand_steps_runs_to_its_end() {
        let cluster = Cluster::up(10);
        let file = cluster.dir().join("batch.json");
        for hundred in 0..11 {
            let entry = |index| {
                json!({
                    "instance_name": format!("i{hundred}-{index}"), "mode": "create", "os_type": "none", "start": false,
                    "disk_template": "diskless", "disks": [], "pnode": "node2", "beparams": { "memory": 1 },
                })
            };
            fs::write(&file, Value::from_iter((0..100).map(entry)).to_string()).unwrap();
            cluster.ok(&format!("instance batch-create {}", file.display()));
        }
        cluster.ok("cluster modify --ipolicy-vcpu-ratio 1000 -B required_nodes=name!=\"node2\"");
        let run =
            cluster.begin("cluster balance -f --json").finish_within(Duration::from_secs(1200)).exits(0);
        let plan: Value = serde_json::from_str(&run.stdout).unwrap();
        let jobs = plan["jobs"].as_array().unwrap();
        assert!(jobs.len() > 1_000, "only {} steps", jobs.len());
        assert_eq!(jobs.len(), plan["steps"].as_array().unwrap().len());
        assert_eq!(cluster.job(plan["parent_job"].as_u64().unwrap()).status(), JobStatus::Success);
        assert!(!counts(&cluster).contains_key("node2"));
    }
}
