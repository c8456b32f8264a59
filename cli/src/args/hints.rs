//! Hints for usage errors: equivalents of Ganeti's verbs and flags, and a filter on clap's suggestions.
//!
//! The hints themselves are in `hint_table`.

use std::{ffi::OsString, path::Path};

use clap::{
    Arg,
    error::{ContextKind, ContextValue, ErrorKind},
};

use super::hint_table::{COMMON, HINTS, Hint, MISSING, SYNONYMS};

/// What is never offered for a word that looks like it: verbs (by their beginning) and flags that may cost data.
const NEVER_OFFERED: [&str; 8] =
    ["destroy", "recreate", "reinstall", "remove", "replace", "revoke", "--fenced", "--ignore-consistency"];

/// Most flags that an error names as alternatives.
const ALTERNATIVES_MAX: usize = 8;

/// Adds the hints that a refused command line needs, and takes away guesses that mislead.
pub(super) fn explained(mut error: clap::Error, argv: &[OsString]) -> clap::Error {
    if !error.use_stderr() || error.kind() == ErrorKind::DisplayHelpOnMissingArgumentOrSubcommand {
        return error;
    }
    let missing = missing_hints(&error);
    name_alternatives(&mut error);
    // "To pass '--disk' as a value, use '-- --disk'": nobody ever wants that here.
    error.remove(ContextKind::Suggested);
    let mut hints = hints(&words(argv), error.get(ContextKind::InvalidSubcommand));
    hints.extend(missing);
    hints.extend(common_hint(&error));
    hints.extend(synonym_hint(&error, argv));
    hints.extend(ambiguity_hint(&error, argv));
    for kind in [ContextKind::SuggestedSubcommand, ContextKind::SuggestedArg] {
        let guesses = match error.remove(kind) {
            Some(ContextValue::String(guess)) => vec![guess],
            Some(ContextValue::Strings(guesses)) => guesses,
            Some(_) | None => continue,
        };
        let is_harmless = |guess: &String| !NEVER_OFFERED.iter().any(|never| guess.starts_with(never));
        let harmless: Vec<String> = guesses.into_iter().filter(is_harmless).collect();
        if hints.is_empty() && !harmless.is_empty() {
            error.insert(kind, ContextValue::Strings(harmless));
        }
    }
    if !hints.is_empty() {
        let hints = hints.into_iter().map(Into::into).collect();
        error.insert(ContextKind::Suggested, ContextValue::StyledStrs(hints));
    }
    error
}

/// Returns the hint for an unknown word that many of Ganeti's commands take.
fn common_hint(error: &clap::Error) -> Option<String> {
    let unknown = error.get(ContextKind::InvalidArg).filter(|_| error.kind() == ErrorKind::UnknownArgument);
    let word = unknown.or_else(|| error.get(ContextKind::InvalidSubcommand))?.to_string();
    COMMON.iter().find(|(words, _)| words.contains(&word.as_str())).map(|(_, text)| (*text).to_owned())
}

/// Returns the command that a verb of another tool stands for.
fn synonym_hint(error: &clap::Error, argv: &[OsString]) -> Option<String> {
    let unknown = error.get(ContextKind::InvalidSubcommand)?.to_string();
    let program = super::program(argv);
    let mut path = vec![&program];
    for word in argv.iter().skip(1).take_while(|word| **word != *unknown) {
        path.extend(path.last()?.find_subcommand(word));
    }
    let meant =
        SYNONYMS.iter().filter(|(others, _)| others.contains(&unknown.as_str())).flat_map(|(_, own)| *own);
    let parent = *path.last()?;
    // `gnt import` takes over a Ganeti cluster, and restores nothing.
    let is_group = |name: &str| path.len() == 1 && program.get_name() == "gnt" && name == "import";
    let command = meant.filter(|name| !is_group(name)).find_map(|name| parent.find_subcommand(name))?;
    let words = Vec::from_iter(path.iter().chain([&command]).map(|it| it.get_name()));
    Some(format!("use `{}`", words.join(" ")))
}

/// Names the flags that start with an ambiguous prefix, which clap reports like any unknown flag.
fn ambiguity_hint(error: &clap::Error, argv: &[OsString]) -> Option<String> {
    if error.kind() != ErrorKind::UnknownArgument {
        return None;
    }
    let typed = error.get(ContextKind::InvalidArg)?.to_string();
    let prefix = typed.strip_prefix("--")?;
    let mut program = super::program(argv);
    // Only a built command has the global flags and `--help` in each verb.
    program.build();
    let mut command = &program;
    for word in argv.iter().skip(1).take_while(|word| **word != *typed) {
        command = command.find_subcommand(word).unwrap_or(command);
    }
    let matching_name = |flag: &Arg| {
        let mut names = flag.get_long().into_iter().chain(flag.get_all_aliases().unwrap_or_default());
        names.find(|name| name.starts_with(prefix)).map(|name| format!("--{name}"))
    };
    let mut candidates = Vec::from_iter(command.get_arguments().filter_map(matching_name));
    if candidates.len() < 2 {
        return None;
    }
    candidates.sort();
    Some(format!("'{typed}' is ambiguous; write one of {}", candidates.join(", ")))
}

/// Returns the hints for missing flags that Ganeti does not require.
fn missing_hints(error: &clap::Error) -> Vec<String> {
    match (error.kind(), error.get(ContextKind::InvalidArg)) {
        (ErrorKind::MissingRequiredArgument, Some(ContextValue::Strings(missing))) => {
            let fitting = MISSING.iter().filter(|(flag, _)| missing.iter().any(|name| name == flag));
            fitting.map(|(_, text)| (*text).to_owned()).collect()
        }
        _ => Vec::new(),
    }
}

/// Where one flag of several is enough, clap shows all of them as if they were one, twice.
fn name_alternatives(error: &mut clap::Error) {
    let Some(ContextValue::Strings(missing)) = error.get(ContextKind::InvalidArg) else { return };
    if !missing.iter().any(|group| group.starts_with("<-")) {
        return;
    }
    let in_words = |group: &String| match group.strip_prefix('<').and_then(|flags| flags.strip_suffix('>')) {
        Some(flags) if group.starts_with("<-") => match flags.split("|-").count() {
            ..=ALTERNATIVES_MAX => format!("at least one of {}", flags.replace("|-", ", -")),
            _ => {
                let first = flags.split("|-").next().unwrap_or_default();
                format!("at least one of the flags that --help lists, such as {first}")
            }
        },
        Some(_) | None => group.clone(),
    };
    let missing = missing.iter().map(in_words).collect();
    error.insert(ContextKind::InvalidArg, ContextValue::Strings(missing));
    error.remove(ContextKind::Usage);
}

/// The words of a command line, the group first; a flag and a value that is attached to it are two.
fn words(argv: &[OsString]) -> Vec<&str> {
    let mut words = Vec::new();
    for (index, word) in argv.iter().filter_map(|word| word.to_str()).enumerate() {
        let split = match word.find('=') {
            _ if index == 0 => {
                let name = Path::new(word).file_name().and_then(|name| name.to_str()).unwrap_or_default();
                words.extend(name.strip_prefix("gnt-"));
                continue;
            }
            Some(at) if word.starts_with("--") => Some((&word[..at], &word[at + 1..])),
            _ if word.starts_with('-') && !word.starts_with("--") => word.split_at_checked(2),
            _ => None,
        };
        match split {
            Some((flag, value)) => words.extend([flag, value].into_iter().filter(|word| !word.is_empty())),
            None => words.push(word),
        }
    }
    words
}

fn hints(words: &[&str], unknown_verb: Option<&ContextValue>) -> Vec<String> {
    let after = |words: &'static str, of: &[&str]| {
        let wanted: Vec<&str> = words.split_whitespace().collect();
        let mut at = 0;
        for word in wanted {
            at += of[at..].iter().position(|given| *given == word)? + 1;
        }
        Some(at)
    };
    let fits = |(commands, typed, _): &&Hint| {
        commands.iter().any(|command| {
            let Some(at) = after(command, words) else { return false };
            match (typed, unknown_verb) {
                ([], Some(ContextValue::String(verb))) => command.ends_with(verb.as_str()),
                ([], _) => false,
                (typed, _) => typed.iter().any(|typed| after(typed, &words[at..]).is_some()),
            }
        })
    };
    HINTS.iter().filter(fits).map(|(_, _, text)| (*text).to_owned()).collect()
}

#[cfg(test)]
mod tests {
    use super::super::tests::{refused, words};
    use super::{super::parse, Arg, HINTS};

    /// A command line is taken, or shows the help that it asks for.
    fn is_understood(line: &str) -> bool {
        parse(words(line)).map_or_else(|error| !error.use_stderr(), |_| true)
    }

    #[test]
    fn what_is_hinted_at_is_refused_and_what_the_hint_names_works() {
        for (commands, typed, text) in HINTS {
            for command in *commands {
                for typed in if typed.is_empty() { &[""] } else { *typed } {
                    for line in [format!("gnt-{command} {typed}"), format!("gnt {command} {typed}")] {
                        assert!(
                            refused(&line).contains(&format!("tip: {text}")),
                            "{line}: {}",
                            refused(&line)
                        );
                    }
                }
                for shown in text.split('`').skip(1).step_by(2) {
                    let line = match shown.starts_with("gnt") {
                        true => shown.to_owned(),
                        false => format!("gnt-{command} {shown} --help"),
                    };
                    assert!(is_understood(&line), "{line}");
                }
            }
        }
    }

    #[test]
    fn no_refused_flag_is_an_abbreviation_of_another() {
        let gnt = super::super::program(&[]);
        for (commands, typed, _) in HINTS {
            let flags = typed.iter().filter_map(|word| word.strip_prefix("--"));
            for (flag, command) in flags.flat_map(|flag| commands.iter().map(move |command| (flag, command)))
            {
                let verb =
                    command.split(' ').fold(&gnt, |parent, name| parent.find_subcommand(name).unwrap());
                let mut known = verb.get_arguments().filter_map(Arg::get_long);
                assert_eq!(known.find(|long| long.starts_with(flag)), None, "{command} --{flag}");
            }
        }
    }

    #[test]
    fn a_unique_prefix_stands_for_its_flag() {
        let parsed = |line| format!("{:?}", parse(words(line)).unwrap());
        assert_eq!(
            parsed("gnt-instance stop --prio low web1"),
            parsed("gnt-instance stop --priority low web1")
        );
    }

    #[test]
    fn an_ambiguous_prefix_is_refused_with_its_candidates() {
        for line in [
            "gnt-instance stop --pri low web1",
            "gnt instance shutdown --pri=low web1",
            "gnt --master a:1 instance stop web1 --pri low",
        ] {
            let text = refused(line);
            assert!(
                text.contains("'--pri' is ambiguous; write one of --pri-node-tags, --primary, "),
                "{line}: {text}"
            );
            assert!(text.contains("--priority") && !text.contains("similar"), "{line}: {text}");
        }
        assert!(!refused("gnt-instance stop --prix low web1").contains("ambiguous"));
    }

    #[test]
    fn one_flag_of_several_is_asked_for_in_words() {
        let text = refused("gnt-node modify node1");
        assert!(text.contains("at least one of --offline <yes|no>, --drained <yes|no>"), "{text}");
        let text = refused("gnt-cluster modify");
        assert!(text.contains("at least one of the flags that --help lists"), "{text}");
        assert!(text.lines().count() < 8, "{text}");
    }

    #[test]
    fn all_differences_of_a_line_are_named_at_once() {
        let text = refused("gnt-instance add -t gluster --forthcoming -s 1G -o debian web1");
        assert!(text.contains("sharedfile") && text.contains("--no-install"), "{text}");
        assert!(!refused("gnt-instance start --paused web1").contains("-- --paused"));
        assert!(refused("gnt-cluster init --master-netdev eth0 dev").contains("not looked up in DNS"));
    }

    #[test]
    fn no_guess_costs_data() {
        for (line, never) in [
            ("gnt-instance activate-disk web1", "recreate-disks"),
            ("gnt-instance recreate-disk web1", "recreate-disks"),
            ("gnt-instance remov web1", "remove"),
            ("gnt-cluster destory", "destroy"),
            ("gnt-instance failover --ignore-consistancy web1", "--ignore-consistency"),
        ] {
            let text = refused(line);
            assert!(!text.contains(&format!("'{never}'")), "{line}: {text}");
        }
        assert!(refused("gnt-instance strat web1").contains("'start'"));
        assert!(refused("gnt-job cancel --kilk 17").contains("'--kill'"));
    }

    #[test]
    fn the_verbs_of_other_tools_lead_to_ours() {
        for (line, meant) in [
            ("gnt instance create web1", "gnt instance add"),
            ("gnt-instance delete web1", "gnt-instance remove"),
            ("gnt --master a:1 instance restart web1", "gnt instance reboot"),
            ("gnt-backup create web1", "gnt-backup export"),
            ("gnt-instance snapshot restore web1", "gnt-instance snapshot rollback"),
            ("gnt-filter remove 1", "gnt-filter delete"),
            ("gnt image list", "gnt os"),
        ] {
            let text = refused(line);
            assert!(text.contains(&format!("tip: use `{meant}`")) && !text.contains("similar"), "{text}");
        }
    }

    #[test]
    fn help_is_also_a_verb() {
        let shown = |line: &str| parse(words(line)).err().filter(|it| !it.use_stderr()).unwrap().to_string();
        for (line, same) in [
            ("gnt help", "gnt --help"),
            ("gnt help instance add", "gnt instance add --help"),
            ("gnt instance help add", "gnt instance add --help"),
            ("gnt-node help", "gnt-node --help"),
        ] {
            assert_eq!(shown(line), shown(same));
        }
        assert!(refused("gnt help instance create").contains("gnt instance add"));
        assert!(parse(words("gnt instance start help")).is_ok(), "an instance may have that name");
    }
}
