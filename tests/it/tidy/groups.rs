//! Checks of the groups in `tests/groups/table.txt`, against the tests that `deploy/test.sh` has found in the build.

use std::{env, fs};

use super::{files::nothing_found, rules_shown::hook_rules};
use crate::harness::tools::not_run;

/// A line of the output of `tests/groups/plan.awk`.
struct Row {
    group: String,
    kind: String,
    needs: String,
    text: String,
}

/// Runs a check on the plan's rows, and fails on its findings.
#[track_caller]
fn check(findings: impl FnOnce(&[Row]) -> Vec<String>) {
    let Some(path) = env::var_os("MUSTER_TEST_PLAN") else {
        return not_run("the checks of the test groups: deploy/test.sh lists the tests for them");
    };
    let parse = |line: &str| {
        let mut cells = line.splitn(4, '\t').map(str::to_owned);
        let mut next = || cells.next().unwrap();
        Row { group: next(), kind: next(), needs: next(), text: next() }
    };
    let rows = Vec::from_iter(fs::read_to_string(path).unwrap().lines().map(parse));
    assert!(rows.len() > 3000, "the plan has only {} rows", rows.len());
    nothing_found(&findings(&rows));
}

/// Returns the name by which the test runner selects a test.
fn without_directory(name: &str) -> &str {
    name.split_once(':').filter(|(directory, _)| directory.contains('/')).map_or(name, |(_, rest)| rest)
}

#[test]
fn every_test_is_in_a_group() {
    check(|rows| {
        let lost = rows.iter().filter(|row| row.group == "-");
        lost.map(|row| format!("{} is in no group: add it to tests/groups/table.txt", row.text)).collect()
    });
}

#[test]
fn every_prefix_selects_a_test_and_stands_once() {
    check(|rows| {
        let wrong = rows.iter().filter(|row| row.kind == "unused" || row.kind == "twice");
        wrong.map(|row| format!("{}: {} in group {}", row.kind, row.text, row.group)).collect()
    });
}

#[test]
fn tests_that_share_a_name_share_their_group_and_needs() {
    check(|rows| {
        let mut tests = Vec::from_iter(rows.iter().filter(|row| row.kind == "test"));
        tests.sort_by_key(|row| without_directory(&row.text));
        let mut found = Vec::new();
        for pair in tests.windows(2) {
            let (one, other) = (pair[0], pair[1]);
            let is_namesake = without_directory(&one.text) == without_directory(&other.text);
            if is_namesake && (&one.group, &one.needs) != (&other.group, &other.needs) {
                found.push(format!("the runner cannot tell {} from {}", one.text, other.text));
            }
        }
        found
    });
}

#[test]
fn the_quick_group_has_a_test_of_every_hook_rule() {
    check(|rows| {
        let quick = Vec::from_iter(rows.iter().filter(|row| row.group == "quick" && row.kind == "test"));
        let has_test = |rule: &String| {
            let prefix = format!("{}_", rule.to_lowercase());
            quick.iter().any(|row| row.text.rsplit(':').next().unwrap().starts_with(&prefix))
        };
        hook_rules().into_iter().filter(|rule| !has_test(rule)).collect()
    });
}

#[test]
fn the_quick_group_needs_only_small_tools() {
    const SMALL: [&str; 3] = ["tools", "qemu-img", "restic"];
    check(|rows| {
        let quick = rows.iter().filter(|row| row.group == "quick");
        let large = quick.filter(|row| row.needs.split_whitespace().any(|need| !SMALL.contains(&need)));
        large.map(|row| format!("{} needs {}", row.text, row.needs)).collect()
    });
}
