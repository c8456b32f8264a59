//! One filter chooses the same rows on the command line and in the remote API.

use std::process::Command;

use serde_json::{Value, json};

use super::{ask, ganeti, request, serve};
use crate::harness::{
    cluster::{Cluster, run},
    python::{python, tests_dir},
};

/// Filters in Ganeti's syntax, with the instances that pass.
const FILTERS: [(&str, &str); 12] = [
    ("name =~ m/^web/", "web1 web2.example.org"),
    ("name =~ m#^WEB\\\\d$#i", "web1"),
    ("name !~ m/^web/", "db1"),
    ("name =* \"web?\"", "web1 web2.example.org"),
    ("name !* 'w*'", "db1"),
    ("name == \"WEB1\" or name = \"db1.\"", "db1 web1"),
    ("not admin_up", "db1 web2.example.org"),
    ("\"prod\" in tags and not (be/vcpus > 1 or admin_up)", "web2.example.org"),
    ("'prod' not in tags or vcpus >= 2", "db1"),
    ("be/maxmem != 128", "db1"),
    ("admin_up or pnode == \"node1\" and vcpus < 1", "web1"),
    ("tags", "web1 web2.example.org"),
];

fn names((status, text): &(u16, String)) -> String {
    assert_eq!(*status, 200, "{text}");
    let answer: Value = serde_json::from_str(text).unwrap();
    answer["data"]
        .as_array()
        .unwrap()
        .iter()
        .map(|row| row[0][1].as_str().unwrap())
        .collect::<Vec<_>>()
        .join(" ")
}

fn query(filter: &Value) -> Value {
    request("PUT", "/2/query/instance", &json!({ "fields": ["name"], "qfilter": filter }))
}

#[test]
fn the_command_line_and_the_api_choose_the_same_rows() {
    let cluster = Cluster::up(1);
    for instance in
        ["--tags prod web1", "--tags prod --no-start web2.example.org", "-m 64M -p 2 --no-start db1"]
    {
        cluster.ok(&format!("instance add -t diskless -n node1 -o none {instance}"));
    }
    let web = serve(&cluster, "");
    let answers = ask(&web, 1, &FILTERS.map(|(filter, _)| query(&json!(filter))));
    for ((filter, expected), answer) in FILTERS.iter().zip(&answers) {
        let listed =
            run(cluster.gnt_command(&["instance", "list", "--no-headers", "-o", "name", "-F", filter]))
                .exits(0);
        assert_eq!(listed.stdout.split_whitespace().collect::<Vec<_>>().join(" "), *expected, "{filter}");
        assert_eq!(names(answer), *expected, "{filter}");
    }

    let deep = (0..60).fold(json!(["?", "name"]), |filter, _| json!(["!", filter]));
    let refused = [
        (deep, "the limit is 16 levels"),
        (json!(["?", "nmae"]), "\"nmae\""),
        (json!(["?", "hv/acpy"]), "\"hv/acpy\""),
        (json!([">", "vcpus", "many"]), "it is a number"),
    ];
    for ((filter, cause), answer) in
        refused.iter().zip(ask(&web, 1, &refused.each_ref().map(|(filter, _)| query(filter))))
    {
        assert!(answer.0 == 400 && answer.1.contains(cause), "{filter}: {answer:?}");
    }

    // Ganeti's own parser makes the list form of each.
    let Some(ganeti) = ganeti() else { return };
    let mut command = Command::new(python());
    command
        .arg(tests_dir().join("python/ganeti_filters.py"))
        .arg(ganeti)
        .args(FILTERS.map(|(filter, _)| filter));
    let lists: Vec<Value> = run(command)
        .exits(0)
        .stdout
        .lines()
        .map(|line| query(&serde_json::from_str(line).unwrap()))
        .collect();
    assert_eq!(
        ask(&web, 1, &lists).iter().map(names).collect::<Vec<_>>(),
        FILTERS.map(|(_, expected)| expected)
    );
}
