//! Finds carriage returns in scripts, for `lint`, `sync` and `verify`.
//!
//! A shell treats a carriage return as part of a word, so a guard with CR LF line endings compares different values than it
//! appears to.

use super::{Finding, Rule, first_line::base_name};

/// Shells with POSIX syntax.
const SHELLS: [&str; 10] = ["sh", "bash", "rbash", "dash", "ash", "ksh", "mksh", "zsh", "posh", "yash"];
const OTHER_SHELLS: [&str; 3] = ["csh", "tcsh", "fish"];
/// Programs that run the interpreter which their arguments name.
const LAUNCHERS: [&[u8]; 2] = [b"env", b"busybox"];
const BYTE_ORDER_MARK: &[u8] = b"\xef\xbb\xbf";

/// Tells whether a program's name, with or without a version (`ksh93`), is that of a POSIX shell.
pub(super) fn is_posix_shell(name: &str) -> bool {
    SHELLS.contains(&name.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.' || c == '-'))
}

/// Returns the rest of the `#!` line.
fn interpreter_line(content: &[u8]) -> Option<&[u8]> {
    let rest = content.strip_prefix(BYTE_ORDER_MARK).unwrap_or(content).strip_prefix(b"#!")?;
    rest.split(|byte| *byte == b'\n').next()
}

/// Tells whether a file is a shell script: by its `#!` line or, as a file that is sourced may have none, by its name.
pub fn is_shell_script(name: &[u8], content: &[u8]) -> bool {
    let Some(line) = interpreter_line(content) else {
        return name.ends_with(b".sh") || name.ends_with(b".bash");
    };
    let is_shell = |word: &[u8]| {
        let name = String::from_utf8_lossy(base_name(word.strip_prefix(b"-S").unwrap_or(word)));
        is_posix_shell(&name) || OTHER_SHELLS.contains(&&*name)
    };
    let mut words = line.split(u8::is_ascii_whitespace).filter(|word| !word.is_empty());
    let Some(program) = words.next() else { return false };
    is_shell(program) || (LAUNCHERS.contains(&base_name(program)) && words.any(is_shell))
}

/// Returns the line of the first carriage return in a shell script, or in the `#!` line of another script.
///
/// The search ends at the first NUL byte: the rest is the payload of a self-extracting script.
pub fn carriage_return_line(name: &[u8], content: &[u8]) -> Option<u32> {
    if !is_shell_script(name, content) {
        return interpreter_line(content)?.contains(&b'\r').then_some(1);
    }
    let before = &content[..content.iter().position(|byte| matches!(byte, b'\r' | b'\0'))?];
    let line = before.split(|byte| *byte == b'\n').count();
    (content[before.len()] == b'\r').then(|| u32::try_from(line).unwrap_or(u32::MAX))
}

impl Finding {
    /// Describes a carriage return that [`carriage_return_line`] found.
    pub fn carriage_return(line: u32) -> Self {
        let surprise = "the line has a carriage return, which becomes part of a word: the script either cannot be executed \
         or uses different commands and values than it appears to";
        let right = "convert to LF line endings: sed -i 's/\\r$//' FILE";
        Finding::new(Rule::CarriageReturn, surprise, right).at(line)
    }
}

/// Checks a file below `lib/`. Only shell scripts matter there: other files may be data, or modules that allow CR LF.
pub fn library_finding(name: &[u8], content: &[u8]) -> Option<Finding> {
    carriage_return_line(name, content)
        .filter(|_| is_shell_script(name, content))
        .map(Finding::carriage_return)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_the_first_carriage_return_of_a_shell_script() {
        for (content, line) in [
            (
                &b"#!/bin/sh\nPROTECTED=a1\r\n[ \"$GANETI_INSTANCE_NAME\" != \"$PROTECTED\" ] || exit 1\r\n"
                    [..],
                Some(2),
            ),
            (b"#!/bin/sh\r\n", Some(1)),
            (b"#!/bin/sh\rexit 1\r", Some(1)),
            (b"#! /bin/bash -e\n\nA=a\rb\n", Some(3)),
            (b"#!/usr/bin/env bash\n# M\xfcller\nexit 1\r", Some(3)),
            (b"#!/usr/bin/env -S -u HOME A=b bash -e\n\r\n", Some(2)),
            (b"#!/usr/bin/env -Sbash -e\n\r\n", Some(2)),
            (b"#!/bin/busybox sh\n\r\n", Some(2)),
            (b"#!/bin/ksh93\n\r\n", Some(2)),
            (b"\xef\xbb\xbf#!/bin/sh\n\r\n", Some(2)),
            (b"#!/usr/bin/python3\r\n", Some(1)),
            (b"#!/usr/bin/python3\nimport os\r\n", None),
            (b"#!/bin/sh\nprintf 'a\\r\\n'\n", None),
            (b"#!/bin/sh\nexit\n\x1f\x8b\x08\0\r", None),
            (b"\x7fELF\r", None),
            (b"#!", None),
        ] {
            assert_eq!(carriage_return_line(b"10-x", content), line, "{}", content.escape_ascii());
        }
    }

    #[test]
    fn checks_only_shell_scripts_in_the_library() {
        assert_eq!(library_finding(b"common.sh", b"A=a\nB=b\r\n"), Some(Finding::carriage_return(2)));
        assert_eq!(library_finding(b"hosts.csv", b"a,b\r\n"), None);
        assert_eq!(library_finding(b"module.py", b"#!/usr/bin/python3\r\n"), None);
    }
}
