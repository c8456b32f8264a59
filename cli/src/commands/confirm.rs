//! Confirmation prompts for irreversible operations.

use std::io::{self, BufRead, IsTerminal, Write};

use crate::{args::OperationFlags, exit::Failure};

/// Whether somebody is going to be asked.
pub(super) fn is_asked(force: bool, flags: &OperationFlags) -> bool {
    !force && !flags.dry_run && io::stdin().is_terminal()
}

/// Whether a person reads the output and can answer.
pub(super) fn is_interactive() -> bool {
    io::stdin().is_terminal() && io::stderr().is_terminal()
}

/// Asks on a terminal; without one the command is refused, because nobody could answer.
///
/// A dry run changes nothing and asks nothing.
pub(super) fn confirm(question: &str, force: bool, flags: &OperationFlags) -> Result<(), Failure> {
    confirm_unless("-f", question, force, flags)
}

/// Asks like [`confirm`], for a command in which another flag than `-f` gives the answer.
pub(super) fn confirm_unless(
    flag: &str,
    question: &str,
    force: bool,
    flags: &OperationFlags,
) -> Result<(), Failure> {
    if force || flags.dry_run {
        return Ok(());
    }
    if !io::stdin().is_terminal() {
        return Err(Failure::Usage(format!(
            "nothing was done: there is no terminal to ask for confirmation; use {flag} to confirm\n  {question}"
        )));
    }
    ask(question)
}

/// Asks on the terminal, and fails unless the answer is yes.
pub(super) fn ask(question: &str) -> Result<(), Failure> {
    let mut err = io::stderr().lock();
    let mut line = String::new();
    let asked = write!(err, "{question} [y/N] ").and_then(|()| err.flush());
    match asked.and_then(|()| io::stdin().lock().read_line(&mut line)) {
        Ok(_) if is_yes(&line) => Ok(()),
        Ok(_) | Err(_) => Err(Failure::NotConfirmed),
    }
}

fn is_yes(line: &str) -> bool {
    matches!(line.trim().to_ascii_lowercase().as_str(), "y" | "yes")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_yes_is_yes() {
        for (line, yes) in
            [("y\n", true), ("YES\n", true), ("\n", false), ("", false), ("no\n", false), ("yy", false)]
        {
            assert_eq!(is_yes(line), yes, "{line:?}");
        }
    }

    #[test]
    fn force_and_dry_run_ask_nothing() {
        assert!(confirm("?", true, &OperationFlags::default()).is_ok());
        assert!(confirm("?", false, &OperationFlags { dry_run: true, ..OperationFlags::default() }).is_ok());
    }
}
