//! One operation is one file in `core/src/ops/<object>/`, one row of the table, one message on the wire.

use std::collections::BTreeSet;

use super::files::{read, sources};

/// The operations on the wire, as their field names.
fn on_the_wire() -> Vec<(String, String)> {
    let text = read("proto/proto/muster/v1/operation.proto");
    let body = text.split("oneof operation {").nth(1).unwrap().split('}').next().unwrap();
    let fields = body.lines().filter_map(|line| {
        let mut words = line.split_whitespace();
        Some((words.next()?.to_owned(), words.next()?.to_owned()))
    });
    fields.collect()
}

#[test]
fn every_operation_is_one_file_and_one_message() {
    let wire = on_the_wire();
    assert!(wire.len() >= 20, "{wire:?}");
    let table = read("core/src/ops/mod.rs").replace("r#", "");
    let mut operations = BTreeSet::new();
    for source in sources("rs") {
        let Some(path) = source.path.strip_prefix("core/src/ops/") else { continue };
        let names: Vec<&str> =
            source.text.lines().filter_map(|line| line.strip_prefix("impl Operation for ")).collect();
        assert!(names.len() <= 1, "{path} has several operations");
        let Some(name) = names.first().map(|name| name.trim_end_matches(" {")) else { continue };
        let row = format!("    {}::{name},\n", path.trim_end_matches(".rs").replace('/', "::"));
        assert!(table.contains(&row), "the table lacks {row}");
        operations.insert(name.to_owned());
    }
    let messages: BTreeSet<String> = wire.into_iter().map(|(message, _)| message).collect();
    assert_eq!(operations, messages, "operations of core/src/ops on the left, messages on the right");
}

/// The allowed places serve a single operation, such as a reconciler that looks for its own jobs.
#[test]
fn the_master_and_the_engine_ask_operations_instead_of_naming_them() {
    let (names, sources) =
        (Vec::from_iter(on_the_wire().into_iter().map(|(name, _)| format!("Op::{name}("))), sources("rs"));
    for (directory, allowed) in
        [("master/src/leader/jobs/admission/", 0), ("master/src/", 15), ("core/src/engine/", 4)]
    {
        let lines =
            sources.iter().filter(|it| it.path.starts_with(directory)).flat_map(|it| it.product_lines());
        let found = Vec::from_iter(lines.filter(|(_, line)| names.iter().any(|name| line.contains(name))));
        assert_eq!(found.len(), allowed, "{directory}: use `Properties`, or lower the number: {found:#?}");
    }
}
