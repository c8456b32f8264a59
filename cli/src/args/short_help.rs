//! The summary that `-h` prints. `--help` and the manual pages have every flag.

use std::ffi::OsString;

use clap::{Arg, Command};

/// A verb with more flags than this shows only the common ones.
const FLAGS_MAX: usize = 12;
/// Common flags that have no letter.
const COMMON: [&str; 6] = ["dry-run", "net", "project", "ssh-key", "submit", "vcpus"];

fn is_common(flag: &Arg) -> bool {
    flag.is_required_set()
        || flag.get_short().is_some()
        || flag.get_long().is_none_or(|name| COMMON.contains(&name))
}

fn shortened(command: Command) -> Command {
    let has_many = command.get_arguments().count() > FLAGS_MAX;
    let shorten = |flag: Arg| {
        let is_left_out = flag.is_global_set() || has_many && !is_common(&flag);
        flag.hide_short_help(is_left_out)
    };
    command.mut_args(shorten).mut_subcommands(shortened)
}

/// Returns the help that a command line with `-h` asks for.
pub(super) fn of(program: Command, argv: &[OsString]) -> Option<clap::Error> {
    argv.iter().any(|word| word == "-h").then(|| shortened(program).try_get_matches_from(argv).err())?
}
