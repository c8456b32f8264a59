//! Ganeti's command lines against the parser of `gnt`, without a cluster.

use std::process::Command;

use crate::{
    harness::{
        cluster::{devcluster_program, run},
        python::{python, tests_dir},
    },
    web::ganeti,
};

/// Command lines of the kinds that Ganeti sites use.
const SITE_LINES: &str = include_str!("site_lines.txt");

/// Returns the exit code and all output.
fn gnt(words: &[&str]) -> (i32, String) {
    let empty = tempfile::tempdir().unwrap();
    let mut command = Command::new(devcluster_program().with_file_name("gnt"));
    command.args(words).env_clear().env("MUSTER_SOCKET", empty.path().join("none.sock")).current_dir(&empty);
    let output = command.output().unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Ignores clap's own guesses.
fn has_hint(text: &str) -> bool {
    text.lines().any(|line| line.contains("tip: ") && !line.contains("similar"))
}

#[test]
fn the_command_lines_of_sites_are_accepted() {
    let refusal = |line: &str| {
        let words = shlex::split(line.strip_prefix("gnt-").unwrap()).unwrap();
        let (code, text) = gnt(&Vec::from_iter(words.iter().map(String::as_str)));
        // 14 is an unknown field. A prompt that finds no terminal comes after the parser.
        ([2, 14].contains(&code) && !text.contains("no terminal")).then_some(text)
    };
    let refused = Vec::from_iter(SITE_LINES.lines().filter_map(refusal));
    assert_eq!((SITE_LINES.lines().count(), refused.len()), (64, 1), "{refused:#?}");
    assert!(refused[0].contains("the cluster's name is not looked up in DNS"), "{refused:?}");
}

mod long {
    use super::*;

    #[test]
    fn every_verb_and_option_of_ganeti_is_known_or_has_a_hint() {
        let Some(ganeti) = ganeti() else { return };
        let mut command = Command::new(python());
        command.arg(tests_dir().join("python/ganeti_commands.py")).arg(ganeti);
        let verbs = run(command).exits(0).stdout;
        assert!(verbs.lines().count() > 130, "{verbs}");
        let mut unexplained = Vec::new();
        for line in verbs.lines() {
            let words = Vec::from_iter(line.split([' ', '/']));
            let (group, verb) = (words[0], words[1]);
            let (code, help) = gnt(&[group, verb, "--help"]);
            if code != 0 {
                unexplained.extend((!has_hint(&help)).then(|| format!("{group} {verb}")));
                continue;
            }
            // Descriptions are indented further than the flags.
            let rows = help.lines().filter(|row| row.starts_with("  -") || row.starts_with("      --"));
            let listed = Vec::from_iter(rows.flat_map(|row| row.trim().split([' ', ',']).take(3)));
            for option in words[2..].iter().filter(|option| !listed.contains(option)) {
                let (_, text) = gnt(&[group, verb, option, "--help"]);
                if text.contains("unexpected argument") && !has_hint(&text) {
                    unexplained.push(format!("{group} {verb} {option}"));
                }
            }
        }
        assert!(unexplained.is_empty(), "{unexplained:#?}");
    }
}
