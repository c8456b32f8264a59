//! The facts about an origin's host with which a candidate checks its copies, even after that host is gone (hook rule C8).

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use muster_core::lint::{Interpreter, is_shell_script};
use muster_host::hook_scripts::read_script;
use serde::{Deserialize, Serialize};

use crate::hookset::is_there;

/// The path of [`OriginFacts`] in a version. No hook directory has this name.
pub(super) const FACTS_PATH: &str = "origin.d/facts";
/// Programs that are recorded for one script.
const PROGRAMS_MAX: usize = 100;

#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct OriginFacts {
    pub(super) hooks_dir: String,
    /// By script, the words in it that are programs on the origin.
    pub(super) programs: BTreeMap<String, Vec<String>>,
}

impl OriginFacts {
    /// Collects the facts about this host's scripts. Blocks.
    pub(super) fn collect(hooks_dir: &Path, scripts: &BTreeSet<String>) -> Self {
        let mut programs = BTreeMap::new();
        for script in scripts {
            let Ok(Some(content)) = read_script(&hooks_dir.join(script)) else { continue };
            if is_shell_script(script.as_bytes(), &content) {
                let named = words(&content).into_iter().filter(|word| is_program(word));
                programs.insert(script.clone(), Vec::from_iter(named.take(PROGRAMS_MAX)));
            }
        }
        OriginFacts { hooks_dir: hooks_dir.display().to_string(), programs }
    }
}

/// Tells whether a word is a program in the scripts' `PATH`, or the absolute path of a program.
pub(super) fn is_program(word: &str) -> bool {
    (word.starts_with('/') || !word.contains('/')) && is_there(Interpreter::Searched(word.as_bytes()))
}

/// Returns the names and paths that a script has outside its comments.
pub(super) fn words(content: &[u8]) -> BTreeSet<String> {
    let text = String::from_utf8_lossy(content);
    let mut words = BTreeSet::new();
    for line in text.lines() {
        for field in line.split_whitespace().take_while(|field| !field.starts_with('#')) {
            let parts = field.split(|c: char| !c.is_ascii_alphanumeric() && !"_.+-/".contains(c));
            words.extend(parts.filter(|word| !word.is_empty()).map(str::to_owned));
        }
    }
    words
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn c8_programs_and_paths_are_found_outside_comments() {
        let script = b"#!/bin/sh\n# curl\nx=$(jq -r <\"${0%/*/*}/list\") # awk\n";
        assert_eq!(Vec::from_iter(words(script)), ["-r", "/", "/list", "0", "jq", "x"]);
        assert!(is_program("sh") && is_program("/bin/sh"));
        assert!(!is_program("no-such-program") && !is_program("/"));
    }
}
