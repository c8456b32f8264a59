//! Job filters.

use std::fs;

use muster_proto::v1::JobStatus;
use serde_json::{Value, json};

use super::{PRE, cluster_with_webs, ends_as, gate_is_reached, gated, open_gate, restart_master, succeeds};
use crate::{
    harness::cluster::{Cluster, Output, run},
    web::{send, serve},
};

const NEW_JOBS: &str = r#"[["jobid",[">","id","watermark"]]]"#;

fn try_add(cluster: &Cluster, action: &str, predicates: &str) -> Output {
    run(cluster.gnt_command(&[
        "filter",
        "add",
        "--priority=5",
        "--action",
        action,
        "--predicates",
        predicates,
    ]))
}

fn add(cluster: &Cluster, action: &str, predicates: &str) -> String {
    try_add(cluster, action, predicates).exits(0).stdout.trim().to_owned()
}

#[track_caller]
fn assert_held(cluster: &Cluster, job: u64, filter: &str) {
    let job = cluster.job(job);
    assert!(job.waiting_for.contains(filter), "{job:#?}");
}

#[test]
fn a_paused_job_outlasts_a_restart_and_delays_no_other() {
    let cluster = cluster_with_webs(1);
    let pause = add(&cluster, "PAUSE", NEW_JOBS);
    cluster.ok("filter add --action CONTINUE");
    cluster
        .ok(r#"filter add --priority 1 --action ACCEPT --predicates [["reason",["=~","reason","^repair"]]]"#);
    let [held, canceled] = ["web1", "web2"].map(|name| cluster.submit(&format!("instance start {name}")));
    restart_master(&cluster);
    cluster.ok("instance modify --reason repairs -m 96 web1");
    assert_held(&cluster, held, &pause);
    assert_eq!(cluster.ok("filter list --no-headers -o action").stdout, "CONTINUE\nACCEPT\nPAUSE\n");
    cluster.ok(&format!("filter info {pause}")).says(&[NEW_JOBS, &(held - 1).to_string()]);
    cluster.ok(&format!("job cancel {canceled}"));
    cluster.ok(&format!("filter delete {pause}"));
    succeeds(&cluster, held);
    ends_as(&cluster, canceled, JobStatus::Canceled);
    cluster.gnt(&format!("filter delete {pause}")).exits(1).says(&["there is no job filter"]);
}

#[test]
fn a_rejection_cancels_waiting_jobs_and_refuses_new_ones() {
    let cluster = cluster_with_webs(1);
    cluster.ok("cluster queue pause");
    let [start, modify] =
        ["instance start web1", "instance modify -m 96 web1"].map(|line| cluster.submit(line));
    let reject = add(&cluster, "REJECT", r#"[["opcode",["=","OP_ID","OP_INSTANCE_STARTUP"]]]"#);
    ends_as(&cluster, start, JobStatus::Canceled);
    cluster.gnt("instance start web2").exits(1).says(&[&format!("job filter {reject} rejects this job")]);
    cluster.ok(&format!("filter replace --action REJECT --predicates {NEW_JOBS} {reject}"));
    cluster.ok("cluster queue resume");
    succeeds(&cluster, modify);
    cluster.gnt("instance modify -m 64 web1").exits(1).says(&[&reject]);
}

#[test]
fn a_rate_limit_counts_the_jobs_that_already_run() {
    let cluster = cluster_with_webs(1);
    cluster.script(1, PRE, "10-wait", &gated(&cluster));
    let [first, second] = [96, 128].map(|mib| cluster.submit(&format!("instance modify -m {mib} web1")));
    gate_is_reached(&cluster);
    let limit = add(&cluster, "RATE_LIMIT 1", r#"[["opcode",["=~","instance_name","^web"]]]"#);
    assert_held(&cluster, second, &limit);
    let third = cluster.submit("instance modify -m 96 web2");
    restart_master(&cluster);
    cluster.ok("cluster add-tags other");
    assert_held(&cluster, third, &limit);
    open_gate(&cluster);
    let started = [first, second, third].map(|id| succeeds(&cluster, id).started_ms);
    assert!(started.is_sorted(), "{started:?}");
}

#[test]
fn invalid_filters_are_refused_with_the_cause() {
    let cluster = Cluster::up(1);
    for (action, predicates, why) in [
        ("RATE_LIMIT 0", "[]", "a positive number"),
        ("PAUSE", "[1]", "expected a JSON list of [KIND, EXPRESSION]"),
        ("PAUSE", r#"[["user",["?","id"]]]"#, "unknown predicate user"),
        ("PAUSE", r#"[["opcode",["?","pnode"]]]"#, "opcode has no field pnode"),
        ("PAUSE", r#"[["jobid",[">","id","soon"]]]"#, "a number"),
    ] {
        try_add(&cluster, action, predicates).exits(2).says(&[why]);
    }
    assert_eq!(cluster.ok("filter list --no-headers").stdout, "");
}

#[test]
fn the_remote_api_returns_a_filter_as_it_was_sent() {
    let cluster = Cluster::up(1);
    let web = serve(&cluster, "");
    fs::write(cluster.dir().join("web/users"), "writer writer admin\n").unwrap();
    let ask = |method, path: &str, body: &Value| {
        serde_json::from_str::<Value>(&send(&web, method, path, body).1).unwrap()
    };
    let sent = json!({ "priority": 3, "action": ["RATE_LIMIT", 2], "predicates": [["jobid", [">", "id", "watermark"]]] });
    let uuid = ask("POST", "/2/filters", &sent);
    let path = format!("/2/filters/{}", uuid.as_str().unwrap());
    assert_eq!(ask("GET", "/2/filters", &Value::Null), json!([{ "uuid": uuid, "uri": path }]));
    let read = ask("GET", &path, &Value::Null);
    assert!(sent.as_object().unwrap().iter().all(|(key, value)| read[key] == *value), "{read}");
    assert_eq!(send(&web, "PUT", &path, &json!({ "action": "DROP" })).0, 400);
    assert_eq!(ask("DELETE", &path, &Value::Null), Value::Null);
    assert_eq!(send(&web, "GET", &path, &Value::Null).0, 404);
}

#[test]
fn filters_are_destroyed_with_their_cluster() {
    let cluster = Cluster::up(1);
    add(&cluster, "ACCEPT", NEW_JOBS);
    cluster.ok("cluster destroy --yes-do-it dev");
    assert_eq!(cluster.ok("filter list --no-headers").stdout, "");
}
