//! Modules that use each other can only be read together: a crate's top-level modules form layers.

use std::collections::{BTreeMap, BTreeSet};

use super::files::{Source, sources, top};

/// Crates with circles: how many modules are in one, and why. The numbers may only go down.
const CIRCLES: [(&str, usize, &str); 2] = [
    ("tests/devcluster", 4, "errors name places of the layout; the holder ends what `down` ends"),
    ("tests/sim", 9, "the simulated world is one state that its parts change"),
];

/// Directories that only group modules: those within form layers too.
const GROUPS: [(&str, &str); 3] = [("master", "daemon"), ("master", "leader"), ("master", "pki")];

/// A directory whose modules form layers, counting the paths in all their files.
const QEMU: &str = "noded/src/hypervisor/qemu/";

/// What each module uses of its own crate.
type Uses = BTreeMap<String, BTreeSet<String>>;

#[test]
fn modules_do_not_use_each_other_in_circles() {
    let mut crates: BTreeMap<String, Uses> = BTreeMap::new();
    for source in sources("rs") {
        if let Some(file) = source.path.strip_prefix(QEMU) {
            let (module, used) = uses_within_qemu(file, &source);
            crates.entry(QEMU.to_owned()).or_default().entry(module).or_default().extend(used);
        }
        let Some((name, file)) = source.path.split_once("/src/") else { continue };
        let module = file.split('/').next().unwrap().trim_end_matches(".rs").to_owned();
        let code: Vec<&str> = source.product_lines().into_iter().map(|(_, line)| line).collect();
        let code = code.join(" ");
        let mut used = names_after(&code, "crate::");
        if !file.contains('/') {
            used.extend(names_after(&code, "super::"));
        }
        used.retain(|used| *used != module);
        if GROUPS.contains(&(name, &module)) {
            let file = &file[module.len() + 1..];
            let inner = file.split('/').next().unwrap().trim_end_matches(".rs").to_owned();
            let mut used = names_after(&code, &format!("{module}::"));
            if !file.contains('/') {
                used.extend(names_after(&code, "super::"));
            }
            used.retain(|used| *used != inner);
            crates.entry(format!("{name}::{module}")).or_default().entry(inner).or_default().extend(used);
        }
        crates.entry(name.to_owned()).or_default().entry(module).or_default().extend(used);
    }
    assert!(crates[QEMU]["mirror"].contains("stack"), "the imports in {QEMU} are not understood");
    for (name, uses) in &crates {
        let found: Vec<&String> =
            uses.keys().filter(|module| reachable(uses, module).contains(*module)).collect();
        let allowed = CIRCLES.iter().find(|(known, _, _)| known == name).map_or(0, |(_, count, _)| *count);
        assert_eq!(
            found.len(),
            allowed,
            "modules of {name} in circles: {found:?} (if they are fewer, lower the number)"
        );
    }
}

/// Returns the module of a file in [`QEMU`], and the others that it uses. Items of `mod.rs` count as `mod`.
fn uses_within_qemu(file: &str, source: &Source) -> (String, Vec<String>) {
    let module = file.split(['/', '.']).next().unwrap();
    let code = Vec::from_iter(source.product_lines().into_iter().map(|(_, line)| line)).join(" ");
    let parts = file.trim_end_matches(".rs").split('/').filter(|part| *part != "mod");
    let up = if module == "mod" { "self::".to_owned() } else { "super::".repeat(parts.count()) };
    let exists = |name: &str| top().join(QEMU).join(name).exists();
    let used = paths(&code).into_iter().filter_map(|path| {
        let inner = path.strip_prefix(&up).or(path.strip_prefix("crate::hypervisor::qemu::"))?;
        let name = inner.split("::").next().filter(|name| *name != "super")?;
        Some(if exists(name) || exists(&format!("{name}.rs")) { name } else { "mod" }.to_owned())
    });
    (module.to_owned(), used.filter(|used| used != module).collect())
}

/// Lists the paths in code, with the braces of imports expanded.
fn paths(code: &str) -> Vec<String> {
    let (mut prefixes, mut found) = (Vec::new(), Vec::new());
    let ends_path = |c: char| !c.is_alphanumeric() && c != '_' && c != ':';
    for piece in code.split_inclusive(ends_path) {
        let word = piece.trim_end_matches(ends_path);
        if piece.ends_with("::{") {
            prefixes.push(word);
        } else if !word.is_empty() {
            found.push(prefixes.concat() + word);
        }
        if piece.ends_with('}') {
            prefixes.pop();
        }
    }
    found
}

/// The first names of the paths after `prefix`: of one path, or of each in braces.
fn names_after(code: &str, prefix: &str) -> Vec<String> {
    let first =
        |path: &str| path.trim_start().chars().take_while(|c| c.is_alphanumeric() || *c == '_').collect();
    let mut names = Vec::new();
    for rest in code.split(prefix).skip(1) {
        let Some(list) = rest.strip_prefix('{') else {
            names.push(first(rest));
            continue;
        };
        let (mut depth, mut outer) = (0, String::new());
        for c in list.chars() {
            match c {
                '{' => depth += 1,
                '}' if depth == 0 => break,
                '}' => depth -= 1,
                _ if depth == 0 => outer.push(c),
                _ => {}
            }
        }
        names.extend(outer.split(',').map(first));
    }
    names
}

/// All that a module uses, by way of others too.
fn reachable<'a>(uses: &'a Uses, module: &str) -> BTreeSet<&'a String> {
    let mut seen = BTreeSet::new();
    let mut next: Vec<&String> = uses[module].iter().collect();
    while let Some(module) = next.pop() {
        if seen.insert(module) {
            next.extend(uses.get(module).into_iter().flatten());
        }
    }
    seen
}
