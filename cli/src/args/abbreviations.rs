//! Keeps the meaning of a release's abbreviated flags after a newer flag has made them ambiguous.

use std::ffi::OsString;

use clap::{Command, error::ContextKind};

/// Each line has a verb, a flag and its abbreviations: `user add --submit --s`. The test below generates it.
const AMBIGUOUS: &str = include_str!("abbreviations.txt");

/// Returns the group and the verb of a command line by their full names, such as `instance snapshot create`.
fn verb(program: &Command, argv: &[OsString]) -> String {
    let (mut command, mut names) = (program, Vec::from_iter(program.get_name().strip_prefix("gnt-")));
    for word in argv.iter().skip(1) {
        if let Some(inner) = command.find_subcommand(word) {
            names.push(inner.get_name());
            command = inner;
        }
    }
    names.join(" ")
}

/// Returns the command line with the refused flag spelled out, if a release accepted it.
pub(super) fn spelled_out(
    program: &Command,
    error: &clap::Error,
    argv: &[OsString],
) -> Option<Vec<OsString>> {
    let (refused, verb) = (error.get(ContextKind::InvalidArg)?.to_string(), verb(program, argv));
    let flag = AMBIGUOUS.lines().find_map(|line| {
        let mut words = line.strip_prefix(&verb)?.strip_prefix(' ')?.split(' ');
        let flag = words.next().filter(|it| it.starts_with("--"))?;
        words.any(|it| it == refused).then_some(flag)
    })?;
    let mut argv = argv.to_vec();
    argv.iter_mut().find_map(|word| {
        let value =
            word.to_str()?.strip_prefix(&refused).filter(|it| it.is_empty() || it.starts_with('='))?;
        *word = format!("{flag}{value}").into();
        Some(())
    })?;
    Some(argv)
}

#[cfg(test)]
mod tests {
    use std::{
        collections::{BTreeMap, BTreeSet},
        fs,
        path::Path,
    };

    use clap::{Arg, CommandFactory};

    use super::*;
    use crate::args::{
        Gnt, parse,
        tests::{refused, words},
    };

    /// Whether it starts several flags, and is the full name of none.
    fn is_ambiguous(command: &Command, short: &str) -> bool {
        let names = |flag: &Arg| {
            Vec::from_iter(
                flag.get_long()
                    .into_iter()
                    .chain(flag.get_all_aliases().into_iter().flatten())
                    .map(str::to_owned),
            )
        };
        let flags = Vec::from_iter(command.get_arguments().map(names));
        flags.iter().flatten().all(|name| name != short)
            && flags.iter().filter(|names| names.iter().any(|name| name.starts_with(short))).count() > 1
    }

    #[test]
    fn the_list_of_abbreviations_is_current() {
        let (mut gnt, root) = (Gnt::command(), Path::new(env!("CARGO_MANIFEST_DIR")));
        gnt.build();
        let mut found = BTreeMap::<String, BTreeSet<String>>::new();
        for release in fs::read_dir(root.join("../tests/releases")).unwrap() {
            let interface =
                fs::read_to_string(release.unwrap().path().join("interface.txt")).unwrap_or_default();
            let flags = interface.lines().filter_map(|line| line.strip_prefix("flag gnt")?.split_once(" --"));
            let flags =
                Vec::from_iter(flags.map(|(verb, flag)| (verb.trim(), flag.split(' ').next().unwrap())));
            for &(verb, flag) in &flags {
                let command =
                    verb.split_whitespace().fold(&gnt, |it, word| it.find_subcommand(word).unwrap());
                let is_rival = |it: &&(&str, &str)| (it.0 == verb || it.0.is_empty()) && it.1 != flag;
                let rivals = Vec::from_iter(flags.iter().filter(is_rival).chain([&("", "help")]));
                for short in (1..flag.len()).map(|length| &flag[..length]) {
                    if rivals.iter().all(|it| !it.1.starts_with(short)) && is_ambiguous(command, short) {
                        let verb = super::verb(&gnt, &words(&format!("gnt {verb}")));
                        found.entry(format!("{verb} --{flag}")).or_default().insert(format!(" --{short}"));
                    }
                }
            }
        }
        let text =
            String::from_iter(found.into_iter().map(|(flag, short)| flag + &String::from_iter(short) + "\n"));
        if std::env::var_os("MUSTER_UPDATE_DOCS").is_some() {
            fs::write(root.join("src/args/abbreviations.txt"), &text).unwrap();
        } else {
            assert!(text == AMBIGUOUS, "run this test once with MUSTER_UPDATE_DOCS=1");
        }
    }

    #[test]
    fn a_released_abbreviation_keeps_its_meaning() {
        for (short, full) in [
            ("gnt-project add --re=why shop", "gnt-project add --reason=why shop"),
            ("gnt user add --s ann", "gnt user add --submit ann"),
            ("gnt-instance stop --pri low web1", "gnt-instance stop --priority low web1"),
            (
                "gnt-instance reinstall --os none --s web1",
                "gnt-instance reinstall --os-type none --submit web1",
            ),
        ] {
            let parsed = |line| format!("{:?}", parse(words(line)).unwrap());
            assert_eq!(parsed(short), parsed(full));
        }
        assert!(refused("gnt-user add --p ann").contains("--p"));
    }
}
