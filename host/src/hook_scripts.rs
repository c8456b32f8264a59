//! Reads the text of hook scripts, and of the files below `lib/` that they share, for the checks of `core::lint`.

use std::{
    fs::{self, File},
    io::{self, BufRead, BufReader, Read},
    os::unix::ffi::OsStrExt,
    path::{Path, PathBuf},
};

use muster_core::{
    hooks::{HooksVersion, SET_BYTES_MAX, SET_ENTRIES_MAX, SkipReason, skipped_by_name},
    lint::{
        CONTENT_BYTES_MAX, Finding, GanetiPresence, carriage_return_line, ganeti_findings, is_script,
        library_finding, other_version_reads,
    },
};

use crate::hook_scan::{ListedDirectory, shown};

/// The directory for what scripts share.
const LIB: &str = "lib";

/// Reads a file for linting. A long one gives `None` unless it is a script, which is read up to its binary payload or the
/// size limit of a hook set.
///
/// # Errors
/// When it can't be read.
pub fn read_script(path: &Path) -> io::Result<Option<Vec<u8>>> {
    let head_bytes = u64::try_from(CONTENT_BYTES_MAX).unwrap_or(u64::MAX);
    let mut reader = BufReader::new(File::open(path)?.take(SET_BYTES_MAX));
    let mut content = Vec::new();
    reader.by_ref().take(head_bytes + 1).read_to_end(&mut content)?;
    if content.len() > CONTENT_BYTES_MAX {
        if !is_script(path.as_os_str().as_bytes(), &content) {
            return Ok(None);
        }
        reader.read_until(0, &mut content)?;
    }
    Ok(Some(content))
}

/// Checks the files below `lib/` of a hooks directory; paths are relative to that directory. Unreadable files are left out.
pub fn library_findings(root: &Path) -> Vec<(PathBuf, Finding)> {
    findings_below(root, LIB, |path, content| {
        Vec::from_iter(library_finding(path.as_os_str().as_bytes(), content))
    })
}

/// Finds the scripts of a hooks directory, and the modules that they share, that depend on Ganeti.
pub fn ganeti_dependencies(root: &Path, ganeti: GanetiPresence) -> Vec<(PathBuf, Finding)> {
    findings_below(root, "", |path, content| {
        let name = path.file_name().unwrap_or_default().as_bytes();
        let is_code = is_script(name, content) || name.ends_with(b".py");
        let is_skipped = path.as_os_str().as_bytes().starts_with(b".")
            || skipped_by_name(name) == Some(SkipReason::Disabled);
        if is_code && !is_skipped { ganeti_findings(content, ganeti) } else { Vec::new() }
    })
}

fn findings_below(
    root: &Path,
    start: &str,
    check: impl Fn(&Path, &[u8]) -> Vec<Finding>,
) -> Vec<(PathBuf, Finding)> {
    let (mut found, mut pending) = (Vec::new(), vec![PathBuf::from(start)]);
    let mut entries_left = SET_ENTRIES_MAX;
    while let Some(directory) = pending.pop() {
        for entry in fs::read_dir(root.join(&directory)).into_iter().flatten().flatten().take(entries_left) {
            entries_left -= 1;
            let path = directory.join(entry.file_name());
            if entry.file_type().is_ok_and(|kind| kind.is_dir()) {
                pending.push(path);
            } else if entry.path().is_file()
                && let Ok(Some(content)) = read_script(&entry.path())
            {
                found.extend(check(&path, &content).into_iter().map(|finding| (path.clone(), finding)));
            }
        }
    }
    found.sort_by(|(a, _), (b, _)| a.cmp(b));
    found
}

/// A script with a carriage return.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CarriageReturn {
    /// Relative to the hooks directory, or to the cluster's set.
    pub path: String,
    /// The first line that has one.
    pub line: u32,
    pub from_cluster: bool,
}

/// Finds the guards of a listing that read variables which only the other interface version sets, each with those variables.
pub fn guards_of_other_version(
    hooks_dir: &Path,
    set: Option<&Path>,
    listed: &[ListedDirectory],
    version: HooksVersion,
) -> Vec<(String, Vec<String>)> {
    let mut found = Vec::new();
    for directory in listed.iter().filter(|directory| directory.name.ends_with("-pre.d")) {
        for script in &directory.scripts {
            let path = format!("{}/{}", directory.name, script.name);
            let root = set.filter(|_| script.from_cluster).unwrap_or(hooks_dir);
            let Ok(Some(content)) = read_script(&root.join(&path)) else { continue };
            let variables = other_version_reads(version, &directory.name, &content);
            if !variables.is_empty() {
                found.push((path, variables));
            }
        }
    }
    found
}

/// Finds carriage returns in the scripts of a listing, and below `lib/`.
pub fn carriage_returns(
    hooks_dir: &Path,
    set: Option<&Path>,
    listed: &[ListedDirectory],
) -> Vec<CarriageReturn> {
    let mut found = Vec::new();
    for directory in listed.iter().filter(|directory| directory.name != LIB) {
        for script in &directory.scripts {
            let path = format!("{}/{}", directory.name, script.name);
            let root = set.filter(|_| script.from_cluster).unwrap_or(hooks_dir);
            if let Ok(Some(content)) = read_script(&root.join(&path))
                && let Some(line) = carriage_return_line(script.name.as_bytes(), &content)
            {
                found.push(CarriageReturn { path, line, from_cluster: script.from_cluster });
            }
        }
    }
    for (root, from_cluster) in std::iter::once((hooks_dir, false)).chain(set.map(|set| (set, true))) {
        found.extend(library_findings(root).into_iter().filter_map(|(path, finding)| {
            Some(CarriageReturn {
                path: shown(path.as_os_str().as_bytes()),
                line: finding.line?,
                from_cluster,
            })
        }));
    }
    found
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_huge_file_is_not_read_whole() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("10-huge");
        let read = |head: &str| {
            fs::write(&path, head).unwrap();
            File::options().write(true).open(&path).unwrap().set_len(1 << 40).unwrap();
            read_script(&path).unwrap().map(|content| content.len())
        };
        assert_eq!(read("\x7fELF"), None);
        assert_eq!(read("#!/bin/sh\n"), Some(CONTENT_BYTES_MAX + 2));
    }
}
