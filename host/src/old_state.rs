//! The backup of a state directory that is taken before a migration, to allow a rollback: `DIR.before-VERSION`, next to
//! `DIR`.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::{FileError, VERSION, failed, make_private_dir, remove_dir, sync_all_below, sync_dir};

const MARK: &str = ".before-";

fn with_suffix(directory: &Path, suffix: &str) -> PathBuf {
    let mut path = directory.as_os_str().to_owned();
    path.push(suffix);
    path.into()
}

fn parent(directory: &Path) -> &Path {
    directory.parent().unwrap_or(Path::new("."))
}

/// Copies the entries of a directory that `is_wanted` selects by name, and returns the copy's path. The copy is durable, and
/// appears whole or not at all.
///
/// Call it only while the directory is still in its old format: an earlier copy is replaced.
pub fn keep_old_state(directory: &Path, is_wanted: impl Fn(&str) -> bool) -> Result<PathBuf, FileError> {
    keep_old_state_with(directory, |copy| copy_dir(directory, copy, &is_wanted))
}

/// Returns the path of a directory's copy.
pub fn old_state(directory: &Path) -> PathBuf {
    with_suffix(directory, &format!("{MARK}{VERSION}"))
}

/// Like [`keep_old_state`], but `fill` writes the files into the directory that becomes the copy.
pub fn keep_old_state_with<E: From<FileError>>(
    directory: &Path,
    fill: impl FnOnce(&Path) -> Result<(), E>,
) -> Result<PathBuf, E> {
    let copy = old_state(directory);
    let (partial, replaced) = (with_suffix(&copy, ".partial"), with_suffix(&copy, ".replaced"));
    remove_dir(&partial)?;
    remove_dir(&replaced)?;
    make_private_dir(&partial)?;
    if let Err(error) = fill(&partial).and_then(|()| Ok(sync_all_below(&partial)?)) {
        // The disk may be full, and the old release needs the room.
        remove_dir(&partial).ok();
        return Err(error);
    }
    if copy.exists() {
        fs::rename(&copy, &replaced).map_err(failed("rename", &copy))?;
    }
    fs::rename(&partial, &copy).map_err(failed("rename", &partial))?;
    remove_dir(&replaced)?;
    sync_dir(parent(directory))?;
    Ok(copy)
}

fn copy_dir(from: &Path, to: &Path, is_wanted: &dyn Fn(&str) -> bool) -> Result<(), FileError> {
    make_private_dir(to)?;
    for entry in fs::read_dir(from).map_err(failed("list", from))? {
        let name = entry.map_err(failed("list", from))?.file_name();
        let (source, target) = (from.join(&name), to.join(&name));
        if !is_wanted(&name.to_string_lossy()) {
            continue;
        }
        if source.is_dir() {
            copy_dir(&source, &target, &|_| true)?;
        } else if source.is_file() {
            fs::copy(&source, &target).map_err(failed("write", &target))?;
        }
    }
    Ok(())
}

/// Removes the copies that any release kept of a directory. They hold private keys.
pub fn remove_old_state(directory: &Path) -> Result<(), FileError> {
    let prefix = with_suffix(Path::new(directory.file_name().unwrap_or_default()), MARK);
    let parent = parent(directory);
    for entry in fs::read_dir(parent).map_err(failed("list", parent))? {
        let entry = entry.map_err(failed("list", parent))?;
        if entry.file_name().to_string_lossy().starts_with(&*prefix.to_string_lossy()) {
            remove_dir(&entry.path())?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_copy_replaces_the_earlier_one_and_is_removed_alone() {
        let folder = tempfile::tempdir().unwrap();
        let directory = folder.path().join("node");
        fs::create_dir_all(directory.join("calls/output")).unwrap();
        for name in ["gone", "output", "calls/output/1"] {
            fs::write(directory.join(name), name).unwrap();
        }
        keep_old_state(&directory, |_| true).unwrap();
        fs::remove_file(directory.join("gone")).unwrap();
        let copy = keep_old_state(&directory, |name| name != "output").unwrap();
        assert_eq!(copy, folder.path().join(format!("node.before-{VERSION}")));
        assert_eq!(fs::read_to_string(copy.join("calls/output/1")).unwrap(), "calls/output/1");
        assert_eq!(fs::read_dir(&copy).unwrap().count(), 1);

        remove_old_state(&directory).unwrap();
        let left: Vec<_> = fs::read_dir(folder.path()).unwrap().map(|entry| entry.unwrap().path()).collect();
        assert_eq!(left, [directory]);
    }
}
