//! Compares the variables that a script reads with those that its operation sets.

use std::collections::BTreeSet;

use super::{
    Finding, Rule,
    first_line::{self, Program},
    line_ends::is_posix_shell,
    location::Location,
    python, shell,
};
use crate::{
    hooks::{HookPhase, HooksVersion, VARIABLE_PREFIX},
    reference::{OperationHooks, Presence, Reference, common_variables},
};

/// A script's uses of `GANETI_*` variables. Names are without prefix.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Reads {
    /// Read as if they were there, in the order of their lines.
    pub(super) plain: Vec<Read>,
    /// Read with a default, or tested: the script knows that they may be absent.
    pub(super) guarded: BTreeSet<String>,
    /// Set by the script itself.
    pub(super) assigned: BTreeSet<String>,
    /// An absent variable ends the script (`set -u`).
    pub(super) ends_at_unset: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Read {
    pub(super) name: String,
    pub(super) line: u32,
    /// This reading ends the script where the variable is absent, whatever else is set.
    pub(super) is_strict: bool,
}

/// Variables by which one script for several operations decides what it is run for.
const DECIDING: [&str; 4] = ["OP_CODE", "OP_ID", "OBJECT_TYPE", "HOOKS_PATH"];

fn reads(content: &[u8], program: &Program) -> Option<Reads> {
    let text = String::from_utf8_lossy(content);
    let name = program.name.as_str();
    if is_posix_shell(name) {
        Some(shell::reads(&text, &program.arguments))
    } else if name.starts_with("python") {
        Some(python::reads(&text))
    } else {
        None
    }
}

pub(super) fn check(place: &Location<'_>, content: &[u8], program: &Program) -> Vec<Finding> {
    let Some(reads) = reads(content, program) else { return Vec::new() };
    let all_names =
        || reads.plain.iter().map(|read| read.name.as_str()).chain(reads.guarded.iter().map(String::as_str));
    let decides = all_names().any(|name| DECIDING.contains(&name));
    let mut seen = BTreeSet::new();
    let mut found = Vec::new();
    for read in &reads.plain {
        let name = read.name.as_str();
        if reads.guarded.contains(name) || reads.assigned.contains(name) || !seen.insert(name) {
            continue;
        }
        let is_strict = read.is_strict || reads.ends_at_unset;
        let finding = match place.presence(name) {
            Some(Presence::Always) => None,
            Some(Presence::Sometimes) if decides && place.is_of_an_operation(name) => None,
            Some(Presence::Sometimes) if is_strict => Some(maybe_unset(place, read)),
            Some(Presence::Sometimes) => None,
            None if decides && !DECIDING.contains(&name) && place.reference.is_set_somewhere(name) => None,
            None => Some(unknown(place, read, is_strict)),
        };
        found.extend(finding);
    }
    let is_mode =
        |name: &str| ["ADD_MODE", "INSTANCE_ADD_MODE"].contains(&name) && place.presence(name).is_some();
    if let Some(name) = all_names().find(|name| is_mode(name)) {
        found.extend(add_mode(name, content));
    }
    found
}

/// Warns of the modes that Ganeti does not have, unless the script shows that its author knows of them.
fn add_mode(name: &str, content: &[u8]) -> Option<Finding> {
    if content.windows(3).any(|word| word.eq_ignore_ascii_case(b"ovf")) {
        return None;
    }
    let surprise = format!(
        "{VARIABLE_PREFIX}{name} is `import` for an OVF package too, with an empty {VARIABLE_PREFIX}SRC_PATH, `clone` for a clone, and `restore` for the trash"
    );
    Some(Finding::new(Rule::AddMode, surprise, "handle these, and mention OVF in a comment to silence this"))
}

/// Lists the variables that a script reads although only the other version of the interface sets them. A script that reads
/// `GANETI_HOOKS_VERSION` is taken to be written for both.
pub fn other_version_reads(version: HooksVersion, directory: &str, content: &[u8]) -> Vec<String> {
    let Some(reads) =
        first_line::check(content, "", &|_| true).1.and_then(|program| reads(content, &program))
    else {
        return Vec::new();
    };
    let names = BTreeSet::from_iter(
        reads.plain.iter().map(|read| read.name.as_str()).chain(reads.guarded.iter().map(String::as_str)),
    );
    if names.contains("HOOKS_VERSION") {
        return Vec::new();
    }
    // A node has seconds to answer, and a whole reference plans every example. Most guards need one operation's, or none.
    let is_set = |version, name: &str| match OperationHooks::of_pre_directory(version, directory) {
        Some(operation) => operation.presence(HookPhase::Pre, name).is_some(),
        None => Location::find(Reference::of(version), directory)
            .is_some_and(|place| place.presence(name).is_some()),
    };
    let is_common = |name: &str| common_variables().any(|(common, ..)| common == name);
    let is_foreign = |name: &str| {
        !is_common(name)
            && !is_set(version, name)
            && HooksVersion::ALL.into_iter().any(|other| is_set(other, name))
    };
    let foreign = names.into_iter().filter(|name| !reads.assigned.contains(*name) && is_foreign(name));
    foreign.map(|name| format!("{VARIABLE_PREFIX}{name}")).collect()
}

fn maybe_unset(place: &Location<'_>, read: &Read) -> Finding {
    let name = format!("{VARIABLE_PREFIX}{}", read.name);
    let surprise = format!(
        "{name} is set only when it was given or applies; otherwise the script exits here, {}",
        place.consequence()
    );
    let right = format!("${{{name}-}} in a shell, os.environ.get(\"{name}\", \"\") in Python");
    Finding::new(Rule::MaybeUnset, surprise, right).at(read.line)
}

fn unknown(place: &Location<'_>, read: &Read, is_strict: bool) -> Finding {
    let name = format!("{VARIABLE_PREFIX}{}", read.name);
    let who = place.name();
    let surprise = if is_strict {
        format!("{who} does not set {name}: the script exits here, {}", place.consequence())
    } else {
        format!("{who} does not set {name}: it is empty")
    };
    let near = place.nearest_variable(&read.name);
    let setters = place.reference.setters(&read.name);
    let is_common = common_variables().any(|(common, ..)| common == read.name);
    let right = match (near, setters.as_slice()) {
        (_, [first, rest @ ..]) => {
            let more = if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
            format!("it is set for {first}{more}; `gnt-hooks explain` shows an operation's variables")
        }
        (_, []) if is_common => "it is set only in scripts that run for an operation".to_owned(),
        (Some(near), []) => format!("the closest variable that it sets is {VARIABLE_PREFIX}{near}"),
        (None, []) => format!("no operation of interface version {} sets it", place.reference.version),
    };
    Finding::new(Rule::UnknownVariable, surprise, right).at(read.line)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_variables_of_the_other_version_are_reported() {
        let script =
            b"#!/bin/sh\necho $GANETI_INSTANCE_MAXMEM $GANETI_INSTANCE_NAME $GANETI_OP_ID $GANETI_OWN\n";
        for directory in ["instance-modify-pre.d", "global-pre.d"] {
            assert_eq!(other_version_reads(HooksVersion::V1, directory, script), ["GANETI_INSTANCE_MAXMEM"]);
            assert_eq!(other_version_reads(HooksVersion::V2, directory, script), [""; 0]);
        }
    }
}
