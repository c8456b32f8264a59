//! `gnt-instance batch-create` and the remote API's multi-allocation.

use std::fs;

use muster_proto::v1::JobStatus;
use serde_json::{Value, json};

use crate::{
    harness::cluster::{Cluster, Output, start},
    web::{job_of, send, serve},
};

fn entry(name: &str, more: Value) -> Value {
    let mut entry = json!({
        "instance_name": name, "mode": "create", "os_type": "none", "disk_template": "file", "disks": [{ "size": "2M" }],
    });
    entry.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    entry
}

fn create(cluster: &Cluster, flags: &[&str], file: &impl ToString) -> Output {
    start(cluster.gnt_command(&[&["instance", "batch-create", "-"], flags].concat()), &file.to_string())
        .finish()
}

#[test]
fn a_batch_places_each_instance_and_hides_its_secrets() {
    let cluster = Cluster::up(2);
    let seen = cluster.dir().join("seen");
    for (node, os) in [(1, "one"), (2, "two")] {
        cluster.os(node, os, &format!("echo $OSP_KEY >> {}", seen.display()));
        fs::write(cluster.os_dir(node, os).join("parameters.list"), "key A key\n").unwrap();
    }
    cluster.script(1, "global-pre.d", "10-show", "cat $GANETI_OPERATION_PATH");
    let file = json!([
        entry("web1", json!({ "os_type": "two", "osparams_secret": { "key": "hunter2" } })),
        entry("web2", json!({ "os_type": "one", "osparams_private": { "key": "hunter2" } })),
        entry("web3", json!({ "disk_template": "drbd", "pnode": "node2", "beparams": { "vcpus": 2 } })),
    ]);
    create(&cluster, &["--dry-run"], &file).exits(0).says(&["would submit", "web3"]);
    create(&cluster, &["-I", "hail", "-v", "--json"], &file)
        .exits(0)
        .says(&["<redacted>"])
        .does_not_say("hunter2");
    let listed = cluster.ok("instance list --no-headers --separator=: -o name,pnode,be/vcpus,status").stdout;
    assert_eq!(listed, "web1:node2:1:running\nweb2:node1:1:running\nweb3:node2:2:running\n");
    assert_eq!(fs::read_to_string(seen).unwrap(), "hunter2\nhunter2\n");
    assert!(!cluster.log("master").contains("hunter2"));
}

#[test]
fn one_wrong_entry_refuses_the_whole_batch() {
    let cluster = Cluster::up(1);
    let good = entry("web1", json!({}));
    for (wrong, code, why) in [
        (json!({ "colour": "blue" }), 2, r#"instances[1].colour is "blue""#),
        (json!({ "disks": [{}] }), 2, "instances[1].disks[0].size is missing"),
        (json!({ "osparams_private": { "key": ["hunter2"] } }), 2, "osparams_private.key is <redacted>"),
        (json!({ "instance_name": "web1" }), 1, "web1 is listed twice"),
        (json!({ "pnode": "node9" }), 1, "web2: there is no node node9"),
        (json!({ "os_type": "debian" }), 1, "web2: no node can install debian"),
    ] {
        create(&cluster, &[], &json!([good, entry("web2", wrong)]))
            .exits(code)
            .says(&[why])
            .does_not_say("hunter2");
    }
    let many = json!(vec![good; 101]).to_string();
    for (file, why) in [("[", "line 1"), ("{}", "a JSON list"), ("[]", "1 to 100"), (&many, "101 instances")]
    {
        create(&cluster, &[], &file).exits(2).says(&[why]);
    }
    assert_eq!(cluster.ok("instance list --no-headers").stdout, "");
}

#[test]
fn multi_allocation_answers_with_a_job_that_lists_the_creations() {
    let cluster = Cluster::up(1);
    cluster.script(1, "instance-add-pre.d", "10-deny", "[ $GANETI_INSTANCE_NAME != web1 ]");
    let web = serve(&cluster, "");
    let body =
        json!({ "iallocator": "hail", "instances": [entry("web1", json!({})), entry("web2", json!({}))] });
    let id = job_of(&cluster, &send(&web, "POST", "/2/instances-multi-alloc", &body)).id;
    let job: Value =
        serde_json::from_str(&send(&web, "GET", &format!("/2/jobs/{id}"), &Value::Null).1).unwrap();
    let jobs = json!([[true, id + 1], [true, id + 2]]);
    assert_eq!(job["opresult"], json!([{ "jobs": jobs, "allocatable": ["web1", "web2"], "failed": [] }]));
    assert_eq!(
        [id + 1, id + 2].map(|id| cluster.job_end(id).status()),
        [JobStatus::Error, JobStatus::Success]
    );
}
