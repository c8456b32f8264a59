//! Checks the `#!` line, parsing it as the kernel and `env` do.

use super::{Finding, InterpreterCheck, Rule};
use crate::hooks::SCRIPT_PATH;

/// The interpreter that a script names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Interpreter<'a> {
    /// The kernel starts this path.
    Path(&'a [u8]),
    /// `env` looks for this name in the scripts' PATH.
    Searched(&'a [u8]),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Program {
    /// Its name without folders.
    pub(super) name: String,
    /// The rest of the line.
    pub(super) arguments: String,
}

pub(super) fn base_name(path: &[u8]) -> &[u8] {
    path.rsplit(|byte| *byte == b'/').next().unwrap_or(path)
}

fn shown(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

fn is_blank(byte: &u8) -> bool {
    *byte == b' ' || *byte == b'\t'
}

fn missing(surprise: String, right: impl Into<String>) -> Finding {
    Finding::new(Rule::NoInterpreter, surprise, right).at(1)
}

/// Checks the first line of a script, and tells what runs it.
pub(super) fn check(
    content: &[u8],
    consequence: &str,
    is_there: InterpreterCheck<'_>,
) -> (Vec<Finding>, Option<Program>) {
    if !content.starts_with(b"#!") {
        let why = if content.starts_with(b"\xef\xbb\xbf#!") {
            "it starts with a byte order mark, so the kernel does not see its #!"
        } else if content.starts_with(b"\xff\xfe") || content.starts_with(b"\xfe\xff") {
            "it is saved as UTF-16, so the kernel does not see its #!"
        } else {
            "its first line does not name an interpreter with #!"
        };
        let surprise = format!("{why}: it cannot be executed, {consequence}");
        return (vec![missing(surprise, "put #!/bin/sh on the first line, with nothing before it")], None);
    }
    // A carriage return is a finding of its own.
    let line = content.split(|byte| matches!(byte, b'\n' | b'\r')).next().unwrap_or_default();
    let mut found = Vec::new();
    let rest = line[2..].trim_ascii();
    let (path, argument) = match rest.iter().position(is_blank) {
        None => (rest, &[][..]),
        Some(end) => (&rest[..end], rest[end..].trim_ascii()),
    };
    if !path.starts_with(b"/") {
        let surprise = format!(
            "{:?} after #! is not an absolute path: it cannot be executed, {consequence}",
            shown(path)
        );
        found.push(missing(surprise, "use the interpreter's absolute path, such as #!/bin/sh"));
        return (found, None);
    }
    if !is_there(Interpreter::Path(path)) {
        let surprise = format!(
            "interpreter {} does not exist on this host: it cannot be executed, {consequence}",
            shown(path)
        );
        found.push(missing(surprise, "install it, or use an interpreter that is installed"));
    }
    if base_name(path) != b"env" {
        return (found, Some(Program { name: shown(base_name(path)), arguments: shown(argument) }));
    }
    let program = through_env(argument, consequence, is_there, &mut found);
    (found, program)
}

/// `env` gets all that stands behind its path as one argument, and takes it apart only after `-S`.
fn through_env(
    argument: &[u8],
    consequence: &str,
    is_there: InterpreterCheck<'_>,
    found: &mut Vec<Finding>,
) -> Option<Program> {
    let (words, is_split) = match argument.strip_prefix(b"-S") {
        Some(words) => (words.trim_ascii(), true),
        None => (argument, false),
    };
    let mut parts = words.split(is_blank).filter(|part| !part.is_empty() && !part.contains(&b'='));
    let name = parts.next()?;
    let arguments = parts.map(shown).collect::<Vec<_>>().join(" ");
    if !is_split && !arguments.is_empty() {
        let surprise = format!(
            "env looks for a single program named {:?}: it cannot be executed, {consequence}",
            shown(words)
        );
        found.push(missing(surprise, format!("#!/usr/bin/env -S {}", shown(words))));
    } else if !is_there(Interpreter::Searched(name)) {
        let surprise = format!(
            "env cannot find {} in the scripts' PATH, {SCRIPT_PATH}: it cannot be executed, {consequence}",
            shown(name)
        );
        found.push(missing(
            surprise,
            "put the interpreter's absolute path after #!, or use one that is installed",
        ));
    }
    Some(Program { name: shown(base_name(name)), arguments })
}
