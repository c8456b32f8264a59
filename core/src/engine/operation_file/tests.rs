//! Tests of the operation file over the examples of all operations.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::*;
use crate::{
    engine::Submission,
    ops::{CheckInput, all_examples, examples},
};

const MANUAL: &str = include_str!("../../../../docs/hooks/operation-file.md");

/// Returns the file of every example, with whether its operation has a secret.
fn all_files() -> Vec<(bool, Value)> {
    let file = |(cluster, context, op): (Cluster, _, Op)| {
        let job = Job::new(Submission { context, ..Submission::example(7, op.clone()) });
        let context = &job.submission.context;
        let given =
            CheckInput { cluster: &cluster, context, local: &cluster.master, undone: &[], hosts: None };
        let prepared = op.prepare(given, &job.facts()).ok()?;
        let stored = context.new_cluster.is_none().then_some(&cluster);
        let text = operation_file(&job, stored, Some(&prepared.plan), &mut |project| cluster.usage(project));
        Some((
            serde_json::to_string(&op).unwrap().contains(examples::SECRET),
            serde_json::from_str(&text).unwrap(),
        ))
    };
    all_examples().into_iter().filter_map(file).collect()
}

fn file_of(operation: &str) -> Value {
    all_files()
        .into_iter()
        .map(|(_, file)| file)
        .find(|file| file["request"]["operation"] == operation)
        .unwrap()
}

#[test]
fn e6_no_file_has_a_secret() {
    let files = all_files();
    assert!(files.iter().any(|(has_secret, _)| *has_secret));
    for (_, file) in files {
        assert!(!file.to_string().contains(examples::SECRET), "{file}");
    }
}

#[test]
fn e6_the_object_is_followed_through_creation_rename_and_removal() {
    for (operation, key, before, after) in [
        ("ClusterInit", "name", Value::Null, json!("dev")),
        ("InstanceAdd", "name", Value::Null, json!("new1")),
        ("InstanceRename", "name", json!("db1"), json!("db2")),
        ("GroupRename", "name", json!("rack2"), json!("room7")),
        ("NetworkRename", "name", json!("lan"), json!("dmz")),
        ("NodeRemove", "name", json!("node3"), Value::Null),
        ("NodeModify", "offline", json!(false), json!(true)),
        ("InstanceMove", "primary_node", json!("node1"), json!("node3")),
        ("TagsDel", "tags", json!(["old"]), json!([])),
    ] {
        let file = file_of(operation);
        assert_eq!((&file["before"][key], &file["after"][key]), (&before, &after), "{operation}");
    }
}

/// A failure here means that scripts would break, or that the manual lacks a new key.
#[test]
fn e6_the_manual_has_exactly_the_keys_of_the_files() {
    let mut found: BTreeMap<String, BTreeSet<String>> = BTreeMap::new();
    let mut add = |row: &Value, object: &Value, common: &[&str]| {
        let keys = object.as_object().into_iter().flat_map(|object| object.keys());
        let keys = keys.filter(|key| !common.contains(&key.as_str())).cloned();
        found.entry(row.as_str().unwrap().to_owned()).or_default().extend(keys);
    };
    for (_, file) in all_files() {
        add(&json!("job"), &file["job"], &[]);
        add(&file["request"]["operation"], &file["request"], &["operation"]);
        add(&file["object_type"], &file["after"], &["name", "uuid", "tags"]);
    }
    for (row, keys) in found {
        let cells = MANUAL.lines().find_map(|line| line.strip_prefix(&format!("| `{row}` |")));
        let quoted = cells.unwrap_or_else(|| panic!("the manual lacks {row}")).split('`').skip(1).step_by(2);
        assert_eq!(
            quoted.filter(|word| *word != "null").map(str::to_owned).collect::<BTreeSet<_>>(),
            keys,
            "{row}"
        );
    }
}
