//! Hints for usage errors: equivalents of Ganeti's verbs and flags, and a filter on clap's suggestions.
//!
//! A new difference is a row of `HINTS`. Its text names flags and whole command lines in backquotes; a test parses them.

use std::{ffi::OsString, path::Path};

use clap::error::{ContextKind, ContextValue, ErrorKind};

/// Commands (a group and a verb; nothing for all), what is typed there (nothing: the verb itself), and what works here. `GROUP` is
/// the group that was typed.
type Hint = (&'static [&'static str], &'static [&'static str], &'static str);

const NEW_INSTANCE: &[&str] = &["instance add", "backup import"];

const HINTS: &[Hint] = &[
    (
        &["instance add", "backup import", "instance modify"],
        &["-B", "--backend-parameters"],
        "memory and vCPUs have their own flags: `-m 1G -p 2`",
    ),
    (NEW_INSTANCE, &["--disk"], "use `-s 10G` for the first disk and `--swap-size 1G` for the second"),
    (
        &["instance add", "backup import", "instance modify"],
        &["--net"],
        "an instance has one NIC: `--network lan --ip pool`",
    ),
    (
        NEW_INSTANCE,
        &["-I", "--iallocator"],
        "specify the node: `-n node1`, or `-n node1:node2` for a mirrored instance",
    ),
    (NEW_INSTANCE, &["-t plain", "--disk-template plain"], "disks are files: `-t file`"),
    (
        &["instance add", "backup import", "instance rename"],
        &["--no-name-check", "--no-ip-check", "--no-conflicts-check"],
        "omit this flag: Muster has no such check",
    ),
    (
        &["instance", "backup import", "cluster"],
        &["-H", "--hypervisor-parameters"],
        "hypervisor settings are cluster-wide: `gnt-cluster modify --accel kvm --nic bridge:br0`",
    ),
    (
        &["cluster init", "cluster modify", "instance start", "instance startup"],
        &["-B", "--backend-parameters"],
        "memory and vCPUs are set per instance: `gnt-instance modify -m 1G -p 2 web1`",
    ),
    (
        &["instance modify"],
        &["--disk"],
        "the number of disks is fixed; `gnt-instance grow-disk web1 sda 2G` enlarges a disk",
    ),
    (
        &["instance modify"],
        &["-t", "--disk-template"],
        "`gnt-instance add-mirror -b sda -n node2 web1` adds a replica of a disk on another node",
    ),
    (
        &["instance start", "instance startup", "instance shutdown", "instance stop", "instance reboot"],
        &["--all", "--node", "--primary", "--secondary"],
        "specify the instances by name; `gnt-instance list --no-headers -o name` prints all names",
    ),
    (
        &["instance failover", "instance migrate"],
        &["-n", "--target-node", "-I", "--iallocator"],
        "a mirrored instance moves to its secondary node; `gnt-instance replace-disks -n node3 web1` makes node3 the secondary",
    ),
    (
        &["instance migrate"],
        &["--cleanup"],
        "a failed migration is rolled back automatically; `gnt-job repair 17` retries a failed rollback",
    ),
    (
        &["instance migrate"],
        &["--allow-failover"],
        "`gnt-instance failover web1` moves an instance that is down",
    ),
    (
        &["instance replace-disks"],
        &["-a", "--auto"],
        "specify which disks to replace: `-s` on the secondary node, `-p` on the primary",
    ),
    (&["instance replace-disks"], &["-I", "--iallocator"], "specify the new secondary node: `-n node3`"),
    (
        &["instance grow-disk"],
        &["--absolute"],
        "the size is the amount to add: `gnt-instance grow-disk web1 sda 2G`",
    ),
    (
        &["instance activate-disks", "instance deactivate-disks"],
        &[],
        "disks need no activation; `gnt-instance sync-mirrors web1` resyncs stale replicas",
    ),
    (&["instance import"], &[], "`gnt-backup import -t file -n node1 --src-node node2 web1`"),
    (
        &["instance batch-create"],
        &[],
        "add them one by one; `gnt-instance add -t file -n node1 -s 10G -o none --submit web1` does not wait for the job",
    ),
    (
        &["instance change-group", "group evacuate"],
        &[],
        "move instances one by one: `gnt-instance move -n node3 web1`; if mirrored, use \
         `gnt-instance replace-disks -n node3 web1` and then `gnt-instance migrate web1`",
    ),
    (
        &[
            "backup list-fields",
            "group list-fields",
            "instance list-fields",
            "job list-fields",
            "network list-fields",
            "node list-fields",
        ],
        &[],
        "`gnt-GROUP list --json` shows all fields",
    ),
    (
        &["node evacuate"],
        &["-I", "--iallocator"],
        "omit this flag, or specify the new secondary node: `-n node3`",
    ),
    (
        &["node failover"],
        &[],
        "`gnt-node evacuate -p node1` moves the instances that run on a node to their secondary nodes",
    ),
    (
        &["node list-storage", "node modify-storage", "node repair-storage", "node volumes"],
        &[],
        "disks are files on the nodes; `gnt-node list -o name,dtotal,dfree` shows the space for them",
    ),
    (
        &["node restricted-command"],
        &[],
        "`gnt-cluster command -n node1 /bin/uname -r` runs a program that the cluster's parameters allow",
    ),
    (&["node modify"], &["--vm-capable"], "`--drained yes` keeps new instances away from a node"),
    (
        &["node modify"],
        &["--master-capable", "--auto-promote"],
        "`--master-candidate yes` lets a node become master",
    ),
    (
        &["group assign-nodes", "instance modify", "instance rename", "network remove", "node modify"],
        &["-f", "--force"],
        "omit this flag: the command does not ask for confirmation",
    ),
    (
        &["cluster redist-conf"],
        &[],
        "the nodes always have the current configuration; `gnt-hooks sync` distributes hook scripts",
    ),
    (&["cluster repair-disk-sizes", "cluster verify-disks"], &[], "`gnt-cluster verify` checks disks, too"),
    (&["cluster renew-crypto"], &[], "`gnt-cluster renew-certs` renews the certificates of the nodes"),
    (&["cluster master-ping"], &[], "`gnt-cluster getmaster`"),
    (&["cluster version"], &[], "`gnt --version`"),
    (
        &["cluster watcher"],
        &[],
        "there is no watcher: an instance that crashed stays down until `gnt-instance start web1`",
    ),
    (&["cluster init"], &["--enabled-hypervisors"], "`--hypervisor qemu`, which is the default"),
    (
        &["cluster init"],
        &["--enabled-disk-templates"],
        "omit this flag: the disk template is chosen per instance",
    ),
    (
        &["cluster init"],
        &["-s", "--secondary-ip"],
        "set it after creating the cluster: `gnt-node modify -s 192.0.2.1 node1`",
    ),
    (
        &["job change-priority"],
        &[],
        "the priority is set when a job is submitted: `gnt-instance start --priority high web1`",
    ),
    (&[""], &["--print-jobid"], "`--submit` prints the job ID and does not wait for the job"),
];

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
    name_alternatives(&mut error);
    // "To pass '--disk' as a value, use '-- --disk'": nobody ever wants that here.
    error.remove(ContextKind::Suggested);
    let hints = hints(&words(argv), error.get(ContextKind::InvalidSubcommand));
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

/// Where one flag of several is enough, clap shows all of them as if they were one, twice.
fn name_alternatives(error: &mut clap::Error) {
    let Some(ContextValue::Strings(missing)) = error.get(ContextKind::InvalidArg) else { return };
    if !missing.iter().any(|group| group.starts_with("<-")) {
        return;
    }
    let in_words = |group: &String| match group.strip_prefix('<').and_then(|flags| flags.strip_suffix('>')) {
        Some(flags) if group.starts_with("<-") => match flags.split("|-").count() {
            ..=ALTERNATIVES_MAX => format!("at least one of {}", flags.replace("|-", ", -")),
            _ => "at least one of the flags that --help lists".to_owned(),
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
    let group = words.first().copied().unwrap_or_default();
    HINTS.iter().filter(fits).map(|(_, _, text)| text.replace("GROUP", group)).collect()
}

#[cfg(test)]
mod tests {
    use super::super::tests::{refused, words};
    use super::{super::parse, HINTS};

    /// A command line is taken, or shows the help that it asks for.
    fn is_understood(line: &str) -> bool {
        parse(words(line)).map_or_else(|error| !error.use_stderr(), |_| true)
    }

    #[test]
    fn what_is_hinted_at_is_refused_and_what_the_hint_names_works() {
        for (commands, typed, text) in HINTS {
            for command in *commands {
                let command = if command.is_empty() { "instance start web1" } else { command };
                let command =
                    if command.contains(' ') { command.to_owned() } else { format!("{command} modify") };
                let group = command.split(' ').next().unwrap();
                let text = text.replace("GROUP", group);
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
    fn one_flag_of_several_is_asked_for_in_words() {
        let text = refused("gnt-instance modify web1");
        assert!(text.contains("at least one of --memory <SIZE>, --vcpus <COUNT>, --ip <IP>"), "{text}");
        let text = refused("gnt-cluster modify");
        assert!(text.contains("at least one of the flags that --help lists"), "{text}");
        assert!(text.lines().count() < 8, "{text}");
    }

    #[test]
    fn all_differences_of_a_line_are_named_at_once() {
        let text = refused("gnt-instance add -t drbd --disk=0:size=30g -Bmaxmem=512 -o debian -n node1 web1");
        assert!(text.contains("-s 10G") && text.contains("-m 1G -p 2"), "{text}");
        assert!(!text.contains("-- --disk"), "{text}");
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
        assert!(refused("gnt-job cancel --kil 17").contains("'--kill'"));
    }
}
