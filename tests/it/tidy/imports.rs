//! Finds the modules that each module uses, from the paths in the text of its product code.

use std::collections::{BTreeMap, BTreeSet};

use super::files::Source;

/// A module's file without `.rs` or `/mod.rs`, such as `core/src/ops/plan`. A crate's root is `core/src`.
pub(super) type Module = String;

/// Maps each module to those that it uses. A re-exported name counts for the module that defines it.
pub(super) fn imports(sources: &[Source]) -> BTreeMap<Module, BTreeSet<Module>> {
    let mut tree = Tree::default();
    for source in sources {
        if source.is_test || !source.path.contains("/src/") {
            continue;
        }
        let code: Vec<&str> = source.product_lines().into_iter().map(|(_, line)| line).collect();
        let written = paths(&code.join(" ").replace("r#", ""));
        tree.paths.entry(module_of(&source.path)).or_default().extend(written);
    }
    let mut imports = BTreeMap::new();
    for (module, paths) in &tree.paths {
        let used = paths.iter().filter_map(|path| tree.resolve(module, path, 0));
        imports.insert(module.clone(), used.collect());
    }
    imports
}

fn module_of(file: &str) -> Module {
    let without_name = ["/mod.rs", "/src/lib.rs", "/src/main.rs"].iter().any(|name| file.ends_with(name));
    match file.rsplit_once('/') {
        Some((folder, _)) if without_name => folder.to_owned(),
        _ => file.trim_end_matches(".rs").to_owned(),
    }
}

#[derive(Default)]
struct Tree {
    /// The paths in each module's code, as written.
    paths: BTreeMap<Module, Vec<String>>,
}

impl Tree {
    /// Ends the search where two modules import different items of one name from each other.
    const REEXPORTS_MAX: usize = 4;

    /// Returns the module that defines the item at `path`, or `None` if the path does not begin at a module of the crate.
    fn resolve(&self, from: &str, path: &str, reexports: usize) -> Option<Module> {
        let mut module = from.to_owned();
        for (position, name) in path.split("::").enumerate() {
            let child = format!("{module}/{name}");
            match name {
                "crate" => module.truncate(from.find("/src")? + "/src".len()),
                "super" => module.truncate(module.rfind('/')?),
                "self" if path != "self" => {}
                _ if self.paths.contains_key(&child) && path.contains("::") => module = child,
                _ if position == 0 => return None,
                _ => return self.origin(&module, name, reexports).or(Some(module)),
            }
        }
        path.contains("::").then_some(module)
    }

    /// Returns the module that defines `name`, if `module` has imported it.
    fn origin(&self, module: &str, name: &str, reexports: usize) -> Option<Module> {
        if reexports == Self::REEXPORTS_MAX {
            return None;
        }
        let suffix = format!("::{name}");
        let mut candidates = self.paths.get(module)?.iter().filter(|path| path.ends_with(&suffix));
        candidates.find_map(|path| self.resolve(module, path, reexports + 1))
    }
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
