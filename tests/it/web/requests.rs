//! Who may do what by the remote API, and what becomes of nonsense.

use std::collections::BTreeSet;
use std::fs;
use std::process::Command;

use serde_json::{Value, json};

use super::{ask, ganeti, serve};
use crate::harness::{
    cluster::{Cluster, run},
    python::{python, tests_dir},
};

/// What the server may have used of the memory after all that is done to it here.
const MEMORY_KIB_MAX: u64 = 100 << 10;

struct Method<'a> {
    name: &'a str,
    /// With a query.
    path: &'a str,
    statuses: [u16; 4],
    body: String,
}

fn methods() -> Vec<Method<'static>> {
    let lines = include_str!("methods.txt").lines().filter(|line| !line.starts_with('#'));
    let read = |line: &'static str| {
        let mut words = line.split_whitespace();
        let (name, path) = (words.next().unwrap(), words.next().unwrap());
        let statuses = [(); 4].map(|()| words.next().unwrap().parse().unwrap());
        Method { name, path, statuses, body: words.collect::<Vec<_>>().join(" ") }
    };
    lines.map(read).collect()
}

#[test]
fn every_method_answers_every_user_as_ganeti_does() {
    let Some(ganeti) = ganeti() else { return };
    let cluster = Cluster::up(2);
    cluster.ok("group add rack");
    cluster.ok("network add --network 198.51.100.0/24 lan");
    cluster.ok("instance add -t file -s 16M -n node1 -o none --no-start web1");
    let web = serve(&cluster, "");
    let methods = methods();
    let by = |login: Value| -> Vec<Value> {
        methods.iter().map(|method| json!([method.name, method.path, login, method.body])).collect()
    };
    // A wrong password has to wait for its answer.
    let answers = [
        ask(&web, 1, &by(Value::Null)),
        ask(&web, 16, &by(json!("writer:nonsense"))),
        ask(&web, 1, &by(json!("reader:reader"))),
        ask(&web, 1, &by(json!("writer:writer"))),
    ];
    let mut wrong = Vec::new();
    for (at, method) in methods.iter().enumerate() {
        let statuses = [0, 1, 2, 3].map(|user| answers[user][at].0);
        let words = [0, 1, 2, 3].map(|user| &answers[user][at].1);
        if statuses != method.statuses || words.iter().any(|text| text.is_empty()) {
            wrong.push(format!("{} {}: {statuses:?} {words:?}", method.name, method.path));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));

    // By Ganeti's own table. Here who may read may also wait for a job and look at a node's storage.
    let mut command = Command::new(python());
    command.arg(tests_dir().join("python/ganeti_methods.py")).arg(ganeti);
    let table = run(command).exits(0);
    let mut missing = BTreeSet::new();
    for line in table.stdout.lines() {
        let [name, path, rights] = line.split_whitespace().collect::<Vec<_>>()[..] else { panic!("{table}") };
        let is_same =
            |method: &&Method<'_>| method.name == name && method.path.split('?').next() == Some(path);
        let Some(method) = methods.iter().find(is_same) else {
            missing.insert(line);
            continue;
        };
        let is_for_writers = rights == "write" && name != "GET";
        assert_eq!(method.statuses[2] == 403, is_for_writers, "{line}");
    }
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn changes_need_the_own_origin_json_and_the_right() {
    let cluster = Cluster::up(2);
    let web = serve(&cluster, "open_reads = true");
    let own = format!("https://{}", web.address);
    let table = [
        (
            json!({ "Origin": "https://elsewhere.example" }),
            403,
            "origin header is \"https://elsewhere.example\"",
        ),
        (json!({ "Origin": "null" }), 403, "another origin"),
        (json!({ "Sec-Fetch-Site": "cross-site" }), 403, "sec-fetch-site"),
        (json!({ "Sec-Fetch-Site": "same-site", "Origin": own }), 403, "another origin"),
        (json!({ "Content-Type": "text/plain" }), 415, "Content-Type header is \"text/plain\""),
        (json!({ "Content-Type": "application/x-www-form-urlencoded" }), 415, "application/json"),
        (json!({ "Content-Type": null }), 415, "Content-Type header is missing"),
        (json!({ "Content-Type": "Application/JSON; charset=utf-8" }), 200, ""),
        (json!({ "Origin": own }), 200, ""),
    ];
    let add = |(index, (headers, ..)): (usize, &(Value, u16, &str))| {
        json!(["POST", "/2/groups", "writer:writer", format!(r#"{{"name": "rack{index}"}}"#), "", headers])
    };
    let jobs = cluster.jobs().len();
    let answers = ask(&web, 1, &table.iter().enumerate().map(add).collect::<Vec<_>>());
    for ((headers, status, explain), answer) in table.iter().zip(answers) {
        assert!(answer.0 == *status && answer.1.contains(explain), "{headers}: {answer:?}");
    }
    assert_eq!(cluster.jobs().len(), jobs + 2);

    let foreign = json!({ "Origin": "https://elsewhere.example" });
    let answers = ask(
        &web,
        1,
        &[
            json!(["PUT", "/2/tags?tag=a", "writer:writer", "", "", foreign]),
            json!(["PUT", "/2/tags?tag=a", "writer:writer", "", "", { "Content-Type": null }]),
            json!(["GET", "/2/tags", "writer:writer", "", "", foreign]),
            json!(["PUT", "/2/nodes/node2/role", "writer:writer", r#""master-candidate""#]),
            json!(["GET", "/2/nodes", null, r#"{"sort": "name"}"#]),
        ],
    );
    assert_eq!(
        answers.iter().map(|answer| answer.0).collect::<Vec<_>>(),
        [403, 200, 200, 403, 400],
        "{answers:?}"
    );
    assert!(answers[3].1.contains("requires the role admin"), "{answers:?}");
}

#[test]
fn nonsense_is_refused_in_words_and_nobody_else_waits_for_it() {
    let cluster = Cluster::up(1);
    let web = serve(&cluster, "");
    let add = json!({ "name": "web1", "pnode": "node1", "disk_template": "diskless", "os": "none", "start": false });
    let (reader, writer) = (json!("reader:reader"), json!("writer:writer"));
    let many = format!("/2/query/node?fields={}", "name,".repeat(5000));
    let table = [
        ("GET", "/2/nodes/node7", &reader, json!(""), 404, "Nothing matches the given URI"),
        ("GET", "/2/nodes/%zz", &reader, json!(""), 400, "\"%zz\" is not a valid URL component"),
        ("GET", "/2/instances/%00", &reader, json!(""), 400, "not a valid URL component"),
        ("GET", "/2/instances/a%2F..%2Fb", &reader, json!(""), 400, ""),
        ("GET", "/2/instances/%C3%BC", &reader, json!(""), 400, ""),
        ("GET", "/2/instances?bulk=%ff", &reader, json!(""), 400, "not a valid URL component"),
        ("GET", many.as_str(), &reader, json!(""), 400, "too many fields: 5001"),
        ("GET", "/2/jobs/x/wait", &reader, json!(""), 400, "\"x\" is not a valid job ID"),
        ("PATCH", "/2/instances/web1", &writer, json!(""), 501, "Muster does not implement"),
        ("PUT", "/2/instances/web1/fly", &writer, json!(""), 404, "Nothing matches"),
        ("POST", "/2/instances", &writer, json!("{"), 400, "the body is not valid JSON"),
        ("POST", "/2/instances", &writer, json!("[".repeat(1000)), 400, "the limit is 127 levels"),
        ("POST", "/2/instances", &writer, json!("{}"), 400, "name is missing"),
        ("POST", "/2/instances", &writer, json!(10 << 20), 413, "longer than 262144 bytes"),
        ("POST", "/2/instances", &reader, json!(10 << 20), 403, "reader has read-only access"),
        ("POST", "/2/instances", &Value::Null, json!(10 << 20), 401, "username and password are required"),
        ("POST", "/2/instances", &writer, json!(add.to_string()), 200, ""),
    ];
    let requests: Vec<Value> =
        table.iter().map(|(method, path, login, body, ..)| json!([method, path, login, body])).collect();
    for ((method, path, .., status, explain), answer) in table.iter().zip(ask(&web, 1, &requests)) {
        assert!(answer.0 == *status && answer.1.contains(explain), "{method} {path:.50}: {answer:?}");
    }
    // The record of a job names the person and the gateway.
    assert!(cluster.last_job().user.starts_with("writer via "), "{}", cluster.last_job().user);

    let mut command = Command::new(python());
    command.arg(tests_dir().join("python/rapi_abuse.py")).args([&web.address, "writer:writer"]);
    run(command).exits(0).says(&[
        "slow head: closed",
        "endless body: 408 ",
        "65th of an address: 503 ",
        "too many connections: 127.0.0.1 already has 64",
        "another address: 200 2",
    ]);
    let status = fs::read_to_string(format!("/proc/{}/status", web.process.id())).unwrap();
    let most = status.lines().find_map(|line| line.strip_prefix("VmHWM:")).unwrap();
    let most: u64 = most.trim().trim_end_matches(" kB").parse().unwrap();
    assert!(most < MEMORY_KIB_MAX, "{most} KiB");
}
