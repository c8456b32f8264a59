//! Every numbered rule can be looked up, and every hook rule has a test that is named after it.

use std::collections::BTreeSet;

use super::files::{nothing_found, read, sources};

const HOOK_RULES: [&str; 4] =
    ["docs/hooks/rules.md", "docs/hooks/copies.md", "docs/hooks/modes.md", "docs/hooks/post-runs.md"];
const MASTERSHIP_RULES: &str = "docs/internals/mastership.md";

fn is_rule(word: &str) -> bool {
    let number = word
        .strip_prefix(['A', 'B', 'C', 'D', 'E', 'G', 'K', 'M', 'O', 'P', 'R', 'T', 'W', 'X'])
        .unwrap_or_default();
    (1..=2).contains(&number.len()) && number.chars().all(|c| c.is_ascii_digit())
}

/// Returns the rules that a page defines: their numbers are in bold.
fn defined_in(page: &str) -> BTreeSet<String> {
    read(page).split("**").filter(|word| is_rule(word)).map(str::to_owned).collect()
}

pub(super) fn hook_rules() -> BTreeSet<String> {
    HOOK_RULES.into_iter().flat_map(defined_in).collect()
}

#[test]
fn every_hook_rule_has_a_test_named_after_it() {
    let all = sources("rs");
    let mut tests = Vec::new();
    for source in &all {
        let mut marked = false;
        for line in source.text.lines().map(str::trim) {
            if line.starts_with("#[test]") || line.starts_with("#[tokio::test") {
                marked = true;
            } else if let Some(rest) = line.trim_start_matches("async ").strip_prefix("fn ") {
                if marked {
                    tests.push(rest.split('(').next().unwrap().to_owned());
                }
                marked = false;
            }
        }
    }
    let rules = hook_rules();
    assert!(rules.len() >= 45, "{rules:?}");
    let prefixes = rules.iter().map(|rule| format!("{}_", rule.to_lowercase()));
    let not_shown: Vec<String> =
        prefixes.filter(|rule| !tests.iter().any(|test| test.starts_with(rule.as_str()))).collect();
    nothing_found(&not_shown);
}

#[test]
fn every_rule_that_a_comment_cites_is_defined() {
    let defined = &hook_rules() | &defined_in(MASTERSHIP_RULES);
    let mut found = Vec::new();
    for source in ["rs", "proto"].into_iter().flat_map(sources) {
        let comments = source.text.lines().filter(|line| line.trim_start().starts_with("//"));
        let cited =
            comments.flat_map(|line| line.split(|c: char| !c.is_alphanumeric())).filter(|word| is_rule(word));
        found.extend(
            cited.filter(|rule| !defined.contains(*rule)).map(|rule| format!("{}: {rule}", source.path)),
        );
    }
    nothing_found(&found);
}
