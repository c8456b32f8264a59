//! Finds the hook directory that was meant by a name that nothing uses.
//!
//! A name is resolved to an operation first, and then to that operation's directory. The edit distance between whole names
//! would suggest the directory of another operation, because most of each name is shared.

use crate::{
    hooks::{HookPhase, HooksVersion},
    names::nearest,
    ops::{ROWS, Row, hook_directories, point_directories},
};

const PHASES: [(&str, HookPhase); 3] =
    [("pre", HookPhase::Pre), ("post", HookPhase::Post), ("failed", HookPhase::Failed)];

/// A hint about a directory that no operation uses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum UnusedDirectory {
    /// The name that was probably meant.
    Nearest(String),
    /// The other version of the interface has it.
    OtherVersion {
        version: HooksVersion,
        /// The same operation's directory in this one, where it has hooks here.
        here: Option<String>,
    },
    Unlike,
}

impl UnusedDirectory {
    /// Classifies a name that is not among [`hook_directories`].
    pub fn find(version: HooksVersion, name: &str) -> Self {
        let lower = name.to_ascii_lowercase();
        let meant = split(&lower).and_then(|(words, phase)| Some((prefix_in(version, &words)?, phase)));
        let used = |prefix: &str, phase: HookPhase| {
            let wanted = phase.directory(prefix);
            hook_directories(version).find(|directory| *directory == wanted)
        };
        let mut others = HooksVersion::ALL.into_iter().filter(|other| *other != version);
        if let Some(other) = others.find(|other| hook_directories(*other).any(|theirs| theirs == name)) {
            let here = meant.and_then(|(prefix, phase)| used(&prefix, phase));
            return UnusedDirectory::OtherVersion { version: other, here };
        }
        // Some operations and events have only one phase.
        let found = meant.and_then(|(prefix, phase)| {
            [phase, HookPhase::Post, HookPhase::Pre].into_iter().find_map(|phase| used(&prefix, phase))
        });
        found.map_or(UnusedDirectory::Unlike, UnusedDirectory::Nearest)
    }
}

/// Splits a directory name into the words of its operation and its phase. `NAME.d` without a phase counts as pre.
fn split(name: &str) -> Option<(Vec<&str>, HookPhase)> {
    let mut words: Vec<&str> =
        name.split(|c: char| !c.is_ascii_alphanumeric()).filter(|word| !word.is_empty()).collect();
    let has_suffix = words.pop_if(|word| *word == "d").is_some();
    let phase = |word: &str| PHASES.iter().find(|(known, _)| *known == word).map(|(_, phase)| *phase);
    match words.iter().enumerate().rev().find_map(|(at, word)| Some((at, phase(word)?))) {
        Some((0, phase)) => return Some((words.split_off(1), phase)),
        Some((at, phase)) => return Some((words[..at].to_vec(), phase)),
        None => {}
    }
    match nearest(words.last()?, PHASES.iter().map(|(known, _)| *known)).and_then(phase) {
        Some(misspelled) => Some((words[..words.len() - 1].to_vec(), misspelled)),
        None => has_suffix.then_some((words, HookPhase::Pre)),
    }
}

/// Returns the directory prefix, in a version, of the operation or event that these words name.
fn prefix_in(version: HooksVersion, words: &[&str]) -> Option<String> {
    let operations = ROWS.iter().flat_map(|row| {
        aliases(row).into_iter().map(move |alias| (alias, row.prefix_in(version).map(str::to_owned)))
    });
    let points = HooksVersion::ALL.into_iter().flat_map(point_directories).filter_map(|directory| {
        let (prefix, _) = directory.rsplit_once('-')?;
        Some((prefix.to_owned(), Some(prefix.to_owned())))
    });
    let known: Vec<(String, Option<String>)> = operations.chain(points).collect();
    let similar = known.iter().map(|(alias, _)| alias.as_str()).filter(|alias| is_similar(words, alias));
    let best = nearest(&words.join("-"), similar)?;
    known.iter().filter(|(alias, _)| alias == best).find_map(|(_, prefix)| prefix.clone())
}

/// Lists the names of an operation: its prefixes, with and without the kind of object, its codes and its commands.
fn aliases(row: &Row) -> Vec<String> {
    let prefixes = HooksVersion::ALL.into_iter().filter_map(|version| row.prefix_in(version));
    let prefixes =
        prefixes.flat_map(|prefix| [prefix.to_owned(), format!("{}-{prefix}", row.object.as_str())]);
    let codes = HooksVersion::ALL.into_iter().map(|version| row.code_in(version)).chain([row.op_id]);
    let codes = codes.map(|code| code.trim_start_matches("OP_").to_owned());
    let commands = row.command.split(", ").filter_map(|command| command.strip_prefix("gnt-"));
    let all = prefixes.chain(codes).chain(commands.map(str::to_owned));
    all.map(|alias| alias.to_ascii_lowercase().replace(['_', ' '], "-")).collect()
}

/// Tells whether words spell an alias, apart from hyphens or a typing error in each word.
fn is_similar(words: &[&str], alias: &str) -> bool {
    let known: Vec<&str> = alias.split('-').collect();
    let is_near = |(word, known): (&&str, &&str)| nearest(word, std::iter::once(*known)).is_some();
    words.concat() == known.concat() || (words.len() == known.len() && words.iter().zip(&known).all(is_near))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::hooks::HooksVersion::{V1, V2};

    fn hint(version: HooksVersion, name: &str) -> Option<String> {
        match UnusedDirectory::find(version, name) {
            UnusedDirectory::Nearest(name) => Some(name),
            UnusedDirectory::OtherVersion { here, .. } => here,
            UnusedDirectory::Unlike => None,
        }
    }

    #[test]
    fn a_misnamed_directory_suggests_the_same_operation() {
        for (version, name, expected) in [
            (V2, "instance-mirror-replace-post.d", Some("mirrors-replace-post.d")),
            (V1, "instance-mirrors-replace-pre.d", Some("mirror-replace-pre.d")),
            (V2, "instance-replace-disks-pre.d", Some("mirrors-replace-pre.d")),
            (V2, "instance-grow-disk-post.d", Some("disk-grow-post.d")),
            (V2, "instance-startup-pre.d", Some("instance-start-pre.d")),
            (V2, "instance-create-post.d", Some("instance-add-post.d")),
            (V2, "backup-import-post.d", Some("instance-add-post.d")),
            (V1, "backup-export-pre.d", Some("instance-export-pre.d")),
            (V2, "instance-shutdwon-pre.d", Some("instance-stop-pre.d")),
            (V1, "instance-strat-pre.d", Some("instance-start-pre.d")),
            (V1, "Instance_Add_Post.d", Some("instance-add-post.d")),
            (V1, "instanceadd-pots.d", Some("instance-add-post.d")),
            (V1, "post-node-add.d", Some("node-add-post.d")),
            (V1, "node-add-pre.d.bak", Some("node-add-pre.d")),
            (V1, "instance-stop.d", Some("instance-shutdown-pre.d")),
            (V1, "node-facts-pre.d", Some("node-facts-post.d")),
            (V2, "cluster-verify-pre.d", Some("cluster-verify-post.d")),
            // Ganeti has these, and Muster has no counterpart.
            (V2, "group-evacuate-pre.d", None),
            (V2, "instance-change-group-pre.d", None),
            (V1, "instance-rebot-pre.d", None),
            (V1, "global", None),
            (V1, "pre.d", None),
            (V1, "", None),
        ] {
            assert_eq!(hint(version, name).as_deref(), expected, "{name} in version {version}");
        }
    }

    #[test]
    fn every_directory_of_the_other_version_suggests_its_counterpart() {
        for (version, other) in [(V1, V2), (V2, V1)] {
            let used: Vec<String> = hook_directories(version).collect();
            for name in hook_directories(other).filter(|name| !used.contains(name)) {
                let mut pairs = ROWS.iter().flat_map(|row| PHASES.map(|(_, phase)| (row, phase)));
                let here = pairs.find_map(|(row, phase)| {
                    row.prefix_in(other).filter(|prefix| phase.directory(prefix) == name)?;
                    Some(phase.directory(row.prefix_in(version)?)).filter(|here| used.contains(here))
                });
                let expected = UnusedDirectory::OtherVersion { version: other, here };
                assert_eq!(UnusedDirectory::find(version, &name), expected, "{name}");
            }
        }
    }
}
