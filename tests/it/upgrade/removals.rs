//! Decides whether the changelog names an item of `interface.txt` that has disappeared.
//!
//! An item has its own name, such as `gnt node list --live`, and the names of what contains it, such as `gnt node list`. Its own
//! name excuses it. The name of a container excuses it only if the whole container is gone. Names match in full.

use std::collections::BTreeSet;

/// Returns the names of the items that are gone and that the sections `### Removed` do not name.
pub(super) fn unannounced(released: &str, current: &str, changelog: &str) -> BTreeSet<String> {
    let current: BTreeSet<&str> = current.lines().collect();
    let remaining: BTreeSet<String> = current.iter().flat_map(|item| names(item)).collect();
    let announced = announced(changelog);
    let mut missing = BTreeSet::new();
    for item in released.lines().filter(|item| !current.contains(item)) {
        let mut containers = names(item);
        let own = containers.remove(0);
        containers.retain(|container| !remaining.contains(container));
        if !announced.contains(&own) && !containers.iter().any(|container| announced.contains(container)) {
            missing.insert(own);
        }
    }
    missing
}

/// Returns the texts in backquotes. `gnt-node list` counts as `gnt node list`.
fn announced(changelog: &str) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    for section in changelog.split("\n#").filter(|section| section.starts_with("## Removed\n")) {
        for quoted in section.split('`').skip(1).step_by(2) {
            let name = Vec::from_iter(quoted.split_whitespace()).join(" ");
            found.insert(name.strip_prefix("gnt-").map_or(name.clone(), |rest| format!("gnt {rest}")));
        }
    }
    found
}

/// Returns an item's own name, and then those of its containers.
fn names(item: &str) -> Vec<String> {
    let (kind, rest) = item.split_once(' ').unwrap_or_else(|| panic!("malformed item: {item}"));
    let (subject, detail) = rest.split_once(": ").unwrap_or((rest, ""));
    let first_word = subject.split(' ').next().unwrap();
    let last_word = subject.rsplit(' ').next().unwrap();
    match kind {
        "verb" | "hidden" | "flag" | "variable" => prefixes(subject.trim_end_matches(" VALUE"), " "),
        "key" => prefixes(&format!("{subject} {detail}"), " "),
        "field" => prefixes(&format!("gnt {subject} -o {detail}"), " "),
        "column" => prefixes(&format!("gnt {subject} {}", detail.split_once(' ').unwrap().1), " "),
        "json" => {
            let command = format!("gnt {subject} --json");
            [json_paths(&command, detail), prefixes(&command, " ")].concat()
        }
        "route" => [json_paths(subject, detail), vec![subject.to_owned(), last_word.to_owned()]].concat(),
        "hook" if detail.ends_with(".d") => vec![rest.to_owned(), detail.to_owned(), last_word.to_owned()],
        "hook" => vec![rest.to_owned(), format!("GANETI_{detail}"), last_word.to_owned()],
        "protobuf" | "enum" | "rpc" => prefixes(first_word, "."),
        "metric" if first_word != last_word => {
            vec![format!("{first_word}{{{last_word}}}"), first_word.to_owned()]
        }
        "metric" | "client" => vec![first_word.to_owned()],
        _ => panic!("unknown kind of item: {item}"),
    }
}

/// Returns a name, and each part of it that ends before a separator, the longest first.
fn prefixes(name: &str, separator: &str) -> Vec<String> {
    let ends = name.rmatch_indices(separator).map(|(end, _)| end);
    [name.len()].into_iter().chain(ends).map(|end| name[..end].to_owned()).collect()
}

/// Returns the names of a JSON key such as `$[].disks[].size number`, and of the keys above it.
fn json_paths(source: &str, detail: &str) -> Vec<String> {
    let Some(path) = detail.split(' ').next().filter(|path| path.starts_with('$')) else { return Vec::new() };
    prefixes(path, ".").iter().map(|path| format!("{source} {}", path.trim_end_matches("[]"))).collect()
}

#[track_caller]
fn check(gone: &[&str], kept: &[&str], removed: &str, expected: &[&str]) {
    let changelog = format!("## 0.5.0\n\n### Changed\n\n- `Disk.size`\n\n### Removed\n\n- {removed}\n");
    let found = unannounced(&[gone, kept].concat().join("\n"), &kept.join("\n"), &changelog);
    assert_eq!(Vec::from_iter(found), expected);
}

#[test]
fn a_name_excuses_only_its_own_item() {
    let flags = ["flag gnt node list --live", "flag gnt node list --live-only", "flag gnt job list --live"];
    check(&flags, &[], "`gnt-node list\n  --live`", &["gnt job list --live", "gnt node list --live-only"]);
    check(
        &flags[..1],
        &[],
        "gnt node list --live, `--live`, `gnt-node list --live-only`",
        &["gnt node list --live"],
    );
    let fields = ["protobuf Disk.size = 1 uint64", "protobuf Disk.size_mib = 2 uint64"];
    check(&fields, &[], "`Disk.size_mib`, `size`", &["Disk.size"]);
    // A new number or type is a removal too.
    let (old, new) = (fields[0], "protobuf Disk.size = 3 uint64");
    assert_eq!(Vec::from_iter(unannounced(old, new, "")), ["Disk.size"]);
}

#[test]
fn a_container_excuses_its_items_only_if_it_is_gone() {
    let (verb, flag) = ("verb gnt node list", "flag gnt node list -o VALUE");
    let parts = [flag, "field node list: age", "column node list: 2 Age", "json node list: $[].age number"];
    let names =
        ["gnt node list --json $[].age", "gnt node list -o", "gnt node list -o age", "gnt node list Age"];
    check(&parts, &[verb], "`gnt-node list`", &names);
    check(&[&parts[..], &[verb]].concat(), &[], "`gnt-node list`", &[]);

    let (first, second) = ("protobuf Disk.uuid = 1 string", "protobuf Disk.name = 2 string");
    check(&[first], &[second], "`Disk`", &["Disk.uuid"]);
    check(&[first, second], &[], "`Disk`", &[]);

    let (start, stop) = ("hook v2 OP_START: FORCE", "hook v2 OP_STOP: FORCE");
    check(&[start], &[stop], "`GANETI_FORCE`", &["v2 OP_START: FORCE"]);
    check(&[start, stop], &[], "`GANETI_FORCE`", &[]);

    let keys =
        ["route GET /2/info: $.nics", "route GET /2/info: $.nics[].mac string", "route GET /2/info: $.os"];
    check(&keys, &["route GET /2/info"], "`GET /2/info $.nics`, `/2/info`", &["GET /2/info $.os"]);
    check(&["metric muster_jobs status"], &["metric muster_jobs"], "`muster_jobs`", &["muster_jobs{status}"]);
}
