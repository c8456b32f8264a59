//! Finds the places where a script depends on Ganeti itself, rather than on the hook interface.

use std::{collections::BTreeSet, sync::LazyLock};

use regex_lite::Regex;

use super::{Finding, Rule};

/// Whether a host has Ganeti, which then owns the `gnt-*` commands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GanetiPresence {
    Absent,
    /// Absent, and its data directory is a link to Muster's, which has `ssconf_*` files.
    Linked,
    Installed,
}

/// A pattern whose first group is the dependency, the consequence, and the fix. The last applies only beside Ganeti.
const DEPENDENCIES: [(&str, &str, &str); 4] = [
    (
        r#"(?:^|[;"'])\s*(?:from\s+|import\s+(?:[\w.]+\s*,\s*)*)(ganeti(?:\.\w+)*)\b"#,
        "is a Python module of Ganeti, and is removed with it",
        "read the GANETI_* variables or the file in GANETI_OPERATION_PATH",
    ),
    (
        r"(/(?:var/lib|var/run|run|var/log|usr/lib|usr/share)/ganeti(?:/[\w./-]*)?)(?:$|[^\w-])",
        "belongs to Ganeti, and Muster does not maintain it",
        "use the files in GANETI_DATA_DIR, or the output of gnt",
    ),
    (
        r"\b(gnt-debug|ganeti-(?:watcher|cleaner|listrunner)|h(?:bal|check|info|roller|space) .*?(?:-L|--luxi)|harep)\b",
        "needs Ganeti's daemons",
        "see the command equivalents in docs/start/from-ganeti.md",
    ),
    (
        r"\b(gnt-(?:backup|cluster|filter|group|instance|job|network|node|os|storage))\b",
        "reaches Ganeti for as long as that is installed, also when Muster runs the script",
        "run `gnt instance` and so on instead if GANETI_OPERATION_PATH is set, which only Muster does",
    ),
];

static PATTERNS: LazyLock<[Regex; 4]> =
    LazyLock::new(|| DEPENDENCIES.map(|(pattern, ..)| Regex::new(pattern).expect("the patterns are valid")));

/// Reports the first use of each module, file and command of Ganeti, outside of comment lines.
pub fn ganeti_findings(content: &[u8], ganeti: GanetiPresence) -> Vec<Finding> {
    let text = String::from_utf8_lossy(content.split(|byte| *byte == 0).next().unwrap_or_default());
    let count = DEPENDENCIES.len() - usize::from(ganeti != GanetiPresence::Installed);
    let (mut seen, mut found) = (BTreeSet::new(), Vec::new());
    // The patterns are slow on the megabytes of data that some scripts carry.
    let may_match =
        |line: &str| ["ganeti", "gnt-", "harep", " -L", "--luxi"].iter().any(|word| line.contains(word));
    let is_served =
        |name: &str| ganeti == GanetiPresence::Linked && name.starts_with("/var/lib/ganeti/ssconf_");
    for (line, number) in
        text.lines().zip(1..).filter(|(line, _)| !line.trim_start().starts_with('#') && may_match(line))
    {
        for (pattern, (_, consequence, fix)) in PATTERNS.iter().zip(DEPENDENCIES).take(count) {
            let new = pattern
                .captures_iter(line)
                .filter_map(|it| Some(it.get(1)?.as_str()))
                .filter(|it| !is_served(it) && seen.insert(*it));
            found.extend(new.map(|name| {
                Finding::new(Rule::NeedsGaneti, format!("{name} {consequence}"), fix).at(number)
            }));
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn modules_files_and_commands_are_found() {
        for (script, alone, beside) in [
            ("from ganeti.cli import GetClient", 1, 1),
            ("  import os, ganeti\nimport ganeti", 1, 1),
            ("python3 -c 'import ganeti.luxi'", 1, 1),
            ("jq . /var/lib/ganeti/config.data; ls /run/ganeti", 2, 2),
            ("hbal -G a -L; gnt-debug locks", 2, 2),
            ("/usr/sbin/gnt-instance list", 0, 1),
            (
                "# import ganeti\nimport ganeti_site\n. /etc/ganeti/hooks/lib/a.sh >/var/log/ganeti-hooks",
                0,
                0,
            ),
        ] {
            let count = |ganeti| ganeti_findings(script.as_bytes(), ganeti).len();
            assert_eq!(
                (count(GanetiPresence::Absent), count(GanetiPresence::Installed)),
                (alone, beside),
                "{script}"
            );
        }
    }
}
