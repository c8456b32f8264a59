//! The opcodes of the remote API's jobs.

use std::process::Command;

use serde_json::{Value, json};

use super::{Web, ganeti, send, serve, serve_as};
use crate::harness::{
    cluster::{Cluster, run},
    python::{python, tests_dir},
};

fn get(web: &Web, path: &str) -> Value {
    serde_json::from_str(&send(web, "GET", path, &Value::Null).1).unwrap()
}

#[test]
fn jobs_have_ganetis_fields_and_with_the_setting_its_names() {
    let cluster = Cluster::up(2);
    let data = cluster.dir().join("user-data");
    std::fs::write(&data, "#cloud-config\npassword: hunter2\n").unwrap();
    let add = format!(
        "instance add -t mirror -s 8M -m 64M -n node1:node2 -o none --user-data {} web1",
        data.display()
    );
    let lines = [
        &add,
        &add,
        "instance modify --disk add:size=1M -B always_failover=true --depend 1 web1",
        "instance grow-disk web1 0 1M",
        "instance replace-disks -s web1",
        "instance failover -f web1",
        "instance reboot -t full web1",
        "backup export -n node1 web1",
        "instance shutdown web1",
        "instance rename web1 web2",
        "instance start web2",
        "instance remove -f web2",
        "node modify --drained yes node2",
        "group add rack",
        "group add-tags rack a",
        "network add --network 10.1.0.0/24 lan",
        "network connect lan -N mode=bridged,link=br0 rack",
    ];
    let paths = lines.map(|line| format!("/2/jobs/{}", cluster.job_end(cluster.submit(line)).id));
    let names = |job: &Value| json!([job["ops"][0]["OP_ID"], job["summary"][0], job["opresult"][0][1][1]]);

    let web = serve(&cluster, "");
    let refused = get(&web, &paths[1]);
    assert_eq!(names(&refused), json!(["OP_INSTANCE_ADD", "creation of web1", "wrong_input"]));
    let opcode = &refused["ops"][0];
    let found = json!([
        opcode["instance_name"],
        opcode["disk_template"],
        opcode["beparams"]["maxmem"],
        opcode["disks"][0]["size"]
    ]);
    assert_eq!(found, json!(["web1", "drbd", 64, 8]));
    assert!(!refused.to_string().contains("hunter2"));
    assert!(get(&web, "/2/jobs?bulk=1").to_string().contains(r#""instance_name":"web2""#));

    let web = serve_as(&cluster, "ganeti", cluster.socket().to_str().unwrap(), "ganeti_opcodes = true");
    let jobs = paths.map(|path| get(&web, &path));
    assert_eq!(names(&jobs[1]), json!(["OP_INSTANCE_CREATE", "INSTANCE_CREATE(web1)", "already_exists"]));
    assert_eq!(jobs[2]["ops"][0]["depends"], json!([[1, ["success"]]]));
    let Some(ganeti) = ganeti() else { return };
    let mut validate = Command::new(python());
    validate.arg("-B").arg(tests_dir().join("python/ganeti_opcodes.py")).arg(ganeti);
    validate.arg(Value::from_iter(jobs.iter().map(|job| job["ops"][0].clone())).to_string());
    run(validate).exits(0).says(&[
        "INSTANCE_STARTUP(web2)",
        "NODE_SET_PARAMS(node2)",
        "NETWORK_CONNECT(lan)",
    ]);
}
