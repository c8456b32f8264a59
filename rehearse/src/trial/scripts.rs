//! Selects the scripts to try. Where a set is deployed, these are the scripts that differ from it.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use muster_host::{
    digest_of,
    hook_scan::{Decision, ScanError, Script, scan_with_copies},
};

use super::{HookDirs, Trial, TrialError};

/// The directory of a hook set for what its scripts share.
const LIB: &str = "lib";

/// A script that is tried.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct TriedScript {
    pub(super) directory: String,
    pub(super) script: String,
    /// Where it is; none where it is to go.
    pub(super) path: Option<PathBuf>,
    /// The present one of this name, if it is another.
    pub(super) present: Option<PathBuf>,
}

impl TriedScript {
    pub(super) fn name(&self) -> String {
        format!("{}/{}", self.directory, self.script)
    }
}

impl HookDirs {
    /// The scripts of a directory in their order, each with its file.
    pub(super) fn scripts(&self, directory: &str) -> Result<Vec<(String, PathBuf)>, ScanError> {
        let (own, set) = (self.own.join(directory), self.set.as_ref().map(|set| set.join(directory)));
        let Decision { scripts, .. } = scan_with_copies(&own, set.as_deref(), &self.copies)?;
        let path = |script: &Script| match &script.copy {
            Some(copy) => copy.path(),
            None => set.as_ref().filter(|_| script.from_cluster).unwrap_or(&own).join(&script.name),
        };
        Ok(scripts.iter().map(|script| (script.name.clone(), path(script))).collect())
    }

    /// What the scripts of the cluster's set share: path, digest and mode.
    fn shared(&self) -> BTreeSet<(PathBuf, String)> {
        let mut found = BTreeSet::new();
        if let Some(set) = &self.set {
            collect(&set.join(LIB), Path::new(""), &mut found);
        }
        found
    }
}

fn collect(dir: &Path, below: &Path, found: &mut BTreeSet<(PathBuf, String)>) {
    for entry in fs::read_dir(dir).into_iter().flatten().flatten() {
        let name = below.join(entry.file_name());
        match entry.file_type() {
            Ok(kind) if kind.is_dir() => collect(&entry.path(), &name, found),
            Ok(_) | Err(_) => drop(found.insert((name, content(&entry.path())))),
        }
    }
}

/// What makes a script what it is; links are followed.
fn content(path: &Path) -> String {
    let mode = fs::metadata(path).map_or(0, |file| file.permissions().mode());
    fs::read(path).map_or_else(|error| error.to_string(), |bytes| format!("{mode:o} {}", digest_of(&bytes)))
}

/// The scripts that are tried in the directories of the cases.
pub(super) fn tried(trial: &Trial) -> Result<Vec<TriedScript>, TrialError> {
    let directories: BTreeSet<&str> = trial.cases.iter().map(|on| on.case.directory.as_str()).collect();
    let shares_others = trial.in_use.as_ref().is_some_and(|in_use| in_use.shared() != trial.hooks.shared());
    let mut tried = Vec::new();
    for directory in directories {
        let mut present: BTreeMap<String, PathBuf> = match &trial.in_use {
            Some(in_use) => in_use.scripts(directory)?.into_iter().collect(),
            None => BTreeMap::new(),
        };
        for (script, path) in trial.hooks.scripts(directory)? {
            let before = present.remove(&script);
            let is_of_set = trial.hooks.set.as_ref().is_some_and(|set| path.starts_with(set));
            let is_same = before.as_ref().is_some_and(|before| content(before) == content(&path));
            if !is_same || (is_of_set && shares_others) {
                let directory = directory.to_owned();
                tried.push(TriedScript { directory, script, path: Some(path), present: before });
            }
        }
        let gone = present.into_iter().map(|(script, present)| TriedScript {
            directory: directory.to_owned(),
            script,
            path: None,
            present: Some(present),
        });
        tried.extend(gone);
    }
    if let Some(only) = &trial.only {
        tried.retain(|script| script.name() == *only || script.script == *only);
        if tried.is_empty() {
            return Err(TrialError::NoScript(only.clone()));
        }
    }
    Ok(tried)
}
