//! Modules that use each other can only be read together: the entries of a crate's `src`, and of each folder below, form layers.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    files::{Source, nothing_found, sources},
    imports::{Module, imports},
};

/// The folders within crates whose entries form layers too. Every module may use the items of its folder's `mod.rs`.
const FOLDERS: [&str; 25] = [
    "core/src/ops",
    "core/src/ops/instance",
    "core/src/ops/instance/parts",
    "core/src/ops/rules",
    "master/src/daemon",
    "master/src/leader",
    "master/src/leader/events",
    "master/src/leader/guests",
    "master/src/leader/health",
    "master/src/leader/hosts",
    "master/src/leader/jobs",
    "master/src/pki",
    "noded/src/disk_data",
    "noded/src/hypervisor/qemu",
    "noded/src/hypervisor/qemu/block",
    "noded/src/hypervisor/qemu/capture",
    "noded/src/hypervisor/qemu/devices",
    "noded/src/hypervisor/qemu/guests",
    "noded/src/hypervisor/qemu/host",
    "noded/src/hypervisor/qemu/lifecycle",
    "noded/src/hypervisor/qemu/migration",
    "noded/src/hypervisor/qemu/state",
    "noded/src/jobs",
    "noded/src/nbd",
    "noded/src/system",
];

/// Operations are composed of each other, whatever their objects. Here they form one layer, between `rules` and `common`.
const OPS: &str = "core/src/ops";

/// Like `mod.rs`, these entries of [`OPS`] belong to the table of operations: all operations use them, and they name single ones.
const TABLE: [&str; 3] = ["examples", "full_names", "needs"];

/// Folders with circles: how many entries are in one, and why. The numbers may only go down.
const CIRCLES: [(&str, usize, &str); 3] = [
    (
        "node/src",
        5,
        "the agent's parts get the agent; a data certificate's errors are those of the credentials",
    ),
    ("tests/devcluster/src", 4, "errors name places of the layout; the holder ends what `down` ends"),
    ("tests/sim/src", 9, "the simulated world is one state that its parts change"),
];

/// Maps each entry of a folder to the other entries that it uses.
type Uses<'a> = BTreeMap<&'a str, BTreeSet<&'a str>>;

#[test]
fn modules_do_not_use_each_other_in_circles() {
    let imports = imports(&sources("rs"));
    let roots = imports.keys().map(String::as_str).filter(|module| module.ends_with("/src"));
    let mut found = Vec::new();
    for folder in roots.chain(FOLDERS) {
        let uses = uses_within(folder, &imports);
        assert!(!uses.is_empty() || !FOLDERS.contains(&folder), "{folder} has no modules");
        let in_circles = in_circles(&uses);
        let allowed = CIRCLES.iter().find(|(known, _, _)| *known == folder).map_or(0, |(_, count, _)| *count);
        if in_circles.len() != allowed {
            found.push(format!(
                "{folder}: {allowed} entries may be in circles, and these are: {in_circles:?}"
            ));
        }
    }
    nothing_found(&found);
}

#[test]
fn a_circle_is_found_through_braces_subfolders_and_reexports() {
    let files = [
        ("x/src/lib.rs", "mod f;"),
        ("x/src/f/mod.rs", "pub use a::deep::A;"),
        ("x/src/f/a/mod.rs", "mod deep;"),
        ("x/src/f/a/deep.rs", "use super::super::{b::{B, helper}, c};"),
        ("x/src/f/b.rs", "fn helper() -> crate::f::A {}"),
        ("x/src/f/c.rs", "// use super::a;"),
    ];
    let files =
        files.map(|(path, text)| Source { path: path.to_owned(), text: text.to_owned(), is_test: false });
    let imports = imports(&files);
    assert_eq!(in_circles(&uses_within("x/src/f", &imports)), ["a", "b"]);
}

fn uses_within<'a>(folder: &str, imports: &'a BTreeMap<Module, BTreeSet<Module>>) -> Uses<'a> {
    let mut uses = Uses::new();
    for (module, used) in imports {
        let Some(entry) = entry_of(folder, module) else { continue };
        let others = used.iter().filter_map(|used| entry_of(folder, used)).filter(|other| *other != entry);
        uses.entry(entry).or_default().extend(others);
    }
    uses
}

/// Returns the entry of the folder that a module belongs to.
fn entry_of<'a>(folder: &str, module: &'a str) -> Option<&'a str> {
    let entry = module.strip_prefix(folder)?.strip_prefix('/')?.split('/').next()?;
    if folder != OPS || ["common", "rules"].contains(&entry) {
        return Some(entry);
    }
    if TABLE.contains(&entry) { None } else { Some("operations") }
}

/// Lists the entries that use themselves by way of others.
fn in_circles<'a>(uses: &Uses<'a>) -> Vec<&'a str> {
    let mut found = Vec::new();
    for (entry, used) in uses {
        let mut reached = BTreeSet::new();
        let mut next = Vec::from_iter(used);
        while let Some(other) = next.pop() {
            if reached.insert(other) {
                next.extend(uses.get(other).into_iter().flatten());
            }
        }
        if reached.contains(entry) {
            found.push(*entry);
        }
    }
    found
}
