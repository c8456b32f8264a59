//! Finds what would keep the copies from working if this node were the master (hook rule C8). All functions block.

use std::{collections::BTreeSet, path::Path};

use muster_core::{
    hooks::{HookOrigin, HookPhase, HookSet, SetEntry, SkipReason, hides_copy},
    lint::is_script,
};
use muster_host::{
    check_interpreter, env_program,
    hook_scan::{ScriptCopy, is_no_exec_mount, names_in, scan_with_copies, shown},
    hook_scripts::read_script,
    lock,
};
use muster_proto::v1::CheckHookCopiesResponse as Findings;

use super::{
    facts::{FACTS_PATH, OriginFacts, is_program, words},
    snapshot::DATA_PREFIX,
    store::{HookCopies, State, tree_name},
};

/// Lines of each kind.
const LINES_MAX: usize = 100;
const SHARE_RECORD: &str = "such a record misses the changes under other masters, so keep it where all candidates reach it, and fill it with gnt-hooks run --present";

impl HookCopies {
    /// Checks the copies that no entry of this node or of the hook set in `set` hides.
    pub(crate) fn check(&self, set: Option<&Path>) -> Findings {
        let mut state = lock(&self.state);
        let copies = self.refresh(&mut state);
        let mut found = Findings::default();
        let used = self.used_copies(set, &copies, &mut found);
        for origin in state.others() {
            let name = tree_name(origin);
            let path = self.trees_dir().join(&name);
            let copies: Vec<&ScriptCopy> = used.iter().filter(|copy| copy.tree == path).collect();
            if !copies.is_empty() {
                self.check_origin(&state, origin, &copies, &mut found);
            }
            let written = state.trees.get(&name).map(|tree| tree.written()).unwrap_or_default();
            if !written.is_empty() {
                let (files, path) = (shown(written.join(", ").as_bytes()), path.display());
                let text = format!("the copies from {} have written {files} in {path}", origin.name);
                if written.iter().all(|file| Path::new(file).extension().is_some_and(|it| it == "log")) {
                    found.advice.push(text);
                } else {
                    found.warnings.push(format!("{text}; {SHARE_RECORD}"));
                }
            }
        }
        if names_in(&self.kept_dir).is_ok_and(|names| !names.is_empty()) {
            found.warnings.push(format!(
                "files that copied hook scripts had written were set aside in {}: take what you need, and delete it; {SHARE_RECORD}",
                self.kept_dir.display()
            ));
        }
        for lines in [&mut found.errors, &mut found.warnings, &mut found.advice] {
            lines.truncate(LINES_MAX);
        }
        found
    }

    /// Returns the copies that would run, and reports those that only a disabled entry keeps from it.
    fn used_copies(
        &self,
        set: Option<&Path>,
        copies: &[ScriptCopy],
        found: &mut Findings,
    ) -> Vec<ScriptCopy> {
        let directories: BTreeSet<&str> = copies.iter().map(|copy| copy.directory.as_str()).collect();
        let mut used = Vec::new();
        for directory in directories {
            let cluster = set.map(|set| set.join(directory));
            // The listing of the hooks reports a directory that cannot be read.
            let Ok(decision) = scan_with_copies(&self.hooks_dir.join(directory), cluster.as_deref(), copies)
            else {
                continue;
            };
            for copy in copies.iter().filter(|copy| copy.directory == directory) {
                let runs = decision.scripts.iter().any(|script| script.name == copy.name);
                let mut disabled =
                    decision.skipped.iter().filter(|entry| entry.reason == SkipReason::Disabled);
                if !runs && disabled.any(|entry| hides_copy(&entry.name, &copy.name)) {
                    found.warnings.push(format!("{} is hidden by {}.disabled here", title(copy), copy.name));
                }
            }
            used.extend(decision.scripts.into_iter().filter_map(|script| script.copy));
        }
        used
    }

    fn check_origin(&self, state: &State, origin: &HookOrigin, copies: &[&ScriptCopy], found: &mut Findings) {
        let version = state.held.get(&origin.id);
        if version.is_some_and(|version| version.digest != origin.digest) {
            found.warnings.push(format!("its copy of the hook scripts from {} is outdated", origin.name));
        }
        let facts = version.and_then(|version| self.facts(&version.set)).unwrap_or_default();
        let mut named = BTreeSet::new();
        for copy in copies {
            if let Some(why) = why_not_runnable(copy) {
                let is_guard = matches!(HookPhase::of_directory(&copy.directory), Some((_, HookPhase::Pre)));
                let lines = if is_guard { &mut found.errors } else { &mut found.warnings };
                lines.push(format!("{} cannot run here: {why}", title(copy)));
                continue;
            }
            let words = match read_script(&copy.path()) {
                Ok(Some(content)) if is_script(copy.name.as_bytes(), &content) => words(&content),
                Ok(_) | Err(_) => BTreeSet::new(),
            };
            let lacking = lacking(copy, &facts, &words);
            if !lacking.is_empty() {
                found.warnings.push(format!(
                    "{} names {}, which this host lacks",
                    title(copy),
                    lacking.join(", ")
                ));
            }
            named.extend(words);
        }
        if let (Some(version), Some(own)) = (version, &state.own_data) {
            check_data(origin, &version.set, &own.version.set, &named, found);
        }
    }

    fn facts(&self, version: &HookSet) -> Option<OriginFacts> {
        let SetEntry::File { digest, .. } = version.get(FACTS_PATH)? else { return None };
        serde_json::from_slice(&self.store.read(digest).ok()?).ok()
    }
}

fn title(copy: &ScriptCopy) -> String {
    format!("the copy of {} from {}", copy.script(), copy.origin)
}

fn why_not_runnable(copy: &ScriptCopy) -> Option<String> {
    if copy.failure.is_some() {
        return copy.failure.clone();
    }
    let path = copy.path();
    if is_no_exec_mount(&path) {
        return Some(format!("the filesystem of {} is mounted noexec", copy.tree.display()));
    }
    if let Err(why) = check_interpreter(&path) {
        return Some(why);
    }
    let program = env_program(&path).filter(|program| !is_program(program))?;
    Some(format!("interpreter {program:?} not found"))
}

/// Returns the origin's programs that a script names and this host lacks, and likewise the paths in the origin's `hooks_dir`.
fn lacking(copy: &ScriptCopy, facts: &OriginFacts, words: &BTreeSet<String>) -> Vec<String> {
    let mut lacking = BTreeSet::new();
    for program in facts.programs.get(&copy.script()).into_iter().flatten() {
        if !is_program(program) {
            lacking.insert(shown(program.as_bytes()));
        }
    }
    for word in words {
        let path = Path::new(word);
        // Every path starts with the empty one.
        if !facts.hooks_dir.is_empty() && path.starts_with(&facts.hooks_dir) && !path.exists() {
            lacking.insert(word.clone());
        }
    }
    lacking.into_iter().collect()
}

/// Reports this host's data files that make the copies decide otherwise here than on other candidates (hook rule C4).
fn check_data(
    origin: &HookOrigin,
    version: &HookSet,
    own: &HookSet,
    named: &BTreeSet<String>,
    found: &mut Findings,
) {
    let content = |entry: &SetEntry| match entry {
        SetEntry::File { digest, .. } => Some(*digest),
        SetEntry::Link { .. } => None,
    };
    let name = &origin.name;
    for (key, entry) in own.entries() {
        let Some(path) = key.strip_prefix(DATA_PREFIX) else { continue };
        let suffix = format!("/{path}");
        let difference = match version.get(key) {
            Some(copied) if content(copied) != content(entry) => format!("differs from that of {name}"),
            None if named.iter().any(|word| word.ends_with(&suffix)) => format!("{name} lacks"),
            Some(_) | None => continue,
        };
        found.warnings.push(format!(
            "the hook scripts copied from {name} use this host's own {path}, which {difference}"
        ));
    }
}
