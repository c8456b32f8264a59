//! Manual pages: one for `gnt` and one for each link with all its verbs, generated from the same types as the parser.

use std::{fs, io, path::Path};

use clap::{Arg, Command};
use clap_mangen::{
    Man,
    roff::{Roff, bold, roman},
};

use crate::{args, exit::Failure};

const SECTION: &str = "8";
/// Headings of flags that many verbs share: a page describes them once.
const OPERATION: &str = "Operation";
const CONNECTION: &str = "Connection";

const EXIT_CODES: [(&str, &str); 4] = [
    ("0", "Success."),
    ("1", "Failed, refused, or denied by a hook script."),
    ("2", "Usage error."),
    ("3", "The master is unreachable, or there is currently no master."),
];
const ENVIRONMENT: [(&str, &str); 5] = [
    ("MUSTER_SOCKET", "The socket of the master on this host, or a comma-separated list of sockets to try."),
    (
        "MUSTER_MASTER",
        "HOST:PORT of a remote master, or a comma-separated list of master candidates; the same as --master.",
    ),
    (
        "MUSTER_CERT, MUSTER_KEY, MUSTER_CA",
        "Client certificate, its key, and the CA for that master; the same as --cert, --key and --ca.",
    ),
    ("GANETI_JOB_ID", "Set in hook scripts: the ID of the job that is running the script."),
    (
        "GANETI_DATA_DIR",
        "Set in hook scripts: the directory of the node's ssconf files, which name the master.",
    ),
];

/// Writes all pages to a directory.
pub(crate) fn write(directory: &Path) -> Result<(), Failure> {
    let failed = |path: &Path, error: &io::Error| Failure::Refused(format!("{}: {error}", path.display()));
    fs::create_dir_all(directory).map_err(|error| failed(directory, &error))?;
    for program in args::programs() {
        let path = directory.join(format!("{}.{SECTION}", program.get_name()));
        page(&program).and_then(|page| fs::write(&path, page)).map_err(|error| failed(&path, &error))?;
    }
    Ok(())
}

/// A page in the language of `man`.
#[derive(Default)]
struct Page(String);

impl Page {
    /// Adds what was rendered, without what each part would define anew.
    fn add(&mut self, rendered: &str) {
        let lines = rendered.lines().filter(|line| !line.starts_with(".ie ") && !line.starts_with(".el "));
        lines.for_each(|line| self.0.extend([line, "\n"]));
    }

    fn heading(&mut self, macro_name: &str, text: &str) {
        self.add(&Roff::new().control(macro_name, [text]).render());
    }

    fn usage(&mut self, command: &Command, name: &str) {
        let usage = command.clone().bin_name(name).render_usage().to_string();
        let usage = bold(usage.trim_start_matches("Usage: "));
        self.add(&Roff::new().control("PP", []).text([usage]).render());
    }

    /// A term and what it means.
    fn item(&mut self, term: &str, text: &str) {
        self.add(&Roff::new().control("TP", []).text([bold(term)]).text([roman(text)]).render());
    }

    /// The flags and arguments of a command, of those that `wanted` picks.
    fn arguments(&mut self, command: &Command, wanted: impl Fn(&Arg) -> bool) -> io::Result<()> {
        let command = command.clone().disable_help_flag(true).disable_version_flag(true);
        let picked = command.mut_args(|argument| {
            let is_hidden = argument.is_hide_set() || !wanted(&argument);
            argument.hide(is_hidden)
        });
        let mut rendered = Vec::new();
        Man::new(picked).render_options_section(&mut rendered)?;
        let rendered = String::from_utf8_lossy(&rendered);
        rendered.lines().filter(|line| !line.starts_with(".SH")).for_each(|line| self.add(line));
        Ok(())
    }
}

fn page(program: &Command) -> io::Result<String> {
    let name = program.get_name();
    let version = env!("CARGO_PKG_VERSION");
    let man = Man::new(program.clone()).section(SECTION).manual("Muster").source(format!("Muster {version}"));
    let mut head = Vec::new();
    man.render_title(&mut head)?;
    man.render_name_section(&mut head)?;
    let mut page = Page(
        String::from_utf8_lossy(&head).lines().take(2).fold(String::new(), |all, line| all + line + "\n"),
    );
    page.add(&String::from_utf8_lossy(&head));
    page.heading("SH", "SYNOPSIS");
    page.usage(program, name);
    page.heading("SH", "COMMANDS");
    for verb in program.get_subcommands() {
        if name == "gnt" && verb.has_subcommands() {
            let group = verb.get_name();
            page.item(
                &format!("gnt {group}, gnt-{group}"),
                &format!("{}; see gnt-{group}({SECTION})", about(verb)),
            );
        } else {
            add_verb(&mut page, name, verb)?;
        }
    }
    if let Some(verb) = operation_of(program).filter(|_| name != "gnt") {
        page.heading("SH", "COMMON OPERATION FLAGS");
        page.arguments(verb, |argument| argument.get_help_heading() == Some(OPERATION))?;
    }
    page.heading("SH", "CONNECTION");
    page.arguments(program, |argument| argument.get_help_heading() == Some(CONNECTION))?;
    for (heading, rows) in [("EXIT STATUS", &EXIT_CODES[..]), ("ENVIRONMENT", &ENVIRONMENT[..])] {
        page.heading("SH", heading);
        rows.iter().for_each(|(term, text)| page.item(term, text));
    }
    Ok(page.0)
}

fn about(command: &Command) -> String {
    command.get_about().map(ToString::to_string).unwrap_or_default()
}

/// A verb that has the flags of operations.
fn operation_of(command: &Command) -> Option<&Command> {
    let is_operation = |argument: &Arg| argument.get_help_heading() == Some(OPERATION);
    if command.get_arguments().any(is_operation) {
        return Some(command);
    }
    command.get_subcommands().find_map(operation_of)
}

/// A verb with its own flags, or the verbs below it.
fn add_verb(page: &mut Page, before: &str, verb: &Command) -> io::Result<()> {
    let name = format!("{before} {}", verb.get_name());
    if verb.has_subcommands() {
        return verb.get_subcommands().try_for_each(|below| add_verb(page, &name, below));
    }
    page.heading("SS", &name);
    page.add(&Roff::new().text([roman(format!("{}.", about(verb)))]).render());
    page.usage(verb, &name);
    page.arguments(verb, |argument| argument.get_help_heading() != Some(OPERATION))?;
    if let Some(more) = verb.get_after_help() {
        let mut lines = Roff::new();
        lines.control("PP", []).control("nf", []);
        for line in more.to_string().lines() {
            lines.text([roman(line)]);
        }
        page.add(&lines.control("fi", []).render());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_page_has_all_verbs_and_flags_of_its_program() {
        fn check(page: &str, program: &str, verb: &Command) {
            let name = format!("{program} {}", verb.get_name());
            if verb.has_subcommands() {
                return verb.get_subcommands().for_each(|below| check(page, &name, below));
            }
            assert!(page.contains(&format!("\n.SS \"{name}\"\n")), "{name}");
            for flag in verb.get_arguments().filter_map(Arg::get_long) {
                assert!(page.contains(&format!("\\-\\-{}", flag.replace('-', "\\-"))), "{name} --{flag}");
            }
        }
        for program in args::programs() {
            let text = page(&program).unwrap();
            for part in ["NAME", "SYNOPSIS", "COMMANDS", "CONNECTION", "\"EXIT STATUS\"", "ENVIRONMENT"] {
                assert_eq!(text.matches(&format!("\n.SH {part}\n")).count(), 1, "{part}: {text}");
            }
            let is_gnt = program.get_name() == "gnt";
            let verbs = program.get_subcommands().filter(|verb| !is_gnt || !verb.has_subcommands());
            verbs.for_each(|verb| check(&text, program.get_name(), verb));
        }
    }

    #[test]
    fn the_pages_are_written_to_a_new_directory() {
        let folder = tempfile::tempdir().unwrap();
        let pages = folder.path().join("share/man8");
        write(&pages).unwrap();
        assert!(fs::read_to_string(pages.join("gnt-instance.8")).unwrap().contains(".TH gnt-instance 8"));
        assert_eq!(fs::read_dir(&pages).unwrap().count(), 19);
        assert!(write(&pages.join("gnt.8")).is_err());
    }
}
