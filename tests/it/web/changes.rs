//! Requests that become several jobs, or none, and what their jobs report.

use muster_proto::v1::JobStatus;
use serde_json::{Value, json};

use super::{Web, job_of, pages, send, serve};
use crate::harness::cluster::{Cluster, wait_for};

fn get(web: &Web, path: &str, body: &Value) -> Value {
    let (status, text) = send(web, "GET", path, body);
    assert_eq!(status, 200, "{text}");
    serde_json::from_str(&text).unwrap()
}

#[test]
fn a_refused_reinstallation_changes_nothing() {
    let cluster = Cluster::up(1);
    cluster.ok("cluster modify --hooks-version 2");
    cluster.os(1, "noop", "exit 0");
    cluster.ok("instance add -t file -s 16M -n node1 -o noop web1");
    cluster.ok("instance add -t diskless -n node1 -o none bare");
    let web = serve(&cluster, "");
    let reinstall =
        |name: &str, body: Value| send(&web, "POST", &format!("/2/instances/{name}/reinstall"), &body);
    let (serial, jobs) = (cluster.info().serial, cluster.jobs().len());
    let (status, explain) = reinstall("web1", json!({ "os": "nosuch" }));
    assert!(status == 409 && explain.contains("no OS definition nosuch"), "{status} {explain}");
    assert_eq!(cluster.jobs().len(), jobs);

    let fails = |name: &str, body: Value, cause: &str| {
        assert_eq!(job_of(&cluster, &reinstall(name, body.clone())).status(), JobStatus::Error, "{body}");
        let errors: Vec<String> = cluster
            .jobs()
            .iter()
            .filter_map(|job| cluster.job(job.id).error)
            .map(|error| error.message)
            .collect();
        assert!(errors.iter().any(|error| error.contains(cause)), "{errors:?}");
    };
    fails("bare", Value::Null, "no disks to install on");
    fails("web1", json!({ "os": "none" }), "has no OS definition");
    fails("web1", json!({ "depends": [[1, ["error"]]] }), "finished with status success (required: error)");
    for (directory, script) in
        [("instance-reinstall-pre.d", "10-keep"), ("instance-start-pre.d", "10-stay-down")]
    {
        cluster.script(1, directory, script, "exit 1");
        fails("web1", Value::Null, "denied by hooks");
        cluster.unscript(1, directory, script);
    }
    assert_eq!(job_of(&cluster, &reinstall("web1", json!({ "dry_run": true }))).status(), JobStatus::Success);
    assert_eq!(cluster.info().serial, serial);
    assert!(cluster.instances().iter().all(|instance| instance.status == "running"));

    assert_eq!(job_of(&cluster, &reinstall("web1", Value::Null)).status(), JobStatus::Success);
    let real: Vec<String> = cluster
        .jobs()
        .into_iter()
        .skip(jobs)
        .filter(|job| !job.dry_run && job.error.is_none())
        .map(|job| job.op_id)
        .collect();
    assert_eq!(
        real,
        ["OP_INSTANCE_REBUILD", "OP_INSTANCE_SHUTDOWN", "OP_INSTANCE_REINSTALL", "OP_INSTANCE_START"]
    );
}

#[test]
fn a_dry_run_is_marked_wherever_its_job_is_shown() {
    let cluster = Cluster::up(1);
    cluster.script(1, "global-pre.d", "10-allow", "exit 0");
    cluster.ok("instance add -t diskless -n node1 -o none web1");
    let id = cluster.job_end(cluster.submit("instance remove --dry-run web1")).id;
    for listing in ["job list", "hooks history"] {
        let text = cluster.ok(listing).says(&["INSTANCE_ADD", "INSTANCE_REMOVE"]).stdout;
        assert!(text.lines().all(|line| line.contains("REMOVE") == line.ends_with(" (dry run)")), "{text}");
    }
    cluster.ok(&format!("job info {id}")).says(&["dry run"]);
    assert_eq!(
        cluster.ok(&format!("job list --no-headers -o summary {id}")).stdout,
        "INSTANCE_REMOVE(web1)\n"
    );
    wait_for("the log line", || cluster.log("master").contains("REMOVE(web1) (dry run) ended: success"));
    let web = serve(&cluster, "");
    assert_eq!(get(&web, &format!("/2/jobs/{id}"), &Value::Null)["summary"][0], "removal of web1 (dry run)");
    for path in ["jobs", &format!("jobs/{id}"), "instances/web1", "hooks/runs"] {
        let page = || pages(&web, "reader", &[json!([format!("/console/{path}")])]).remove(0).1;
        wait_for(path, || page().contains("web1 (dry run)"));
    }
}

#[test]
fn a_denial_has_its_node_script_and_output_in_every_interface() {
    let cluster = Cluster::up(2);
    cluster.os(2, "noop", "exit 0");
    cluster.ok("instance add -t file -s 16M -n node2 -o noop web1");
    cluster.script(2, "instance-shutdown-pre.d", "10-freeze", "echo change freeze; echo ask ops >&2; exit 1");
    let (web, parts) = (serve(&cluster, ""), ["node2", "10-freeze", "change freeze", "ask ops"]);
    // The second is denied in a child job.
    for (method, verb) in [("PUT", "shutdown"), ("POST", "reinstall")] {
        let id = job_of(&cluster, &send(&web, method, &format!("/2/instances/web1/{verb}"), &Value::Null)).id;
        let job = get(&web, &format!("/2/jobs/{id}"), &Value::Null);
        assert_eq!(job["opresult"][0][0], "OpExecError");
        let page = pages(&web, "reader", &[json!([format!("/console/jobs/{id}")])]).remove(0).1;
        for text in [job["opresult"].to_string(), job["oplog"].to_string(), page] {
            assert!(parts.iter().all(|part| text.contains(part)), "{verb}: {text}");
        }
        for command in ["info", "watch", "list -o opresult", "list -o oplog"] {
            cluster.gnt(&format!("job {command} {id}")).says(&parts);
        }
    }
}

#[test]
fn replace_auto_replaces_only_faulty_replicas() {
    let cluster = Cluster::up(2);
    cluster.ok("instance add -t mirror -s 16M -n node1:node2 -o none --no-start healthy");
    for name in ["faulty1", "faulty2"] {
        cluster.ok(&format!(
            "instance add -t mirror -s 16M -n node1:node2 -o none --no-start --no-wait-for-sync {name}"
        ));
    }
    let web = serve(&cluster, "");
    for (name, by_api) in [("healthy", true), ("healthy", false), ("faulty1", true), ("faulty2", false)] {
        let replica = || cluster.instance(name).disks[0].mirrors[0].clone();
        let (before, is_replaced) = (replica(), name != "healthy");
        let job = if by_api {
            let path = format!("/2/instances/{name}/replace-disks?mode=replace_auto");
            job_of(&cluster, &send(&web, "POST", &path, &Value::Null))
        } else {
            cluster.job_end(cluster.submit(&format!("instance replace-disks -a {name}")))
        };
        assert_eq!((job.status(), job.parameters.as_str()), (JobStatus::Success, "auto yes"));
        assert_eq!(
            (replica().uuid != before.uuid, replica().state.as_str()),
            (is_replaced, "consistent"),
            "{name}"
        );
    }
    let path = "/2/instances/healthy/replace-disks?mode=replace_new_secondary&iallocator=hail";
    let error = job_of(&cluster, &send(&web, "POST", path, &Value::Null)).error.unwrap();
    assert!(error.message.contains("no other node is available"), "{error:?}");
}

#[test]
fn migration_and_evacuation_of_a_node_list_their_jobs() {
    let cluster = Cluster::up(3);
    cluster.ok("instance add -t mirror -s 16M -n node2:node1 -o none web1");
    let web = serve(&cluster, "");
    for (path, count) in [("node2/migrate", 1), ("node1/evacuate", 2), ("node1/migrate", 0)] {
        let job = job_of(&cluster, &send(&web, "POST", &format!("/2/nodes/{path}"), &Value::Null));
        assert_eq!(job.child_jobs.len(), count, "{path}");
        let listed: Vec<Value> = job.child_jobs.iter().map(|id| json!([true, id])).collect();
        assert_eq!(
            get(&web, &format!("/2/jobs/{}", job.id), &Value::Null)["opresult"],
            json!([{ "jobs": listed }])
        );
        assert!(job.child_jobs.iter().all(|id| cluster.job_end(*id).status() == JobStatus::Success));
    }
}

#[test]
fn queued_requests_keep_their_meaning() {
    let cluster = Cluster::up(2);
    let web = serve(&cluster, "");
    cluster.ok("cluster queue pause");
    let drain = send(&web, "POST", "/2/nodes/node2/modify", &json!({ "drained": true }));
    // The node is not drained yet, and still this is a change.
    let undrain =
        send(&web, "POST", "/2/nodes/node2/modify", &json!({ "drained": false, "depends": [[drain.1, []]] }));
    assert_eq!(send(&web, "DELETE", &format!("/2/jobs/{}?dry-run=1", drain.1), &Value::Null).0, 400);

    let path = format!("/2/jobs/{}/wait", undrain.1);
    let wait = |known: &Value, seen: u64| {
        get(
            &web,
            &path,
            &json!({ "fields": ["status"], "previous_job_info": known, "previous_log_serial": seen }),
        )
    };
    let known = wait(&Value::Null, 0)["job_info"].clone();
    std::thread::scope(|scope| {
        let next = scope.spawn(|| wait(&known, 1_000));
        cluster.ok("cluster queue resume");
        let next = next.join().unwrap();
        assert!(next["job_info"] != known && next["log_entries"] == json!([]), "{next}");
    });
    assert_eq!(job_of(&cluster, &drain).status(), JobStatus::Success);
    assert_eq!(job_of(&cluster, &undrain).status(), JobStatus::Success);
    assert!(cluster.nodes().iter().all(|node| !node.drained));
}

#[test]
fn cluster_defaults_are_changed_and_can_be_sent_back_as_they_were_read() {
    let cluster = Cluster::up(1);
    cluster.ok("instance add -t diskless -n node1 -o none web1");
    let web = serve(&cluster, "");
    std::fs::write(cluster.dir().join("web/users"), "writer writer admin\n").unwrap();
    let change = json!({
        "hvparams": { "kvm": { "disk_cache": "none" } }, "beparams": { "vcpus": 2 }, "nicparams": { "link": "br7" },
        "os_hvp": { "none": { "kvm": { "serial_console": false } } }, "ipolicy": { "vcpu-ratio": 8 },
    });
    assert_eq!(job_of(&cluster, &send(&web, "PUT", "/2/modify", &change)).status(), JobStatus::Success);
    let instance = get(&web, "/2/instances/web1", &Value::Null);
    let inherited = ["/hvparams/disk_cache", "/hvparams/serial_console", "/beparams/vcpus", "/nic.links/0"];
    assert_eq!(json!(inherited.map(|pointer| instance.pointer(pointer))), json!(["none", false, 2, "br7"]));
    assert_eq!(instance["custom_hvparams"], json!({}));

    let info = get(&web, "/2/info", &Value::Null);
    assert_eq!(info["ipolicy"]["vcpu-ratio"], 8.0);
    let keys = ["hvparams", "beparams", "nicparams", "diskparams", "os_hvp", "osparams", "ipolicy"];
    let read: Value = keys.iter().map(|key| (*key, info[key].clone())).collect();
    assert_eq!(send(&web, "PUT", "/2/modify", &read), (200, "null".to_owned()));
}
