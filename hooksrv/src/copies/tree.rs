//! The working tree of an origin: its scripts and data files in the layout of its `hooks_dir` (hook rules C4 and C5).
//!
//! Scripts may write there. A file is therefore replaced only when its source changes, and is set aside first if it is not
//! as this daemon left it. A run holds a shared lock on the tree, which keeps its scripts from being removed. All functions
//! block.

use std::{
    collections::BTreeMap,
    fs::{self, File},
    path::{Path, PathBuf},
};

use muster_core::hooks::{Digest, HookSet, SetEntry};
use muster_host::{
    FileError, FileLock, HookStore, JsonFormat, digest_of, error_chain, failed, hook_scan::names_in,
    make_private_dir, remove_dir, remove_file, wall_clock_ms, write_atomic,
};
use serde::{Deserialize, Serialize};

use super::{CopyError, snapshot::DATA_PREFIX};

const FORMAT: JsonFormat = JsonFormat { version: 1 };
/// Directories of files that were set aside. Each has those of one update or removal.
const KEPT_MAX: usize = 100;
/// Changed files that are named.
const WRITTEN_MAX: usize = 10;

/// A file as this daemon puts it into a tree.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TreeFile {
    digest: Digest,
    mode: u32,
    size: u64,
    is_script: bool,
}

impl TreeFile {
    fn of(entry: &SetEntry, is_script: bool) -> Option<Self> {
        match *entry {
            SetEntry::File { digest, mode, size } => Some(TreeFile { digest, mode, size, is_script }),
            SetEntry::Link { .. } => None,
        }
    }

    fn is_at(&self, place: &Path) -> bool {
        fs::symlink_metadata(place).is_ok_and(|found| found.is_file() && found.len() == self.size)
            && fs::read(place).is_ok_and(|bytes| digest_of(&bytes) == self.digest)
    }
}

/// The files of a tree, by their paths in it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct TreeFiles {
    files: BTreeMap<String, TreeFile>,
}

impl TreeFiles {
    /// Selects these scripts of a version, and the data files of all layers. An earlier layer has precedence.
    pub(super) fn select<'a>(
        scripts: impl Iterator<Item = &'a String>,
        version: &HookSet,
        layers: &[&HookSet],
    ) -> Self {
        let mut files = BTreeMap::new();
        for (index, layer) in layers.iter().enumerate() {
            for (key, entry) in layer.entries() {
                let hides = |upper: &&HookSet| {
                    upper.has(key)
                        || upper.has_below(key)
                        || key.match_indices('/').any(|(end, _)| upper.has(&key[..end]))
                };
                if let Some(path) = key.strip_prefix(DATA_PREFIX)
                    && !layers[..index].iter().any(hides)
                    && let Some(file) = TreeFile::of(entry, false)
                {
                    files.insert(path.to_owned(), file);
                }
            }
        }
        for script in scripts {
            if let Some(file) = version.get(script).and_then(|entry| TreeFile::of(entry, true)) {
                files.insert(script.clone(), file);
            }
        }
        TreeFiles { files }
    }
}

#[derive(Debug)]
pub(super) struct WorkingTree {
    name: String,
    path: PathBuf,
    /// Where changed files are set aside.
    kept_dir: PathBuf,
    placed: TreeFiles,
}

impl WorkingTree {
    /// Opens a tree, which need not exist yet.
    pub(super) fn open(trees_dir: &Path, name: &str, kept_dir: &Path) -> Self {
        let mut tree = WorkingTree {
            name: name.to_owned(),
            path: trees_dir.join(name),
            kept_dir: kept_dir.to_owned(),
            placed: TreeFiles::default(),
        };
        match FORMAT.read::<TreeFiles>(&tree.beside("json")) {
            Ok(placed) if tree.path.is_dir() => tree.placed = placed.unwrap_or_default(),
            Ok(_) => {}
            // All its files then count as changed, so none is lost.
            Err(error) => tracing::warn!(error = error_chain(&error), "cannot read the list of a hook copy"),
        }
        tree
    }

    fn beside(&self, extension: &str) -> PathBuf {
        self.path.with_file_name(format!("{}.{extension}", self.name))
    }

    /// Tells whether a run has scripts of this tree.
    pub(super) fn is_in_use(&self) -> bool {
        File::open(&self.path).is_ok_and(|tree| matches!(FileLock::exclusive(tree), Ok(None)))
    }

    /// Tells whether a file is in place. A script may remove a data file, but a guard that is gone must come back.
    fn has(&self, path: &str, file: &TreeFile) -> bool {
        self.placed.files.get(path) == Some(file) && (!file.is_script || self.path.join(path).exists())
    }

    /// Makes the tree have these files.
    ///
    /// # Errors
    /// When a content is missing, or the disk fails. The next update continues.
    pub(super) fn update(&mut self, wanted: &TreeFiles, store: &HookStore) -> Result<(), CopyError> {
        if !self.path.is_dir() {
            self.placed = TreeFiles::default();
            make_private_dir(&self.path)?;
        }
        let before = self.placed.clone();
        let changed = self.change_files(wanted, store);
        if self.placed != before {
            FORMAT.write(&self.beside("json"), &self.placed)?;
        }
        changed
    }

    fn change_files(&mut self, wanted: &TreeFiles, store: &HookStore) -> Result<(), CopyError> {
        let kept = self.new_kept_path();
        let mut ended = self.placed.files.clone();
        ended.retain(|path, _| !wanted.files.contains_key(path));
        for (path, file) in ended {
            if file.is_script && self.is_in_use() {
                continue;
            }
            self.keep_if_changed(&path, &kept)?;
            remove_file(&self.path.join(&path))?;
            self.placed.files.remove(&path);
        }
        for (path, file) in &wanted.files {
            if self.has(path, file) {
                continue;
            }
            let (staged, place) = (self.beside("staged"), self.path.join(path));
            write_atomic(&staged, &store.read(&file.digest)?, file.mode)?;
            if !file.is_at(&place) {
                self.keep_if_changed(path, &kept)?;
            }
            make_parent(&place)?;
            // One step, because a guard may allow everything while its list is missing.
            fs::rename(&staged, &place).map_err(failed("replace", &place))?;
            self.placed.files.insert(path.clone(), *file);
        }
        Ok(())
    }

    fn is_as_placed(&self, path: &str) -> bool {
        self.placed.files.get(path).is_some_and(|file| file.is_at(&self.path.join(path)))
    }

    fn new_kept_path(&self) -> PathBuf {
        self.kept_dir.join(format!("{}-{}", wall_clock_ms(), self.name))
    }

    /// Gives a file that was changed here a second name below `kept`. A directory is moved there.
    fn keep_if_changed(&self, path: &str, kept: &Path) -> Result<(), FileError> {
        let (place, aside) = (self.path.join(path), kept.join(path));
        let Ok(found) = fs::symlink_metadata(&place) else { return Ok(()) };
        if self.is_as_placed(path) {
            return Ok(());
        }
        make_parent(&aside)?;
        let moved = if found.is_dir() { fs::rename(&place, &aside) } else { fs::hard_link(&place, &aside) };
        moved.map_err(failed("set aside", &place))?;
        self.limit_kept()
    }

    fn limit_kept(&self) -> Result<(), FileError> {
        let mut names = names_in(&self.kept_dir).unwrap_or_default();
        names.sort();
        let surplus = names.len().saturating_sub(KEPT_MAX);
        names[..surplus].iter().try_for_each(|name| remove_dir(&self.kept_dir.join(name)))
    }

    /// Returns the first files that were created or changed here. Empty lock files do not count.
    pub(super) fn written(&self) -> Vec<String> {
        let (mut written, mut pending) = (Vec::new(), vec![PathBuf::new()]);
        while let Some(directory) = pending.pop() {
            let Ok(names) = names_in(&self.path.join(&directory)) else {
                written.push(directory.display().to_string());
                continue;
            };
            for name in names {
                let path = directory.join(name);
                let Ok(found) = fs::symlink_metadata(self.path.join(&path)) else { continue };
                let text = path.to_string_lossy().into_owned();
                let is_lock = found.len() == 0 && text.ends_with(".lock");
                if found.is_dir() {
                    pending.push(path);
                } else if !is_lock && written.len() < WRITTEN_MAX && !self.is_as_placed(&text) {
                    written.push(text);
                }
            }
        }
        written.sort();
        written
    }

    /// Removes the tree, and sets aside what was written there.
    ///
    /// # Errors
    /// When the disk fails.
    pub(super) fn remove(&self) -> Result<(), FileError> {
        if self.written().is_empty() {
            remove_dir(&self.path)?;
        } else {
            for path in self.placed.files.keys().filter(|path| self.is_as_placed(path)) {
                remove_file(&self.path.join(path))?;
            }
            make_private_dir(&self.kept_dir)?;
            fs::rename(&self.path, self.new_kept_path()).map_err(failed("set aside", &self.path))?;
            self.limit_kept()?;
        }
        // An update that failed may have left the last two.
        ["json", "staged", "staged.new"]
            .into_iter()
            .try_for_each(|extension| remove_file(&self.beside(extension)))
    }
}

fn make_parent(path: &Path) -> Result<(), FileError> {
    path.parent().map_or(Ok(()), make_private_dir)
}
