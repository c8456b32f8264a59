//! `gnt-hooks lint`: inspects the files of a hooks directory and applies the rules of `muster_core::lint`.

use std::{
    ffi::OsStr,
    fs::{self, Metadata},
    io,
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::{Path, PathBuf},
};

use muster_core::{
    hooks::{HookPhase, HooksVersion, SCRIPT_PATH},
    lint::{Access, Entry, File, Finding, Interpreter, Kind, Linter, Rule},
    ops::{SYNC_PREFIX, hook_directories},
};
use muster_host::{
    ganeti::GanetiHost,
    hook_scan::{ScanError, scan_both},
    hook_scripts::{ganeti_dependencies, library_findings, read_script},
};
use rustix::fs::StatVfsMountFlags;

use super::hooks_host::Host;
use crate::{
    args::HostFlags,
    exit::Failure,
    output::{
        lint::{Located, Report, guards_text, report_json, report_text},
        print, print_json,
    },
};

/// The write bits of group and others.
const OTHERS_WRITE: u32 = 0o022;
const ANY_EXECUTE: u32 = 0o111;

/// Checks a directory; what is found is a failure.
pub(super) fn run(
    dir: Option<PathBuf>,
    daemon_user: Option<u32>,
    version: HooksVersion,
    flags: &HostFlags,
    as_json: bool,
) -> Result<(), Failure> {
    let host = Host::load(flags)?;
    // What runs on this host is its own, and the cluster's set beside it: each is told with its place.
    let dirs = match dir {
        Some(dir) => vec![dir],
        None => std::iter::once(host.hooks_dir.clone()).chain(host.hook_set()).collect(),
    };
    let owners = host.owners(daemon_user);
    let mut reports = dirs.iter().map(|dir| lint(dir, owners, version)).collect::<Result<Vec<_>, _>>()?;
    if let [own, set] = dirs.as_slice() {
        reports[0].findings.extend(too_many_together(own, set, version));
    }
    let told = || dirs.iter().zip(&reports);
    if as_json {
        let findings = told().flat_map(|(dir, report)| report_json(dir, report));
        print_json(&serde_json::Value::Array(findings.collect()))?
    } else {
        print(&told().map(|(dir, report)| report_text(dir, report)).collect::<String>())?;
        if host.has_master_elsewhere() {
            print(&guards_text(&reports))?;
        }
    }
    match reports.iter().all(|report| report.findings.is_empty()) {
        true => Ok(()),
        false => Err(Failure::Told),
    }
}

/// Finds directories that exceed the limit on scripts only when the node's own are merged with the cluster's.
fn too_many_together(own: &Path, set: &Path, version: HooksVersion) -> Vec<Located> {
    let check = |name: String| {
        let (own, set) = (own.join(&name), set.join(&name));
        let Err(ScanError::TooMany(error)) = scan_both(&own, Some(&set)) else { return None };
        let fit_alone = scan_both(&own, None).is_ok() && scan_both(&set, None).is_ok();
        fit_alone.then(|| Located { path: name.into(), finding: Finding::too_many_scripts(&error) })
    };
    hook_directories(version).filter_map(check).collect()
}

/// A directory and what is needed to judge it.
struct Walk {
    /// Without links.
    root: PathBuf,
    owners: [u32; 2],
    linter: Linter,
    report: Report,
}

/// Checks a hooks directory.
fn lint(dir: &Path, owners: [u32; 2], version: HooksVersion) -> Result<Report, Failure> {
    let shown = dir.display();
    let cannot = |error| Failure::Refused(format!("cannot access {shown}: {error}"));
    let root = match fs::canonicalize(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => {
            return Err(Failure::Usage(format!(
                "directory {shown} does not exist; gnt-hooks init creates it"
            )));
        }
        found => found.map_err(cannot)?,
    };
    let metadata =
        fs::metadata(&root).map_err(|error| Failure::Refused(format!("cannot access {shown}: {error}")))?;
    if !metadata.is_dir() {
        return Err(Failure::Usage(format!("{shown} is not a directory")));
    }
    let names = names_in(&root).map_err(|error| Failure::Refused(format!("cannot read {shown}: {error}")))?;
    let mut walk = Walk { root, owners, linter: Linter::of(version), report: Report::default() };
    let access = walk.access(&metadata, None);
    walk.add(Path::new(""), Linter::directory_access(access));
    for name in names {
        walk.top(Path::new(&name));
    }
    for (path, finding) in
        [library_findings(&walk.root), ganeti_dependencies(&walk.root, GanetiHost::local().presence())]
            .concat()
    {
        walk.add(&path, vec![finding]);
    }
    Ok(walk.report)
}

fn names_in(dir: &Path) -> io::Result<Vec<std::ffi::OsString>> {
    let mut names = fs::read_dir(dir)?.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>()?;
    names.sort();
    Ok(names)
}

impl Walk {
    fn add(&mut self, path: &Path, findings: Vec<Finding>) {
        let located = findings.into_iter().map(|finding| Located { path: path.to_owned(), finding });
        self.report.findings.extend(located);
    }

    /// Where a link leads, if that is out of the hooks directory.
    fn leads_outside(&self, path: &Path) -> Option<String> {
        let is_link = fs::symlink_metadata(path).is_ok_and(|own| own.is_symlink());
        let target = is_link.then(|| fs::canonicalize(path).ok()).flatten()?;
        (!target.starts_with(&self.root)).then(|| target.display().to_string())
    }

    fn foreign(&self, metadata: &Metadata) -> Option<u32> {
        Some(metadata.uid()).filter(|owner| !self.owners.contains(owner))
    }

    /// `link` is the path, where that may be a link: who can write where its target lies can exchange the target.
    fn access(&self, metadata: &Metadata, link: Option<&Path>) -> Access {
        let is_open = |metadata: &Metadata| metadata.mode() & OTHERS_WRITE != 0;
        let real = link
            .filter(|path| fs::symlink_metadata(path).is_ok_and(|own| own.is_symlink()))
            .and_then(|path| fs::canonicalize(path).ok());
        let parent = real.as_deref().and_then(Path::parent).and_then(|parent| fs::metadata(parent).ok());
        let through_link = parent.is_some_and(|parent| is_open(&parent) || self.foreign(&parent).is_some());
        Access { writable: is_open(metadata) || through_link, foreign_owner: self.foreign(metadata) }
    }

    /// An entry of the hooks directory: only directories matter, and what has a directory's name.
    fn top(&mut self, name: &Path) {
        let path = self.root.join(name);
        let name_text = name.to_string_lossy().into_owned();
        let is_used = self.linter.is_used(&name_text);
        match fs::metadata(&path) {
            Ok(metadata) if metadata.is_dir() => {
                self.report.directories += u32::from(is_used);
                let mut findings: Vec<Finding> = self.linter.directory(&name_text).into_iter().collect();
                if is_used {
                    findings.extend(Linter::directory_access(self.access(&metadata, Some(&path))));
                    findings.extend(self.leads_outside(&path).map(|target| {
                        let surprise = format!(
                            "the directory is a symbolic link to {target}, outside the hooks directory"
                        );
                        Finding::new(Rule::LinkOutside, surprise, "use a real directory")
                    }));
                }
                self.add(name, findings);
                if is_used {
                    self.directory(name, &name_text);
                }
            }
            Ok(_) if is_used => {
                let surprise = "it has a hook directory's name, but is not a directory: nothing is run";
                self.add(name, vec![Finding::new(Rule::NotAFile, surprise, "replace it with a directory")]);
            }
            Err(_) if is_used => {
                let surprise = "it is a dangling symbolic link: nothing is run";
                self.add(
                    name,
                    vec![Finding::new(Rule::DanglingLink, surprise, "replace it with a directory")],
                );
            }
            Ok(_) | Err(_) => {}
        }
    }

    fn directory(&mut self, name: &Path, name_text: &str) {
        let path = self.root.join(name);
        if let Err(ScanError::TooMany(error)) = scan_both(&path, None) {
            return self.add(name, vec![Finding::too_many_scripts(&error)]);
        }
        let names = match names_in(&path) {
            Ok(names) => names,
            Err(error) => {
                let surprise = format!("it cannot be read: {error}");
                return self
                    .add(name, vec![Finding::new(Rule::Unreadable, surprise, "make it readable by root")]);
            }
        };
        let sync = HookPhase::Pre.directory(SYNC_PREFIX);
        let is_guard =
            name_text.ends_with("-pre.d") && name_text != sync && !self.linter.is_for_master(name_text);
        for entry_name in names {
            let Some(entry) = self.entry(&path.join(&entry_name), &entry_name) else { continue };
            self.report.entries = self.report.entries.saturating_add(1);
            if is_guard && matches!(&entry.kind, Kind::File(file) if file.executable) {
                self.report.guards.insert(name_text.to_owned());
            }
            let findings = self.linter.entry(name_text, &entry, &is_there);
            self.add(&name.join(&entry_name), findings);
        }
    }

    /// `None` for what went away meanwhile.
    fn entry(&self, path: &Path, name: &OsStr) -> Option<Entry> {
        let own = fs::symlink_metadata(path).ok()?;
        let kind = match fs::metadata(path) {
            Ok(target) if target.is_file() => self.file(path, &target),
            Ok(target) if target.is_dir() => Kind::Directory,
            Ok(_) => Kind::Special,
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
                Kind::Unreadable(error.to_string())
            }
            Err(_) if own.is_symlink() => {
                Kind::Dangling(fs::read_link(path).map(|to| to.display().to_string()).unwrap_or_default())
            }
            Err(_) => return None,
        };
        Some(Entry { name: name.as_bytes().to_vec(), kind, leads_outside: self.leads_outside(path) })
    }

    fn file(&self, path: &Path, metadata: &Metadata) -> Kind {
        let content = match read_script(path) {
            Ok(content) => content,
            Err(error) => return Kind::Unreadable(error.to_string()),
        };
        let no_exec_mount =
            rustix::fs::statvfs(path).is_ok_and(|mount| mount.f_flag.contains(StatVfsMountFlags::NOEXEC));
        Kind::File(File {
            executable: metadata.mode() & ANY_EXECUTE != 0,
            no_exec_mount,
            access: self.access(metadata, Some(path)),
            content,
        })
    }
}

fn is_program(path: &Path) -> bool {
    fs::metadata(path).is_ok_and(|found| found.is_file() && found.mode() & ANY_EXECUTE != 0)
}

/// Whether this host has an interpreter.
fn is_there(interpreter: Interpreter<'_>) -> bool {
    match interpreter {
        Interpreter::Path(path) => is_program(Path::new(OsStr::from_bytes(path))),
        Interpreter::Searched(name) if name.contains(&b'/') => is_program(Path::new(OsStr::from_bytes(name))),
        Interpreter::Searched(name) => {
            SCRIPT_PATH.split(':').any(|folder| is_program(&Path::new(folder).join(OsStr::from_bytes(name))))
        }
    }
}

#[cfg(test)]
mod tests;
