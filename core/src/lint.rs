//! Static checks of hook directories. This module does no I/O; the caller reads the files and passes in what it found.
//! `gnt-hooks lint` uses it on one host, and a hook set can be checked in the same way before it is distributed.

mod first_line;
mod ganeti;
mod line_ends;
mod location;
mod python;
mod set;
mod shell;
mod variables;

use crate::{
    hooks::{HooksVersion, SkipReason, TooManyScripts, skipped_by_name},
    ops::{UnusedDirectory, hook_directories},
    reference::Reference,
};
use location::Location;

pub use first_line::Interpreter;
pub use ganeti::{GanetiPresence, ganeti_findings};
pub use line_ends::{carriage_return_line, is_shell_script, library_finding};
pub use set::{SetFiles, SetFindings, set_findings};
pub use variables::other_version_reads;

/// A longer file is a program with data in it: it is examined only if it is a script, and not for its variables.
pub const CONTENT_BYTES_MAX: usize = 1024 * 1024;

/// Tells whether a file is a script, by its name and its first bytes.
pub fn is_script(name: &[u8], head: &[u8]) -> bool {
    head.starts_with(b"#!") || is_shell_script(name, head)
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Rule {
    /// The name has a character for which it is skipped.
    BadName,
    /// It may not be executed.
    NotExecutable,
    /// It lies on a filesystem that is mounted noexec.
    NoExecMount,
    /// A carriage return in a shell script, or in the `#!` line of another.
    CarriageReturn,
    /// No interpreter is named, or the one that is named is not there.
    NoInterpreter,
    /// No operation uses the directory.
    UnusedDirectory,
    /// It reads a variable that the operation does not set.
    UnknownVariable,
    /// It ends where a variable is absent that may be absent.
    MaybeUnset,
    /// A directory, a socket, a device, a fifo.
    NotAFile,
    /// A link to nothing.
    DanglingLink,
    /// A link to a place outside of the hooks directory.
    LinkOutside,
    /// Others can write it.
    Writable,
    /// It belongs to neither root nor the daemon's user.
    Owner,
    /// A time limit that is ignored.
    TimeLimit,
    /// It could not be read.
    Unreadable,
    /// The directory has more scripts than a node runs.
    TooManyScripts,
    /// It uses a Python module, a file or a command of Ganeti.
    NeedsGaneti,
    /// It reads the mode of a creation, and may not expect clones and OVF packages.
    AddMode,
}

impl Rule {
    pub const ALL: [Rule; 18] = [
        Rule::BadName,
        Rule::NotExecutable,
        Rule::NoExecMount,
        Rule::CarriageReturn,
        Rule::NoInterpreter,
        Rule::UnusedDirectory,
        Rule::UnknownVariable,
        Rule::MaybeUnset,
        Rule::NotAFile,
        Rule::DanglingLink,
        Rule::LinkOutside,
        Rule::Writable,
        Rule::Owner,
        Rule::TimeLimit,
        Rule::Unreadable,
        Rule::TooManyScripts,
        Rule::NeedsGaneti,
        Rule::AddMode,
    ];

    /// Its stable name.
    pub fn code(self) -> &'static str {
        match self {
            Rule::BadName => "bad-name",
            Rule::NotExecutable => "not-executable",
            Rule::NoExecMount => "no-exec-mount",
            Rule::CarriageReturn => "carriage-return",
            Rule::NoInterpreter => "no-interpreter",
            Rule::UnusedDirectory => "unused-directory",
            Rule::UnknownVariable => "unknown-variable",
            Rule::MaybeUnset => "maybe-unset",
            Rule::NotAFile => "not-a-file",
            Rule::DanglingLink => "dangling-link",
            Rule::LinkOutside => "link-outside",
            Rule::Writable => "writable",
            Rule::Owner => "owner",
            Rule::TimeLimit => "time-limit",
            Rule::Unreadable => "unreadable",
            Rule::TooManyScripts => "too-many-scripts",
            Rule::NeedsGaneti => "needs-ganeti",
            Rule::AddMode => "add-mode",
        }
    }

    /// Whether it keeps a set from being distributed: what is meant to run would not run, or would always fail.
    pub fn is_error(self) -> bool {
        match self {
            Rule::BadName
            | Rule::NotExecutable
            | Rule::NoExecMount
            | Rule::CarriageReturn
            | Rule::NoInterpreter
            | Rule::NotAFile
            | Rule::DanglingLink
            | Rule::LinkOutside
            | Rule::Unreadable
            | Rule::TooManyScripts => true,
            Rule::UnusedDirectory
            | Rule::UnknownVariable
            | Rule::MaybeUnset
            | Rule::Writable
            | Rule::Owner
            | Rule::NeedsGaneti
            | Rule::AddMode
            | Rule::TimeLimit => false,
        }
    }
}

/// A problem that the linter found.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Finding {
    pub rule: Rule,
    /// The line, where it is in one.
    pub line: Option<u32>,
    /// What will happen that is not expected.
    pub surprise: String,
    pub right: String,
}

impl Finding {
    /// A finding that is not in a line.
    pub fn new(rule: Rule, surprise: impl Into<String>, right: impl Into<String>) -> Self {
        Finding { rule, line: None, surprise: surprise.into(), right: right.into() }
    }

    /// Describes a directory that a node would refuse to run.
    pub fn too_many_scripts(error: &TooManyScripts) -> Self {
        let surprise = format!("{error}: none of them runs, and in a pre directory the operation is denied");
        Finding::new(Rule::TooManyScripts, surprise, "use fewer scripts; one script can call others in lib/")
    }

    fn at(self, line: u32) -> Self {
        Finding { line: Some(line), ..self }
    }
}

/// The ownership and write permissions of a file or directory.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Access {
    /// Group or others can write it, or the directory in which a link's target lies.
    pub writable: bool,
    /// Its owner, where that is neither root nor the daemon's user.
    pub foreign_owner: Option<u32>,
}

/// A regular file, links followed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct File {
    /// It has an execute bit.
    pub executable: bool,
    /// Its filesystem is mounted noexec.
    pub no_exec_mount: bool,
    pub access: Access,
    /// The content; `None` where it is longer than [`CONTENT_BYTES_MAX`] and no script.
    pub content: Option<Vec<u8>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Kind {
    /// A regular file, or a link to one.
    File(File),
    /// A directory, or a link to one.
    Directory,
    /// A link to nothing; where it leads.
    Dangling(String),
    /// A socket, device or fifo.
    Special,
    /// It could not be looked at; why.
    Unreadable(String),
}

/// An entry of a hook directory.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Entry {
    pub name: Vec<u8>,
    pub kind: Kind,
    /// Where it leads, if it is a link to a place outside of the hooks directory.
    pub leads_outside: Option<String>,
}

/// A callback that checks whether an interpreter exists and is executable.
pub type InterpreterCheck<'a> = &'a dyn Fn(Interpreter<'_>) -> bool;

/// A checker of hook directories for one interface version, by default version 1.
#[derive(Debug, Clone, Default)]
pub struct Linter {
    reference: Reference,
}

impl Linter {
    /// Reads the operations table.
    pub fn new() -> Self {
        Linter::default()
    }

    /// Reads the operations table as a version has it.
    pub fn of(version: HooksVersion) -> Self {
        Linter { reference: Reference::new(version) }
    }

    /// Whether anything in the directory is ever run.
    pub fn is_used(&self, directory: &str) -> bool {
        hook_directories(self.reference.version).any(|used| used == directory)
    }

    /// A directory beside the hook directories. One whose name is like nothing that is used holds what scripts need.
    pub fn directory(&self, name: &str) -> Option<Finding> {
        if hook_directories(self.reference.version).any(|used| used == name) {
            return None;
        }
        let without_phase = name.trim_end_matches(".d");
        let operation = self.reference.operations.iter().find(|operation| operation.prefix == without_phase);
        let version = self.reference.version;
        let both = operation.map(|operation| {
            let names: Vec<String> =
                operation.phases().into_iter().map(|phase| phase.directory(operation.prefix)).collect();
            names.join(" or ")
        });
        let right = match (both, UnusedDirectory::find(version, name)) {
            (Some(name), _)
            | (
                None,
                UnusedDirectory::Nearest(name) | UnusedDirectory::OtherVersion { here: Some(name), .. },
            ) => format!("probably {name}"),
            (None, UnusedDirectory::OtherVersion { version: other, here: None }) => {
                format!("it belongs to interface version {other}: gnt-cluster modify --hooks-version {other}")
            }
            (None, UnusedDirectory::Unlike) if !name.ends_with(".d") => return None,
            (None, UnusedDirectory::Unlike) => {
                "use a name from the hook reference, such as instance-add-pre.d; gnt-hooks init creates them all"
                    .to_owned()
            }
        };
        Some(Finding::new(
            Rule::UnusedDirectory,
            "no operation uses this directory: its scripts never run",
            right,
        ))
    }

    /// Who may change a hook directory.
    pub fn directory_access(access: Access) -> Vec<Finding> {
        access_findings(
            access,
            "anyone who can write to the directory",
            "chmod go-w",
            "controls which scripts run",
        )
    }

    /// Whether scripts of a directory are run on the master's host alone, whatever the operation.
    pub fn is_for_master(&self, directory: &str) -> bool {
        Location::find(&self.reference, directory).is_some_and(|place| place.is_for_master())
    }

    /// An entry of a directory that is used, by an operation or else; nothing for other directories.
    pub fn entry(&self, directory: &str, entry: &Entry, is_there: InterpreterCheck<'_>) -> Vec<Finding> {
        let Some(place) = Location::find(&self.reference, directory) else { return Vec::new() };
        if skipped_by_name(&entry.name) == Some(SkipReason::Disabled) {
            return Vec::new();
        }
        let mut found = match &entry.kind {
            Kind::File(file) => place.file(&entry.name, file, is_there),
            Kind::Directory => vec![Finding::new(
                Rule::NotAFile,
                "subdirectories are skipped, with all their contents",
                "put scripts directly in the hook directory",
            )],
            Kind::Special => vec![Finding::new(
                Rule::NotAFile,
                "it is skipped because it is not a regular file",
                "use a regular file, or a link to one",
            )],
            Kind::Dangling(target) => vec![Finding::new(
                Rule::DanglingLink,
                format!("it is skipped because it is a link to {target}, which does not exist"),
                "create the target, or remove the link",
            )],
            Kind::Unreadable(why) => vec![Finding::new(
                Rule::Unreadable,
                format!("it could not be inspected: {why}"),
                "make it readable by root",
            )],
        };
        if let Some(target) = &entry.leads_outside {
            found.push(Finding::new(
                Rule::LinkOutside,
                format!("it links to {target}, so the script that runs is outside the hooks directory"),
                "keep the file in the hooks directory and link to it there",
            ));
        }
        found
    }
}

fn access_findings(access: Access, who: &str, command: &str, what: &str) -> Vec<Finding> {
    let mut found = Vec::new();
    if access.writable {
        let surprise =
            format!("{who} {what}, and it is writable by users other than root and the daemon's user");
        found.push(Finding::new(Rule::Writable, surprise, command));
    }
    if let Some(owner) = access.foreign_owner {
        let surprise = format!("its owner, user {owner}, is neither root nor the daemon's user, but {what}");
        found.push(Finding::new(Rule::Owner, surprise, "chown root"));
    }
    found
}

#[cfg(test)]
mod tests;
