//! Reads `hooks_source` into a list of files, and their contents into the hook store. Blocking.

use std::{
    ffi::OsString,
    fs, io,
    io::Read,
    os::unix::fs::PermissionsExt,
    path::{Path, PathBuf},
};

use muster_core::hooks::{
    HookSet, SCRIPTS_COUNTED_MAX, SET_BYTES_MAX, SET_ENTRIES_MAX, SetEntry, SetError, TooManyScripts,
    check_script_count, check_set_path,
};
use muster_host::{HookStore, HookStoreError, make_private_dir, sync_all_below};

/// Directories below one another.
const DEPTH_MAX: usize = 32;
const ANY_EXECUTE: u32 = 0o111;

/// An error in reading `hooks_source`.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub(crate) enum SourceError {
    /// A file or directory can't be read.
    #[error("could not read {}", .path.display())]
    Read {
        path: PathBuf,
        #[source]
        source: io::Error,
    },
    /// A name is no text.
    #[error("{}: its name is not valid UTF-8", .0.display())]
    Name(PathBuf),
    /// A file, or all of them, by the rules for sets.
    #[error(transparent)]
    Set(#[from] SetError),
    #[error(transparent)]
    TooMany(#[from] TooManyScripts),
    /// Something that can't be distributed.
    #[error("{0}: it is not a regular file, a directory or a link")]
    Special(String),
    /// Directories below directories.
    #[error("{0}: it is more than {DEPTH_MAX} directories deep")]
    Deep(String),
    /// The directory has nothing in it: that is a mistake rather than a set.
    #[error("{} contains no files: an empty hook set would remove every guard", .0.display())]
    Empty(PathBuf),
    #[error(transparent)]
    Store(#[from] HookStoreError),
}

/// A walk over the source that checks its limits before any file is read.
struct Walk<'a> {
    root: &'a Path,
    /// Files and links by their path in the set.
    entries: Vec<(String, fs::Metadata)>,
    bytes: u64,
}

/// Reads a directory; its files are durable in the store then, and so is the list.
///
/// # Errors
/// The first thing that is not as it must be, by name.
pub(super) fn read_source(root: &Path, store: &HookStore) -> Result<HookSet, SourceError> {
    make_private_dir(store.dir()).map_err(HookStoreError::from)?;
    let mut walk = Walk { root, entries: Vec::new(), bytes: 0 };
    walk.directory("", 0)?;
    if walk.entries.is_empty() {
        return Err(SourceError::Empty(root.to_owned()));
    }
    let (mut entries, mut bytes) = (Vec::new(), 0);
    for (path, found) in walk.entries {
        let place = root.join(&path);
        let entry = if found.is_symlink() {
            link(&place)?
        } else {
            let content = content(&path, &place, &mut bytes)?;
            let size = u64::try_from(content.len()).unwrap_or(u64::MAX);
            SetEntry::File { digest: store.insert(&content)?, mode: found.permissions().mode(), size }
        };
        entries.push((path, entry));
    }
    let set = HookSet::try_from(entries)?;
    store.insert_list(&set)?;
    sync_all_below(store.dir()).map_err(HookStoreError::from)?;
    Ok(set)
}

/// By name, so that the same mistake is named each time.
fn names_in(path: &Path) -> Result<Vec<OsString>, SourceError> {
    let failed = |source| SourceError::Read { path: path.to_owned(), source };
    let entries = fs::read_dir(path).map_err(failed)?;
    let mut names =
        entries.map(|entry| Ok(entry?.file_name())).collect::<io::Result<Vec<_>>>().map_err(failed)?;
    names.sort();
    Ok(names)
}

impl Walk<'_> {
    fn directory(&mut self, below: &str, depth: usize) -> Result<(), SourceError> {
        if depth > DEPTH_MAX {
            return Err(SourceError::Deep(below.to_owned()));
        }
        let here = self.root.join(below);
        let names = names_in(&here)?;
        if depth == 1 {
            let is_script = |name: &&OsString| {
                fs::metadata(here.join(name))
                    .is_ok_and(|found| found.is_file() && found.permissions().mode() & ANY_EXECUTE != 0)
            };
            check_script_count(below, names.iter().filter(is_script).take(SCRIPTS_COUNTED_MAX + 1).count())?;
        }
        for name in names {
            let place = here.join(&name);
            let name = name.into_string().map_err(|_| SourceError::Name(place.clone()))?;
            let path = if below.is_empty() { name } else { format!("{below}/{name}") };
            self.entry(path, &place, depth)?;
        }
        Ok(())
    }

    fn entry(&mut self, path: String, place: &Path, depth: usize) -> Result<(), SourceError> {
        let failed = |source| SourceError::Read { path: place.to_owned(), source };
        let found = fs::symlink_metadata(place).map_err(failed)?;
        if found.is_dir() {
            // Below a directory that has no good name no path can be good.
            check_set_path(&format!("{path}/x")).map_err(|_| SetError::Path(path.clone()))?;
            return self.directory(&path, depth + 1);
        }
        check_set_path(&path)?;
        if self.entries.len() == SET_ENTRIES_MAX {
            return Err(SetError::TooMany { path }.into());
        }
        if found.is_file() {
            self.bytes = self.bytes.saturating_add(found.len());
        } else if !found.is_symlink() {
            return Err(SourceError::Special(path));
        }
        if self.bytes > SET_BYTES_MAX {
            return Err(SetError::TooLarge { path, bytes: self.bytes }.into());
        }
        self.entries.push((path, found));
        Ok(())
    }
}

fn link(place: &Path) -> Result<SetEntry, SourceError> {
    let target =
        fs::read_link(place).map_err(|source| SourceError::Read { path: place.to_owned(), source })?;
    let target = target.into_os_string().into_string().map_err(|_| SourceError::Name(place.to_owned()))?;
    Ok(SetEntry::Link { target })
}

/// Reads a file and adds its size to `total`. The limit is checked again, because the file may have grown since the walk.
fn content(path: &str, place: &Path, total: &mut u64) -> Result<Vec<u8>, SourceError> {
    let failed = |source| SourceError::Read { path: place.to_owned(), source };
    let mut bytes = Vec::new();
    let file = fs::File::open(place).map_err(failed)?;
    file.take(SET_BYTES_MAX - *total + 1).read_to_end(&mut bytes).map_err(failed)?;
    *total = total.saturating_add(u64::try_from(bytes.len()).unwrap_or(u64::MAX));
    if *total > SET_BYTES_MAX {
        return Err(SetError::TooLarge { path: path.to_owned(), bytes: *total }.into());
    }
    Ok(bytes)
}

#[cfg(test)]
mod tests {
    use muster_host::error_chain;
    use std::os::unix::fs::symlink;

    use super::*;

    fn source(files: &[&str]) -> (tempfile::TempDir, PathBuf, HookStore) {
        let folder = tempfile::tempdir().unwrap();
        let root = folder.path().join("source");
        fs::create_dir(&root).unwrap();
        for file in files {
            let path = root.join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, format!("#!/bin/sh\n# {file}\n")).unwrap();
        }
        let store = HookStore::new(folder.path().join("store"));
        (folder, root, store)
    }

    #[test]
    fn a_directory_is_read_with_its_links_and_modes() {
        let (_folder, root, store) = source(&["a-pre.d/10-x", "lib/common", "lib/deep/er/y"]);
        symlink("../lib/common", root.join("a-pre.d/20-link")).unwrap();
        fs::create_dir(root.join("b-pre.d")).unwrap();
        fs::set_permissions(root.join("a-pre.d/10-x"), fs::Permissions::from_mode(0o6777)).unwrap();
        let set = read_source(&root, &store).unwrap();
        let paths: Vec<&str> = set.entries().map(|(path, _)| path).collect();
        assert_eq!(paths, ["a-pre.d/10-x", "a-pre.d/20-link", "lib/common", "lib/deep/er/y"]);
        assert!(set.canonical().contains("\t755\t"));
        assert!(store.lacking(&set).is_empty());
        assert_eq!(read_source(&root, &store).unwrap(), set);
    }

    #[test]
    fn an_oversize_set_is_refused_before_any_file_is_stored() {
        let (_folder, root, store) = source(&["a-pre.d/10-x", "lib/huge"]);
        fs::File::create(root.join("lib/huge")).unwrap().set_len(1 << 40).unwrap();
        let error = read_source(&root, &store).unwrap_err().to_string();
        assert!(error.starts_with("lib/huge: ") && error.contains("1099511627801 bytes"), "{error}");
        assert_eq!(fs::read_dir(store.dir()).unwrap().count(), 0);
    }

    #[test]
    fn what_can_not_be_distributed_is_named() {
        let refused = |file: &str, words: &str| {
            let (_folder, root, store) = source(&["a-pre.d/10-x", file]);
            let error = error_chain(&read_source(&root, &store).unwrap_err());
            assert!(
                error.starts_with(file.split('/').next().unwrap()) && error.contains(words),
                "{file}: {error}"
            );
        };
        refused("README", "a hook set may contain only scripts in DIRECTORY.d");
        refused("a-pre.d/20-x.sh", "a-pre.d/20-x.sh: a hook set may contain only scripts");
        refused("Bad_dir/x", "Bad_dir: ");
        refused("node_add-pre.d/x", "node_add-pre.d: ");
        let (_folder, root, store) = source(&["a-pre.d/10-x"]);
        symlink("/etc/passwd", root.join("a-pre.d/20-link")).unwrap();
        let error = read_source(&root, &store).unwrap_err().to_string();
        assert!(error.starts_with("a-pre.d/20-link: ") && error.contains("only relative links"), "{error}");
        fs::remove_file(root.join("a-pre.d/20-link")).unwrap();
        rustix::fs::mkfifoat(rustix::fs::CWD, root.join("lib"), rustix::fs::Mode::RUSR).unwrap();
        assert!(read_source(&root, &store).is_err());
        fs::remove_file(root.join("lib")).unwrap();
        fs::create_dir(root.join("lib")).unwrap();
        fs::File::create(root.join("lib/large")).unwrap().set_len(SET_BYTES_MAX).unwrap();
        let error = read_source(&root, &store).unwrap_err().to_string();
        assert!(error.starts_with("lib/large: ") && error.contains("64 MiB"), "{error}");
        let (_folder, root, store) = source(&[]);
        assert!(matches!(read_source(&root, &store), Err(SourceError::Empty(_))));
        assert!(matches!(read_source(&root.join("none"), &store), Err(SourceError::Read { .. })));
    }
}
