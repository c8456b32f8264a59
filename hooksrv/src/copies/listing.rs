//! Finds the scripts and data files of a `hooks_dir` that follow the master role (hook rule C1). All functions block.

use std::{
    collections::BTreeSet,
    fmt::Display,
    fs,
    os::unix::{ffi::OsStrExt, fs::MetadataExt},
    path::Path,
};

use muster_core::{
    hooks::{SET_ENTRIES_MAX, SkipReason, check_set_path},
    ops::follows_master,
};
use muster_host::{
    error_chain,
    hook_scan::{ScanError, names_in, scan_both, shown},
};

/// Levels of directories, as in a hook set.
const DEPTH_MAX: usize = 32;
/// Entries that are looked at. Links are followed, so a `hooks_dir` may lead to any number.
const SEEN_MAX: usize = 2 * SET_ENTRIES_MAX;
/// Omitted files that are named.
const OMITTED_MAX: usize = 20;
const VERSION_CONTROL: [&str; 5] = [".git", ".hg", ".svn", ".bzr", "CVS"];

/// The files to copy, by their paths below `hooks_dir`.
#[derive(Debug, Default)]
pub(super) struct Listing {
    pub(super) scripts: BTreeSet<String>,
    /// Each with its size, so that the smallest come first.
    pub(super) data: BTreeSet<(u64, String)>,
    /// Directories without a file to copy. A script may still write its log there.
    pub(super) empty_directories: Vec<String>,
    pub(super) omitted: Omitted,
    seen: usize,
}

/// Files that should be copied but are not, each with the reason.
#[derive(Debug, Clone, Default)]
pub(super) struct Omitted(pub(super) Vec<String>);

impl Omitted {
    pub(super) fn add(&mut self, path: &str, why: impl Display) {
        if self.0.len() < OMITTED_MAX {
            self.0.push(format!("{}: {why}", shown(path.as_bytes())));
        }
    }
}

/// Tells whether a name is that of a host's own record, which is no input of a script.
fn stays_on_host(name: &str) -> bool {
    name.ends_with(".log") || name.ends_with(".lock") || VERSION_CONTROL.contains(&name)
}

impl Listing {
    /// Lists the scripts, and with any script the data files.
    ///
    /// # Errors
    /// When a hook directory cannot be read. To go on would make its scripts look deleted.
    pub(super) fn of_origin(root: &Path) -> Result<Self, ScanError> {
        let mut listing = Listing::default();
        for name in names_in(root)? {
            if let Some(directory) = name.to_str()
                && follows_master(directory)
            {
                listing.add_scripts(root, directory)?;
            }
        }
        if !listing.scripts.is_empty() {
            listing.add_data(root, "", &mut Vec::new())?;
        }
        Ok(listing)
    }

    /// Lists the data files alone.
    ///
    /// # Errors
    /// When `root` exists and cannot be read.
    pub(super) fn of_data(root: &Path) -> Result<Self, ScanError> {
        let mut listing = Listing::default();
        listing.add_data(root, "", &mut Vec::new())?;
        Ok(listing)
    }

    fn add_scripts(&mut self, root: &Path, directory: &str) -> Result<(), ScanError> {
        let decision = scan_both(&root.join(directory), None)?;
        let before = self.scripts.len();
        for script in decision.scripts {
            let path = format!("{directory}/{}", script.name);
            if check_set_path(&path).is_ok() {
                self.scripts.insert(path);
            }
        }
        if self.scripts.len() == before {
            return Ok(());
        }
        // A script may source a file beside itself, such as common.sh.
        for skipped in decision.skipped {
            let path = format!("{directory}/{}", skipped.name);
            if matches!(skipped.reason, SkipReason::BadName | SkipReason::NotExecutable)
                && !stays_on_host(&skipped.name)
                && let Ok(found) = fs::metadata(root.join(&path))
                && found.is_file()
            {
                self.data.insert((found.len(), path));
            }
        }
        Ok(())
    }

    /// Adds the files of a directory. `below` is empty or ends with a slash; `above` has the devices and inodes on its way.
    fn add_data(&mut self, root: &Path, below: &str, above: &mut Vec<(u64, u64)>) -> Result<(), ScanError> {
        let mut names = names_in(&root.join(below))?;
        names.sort();
        for name in names {
            let Some(name) = name.to_str() else {
                self.omitted
                    .add(&format!("{below}{}", shown(name.as_bytes())), "its name is not valid UTF-8");
                continue;
            };
            if stays_on_host(name) || (below.is_empty() && name.ends_with(".d")) {
                continue;
            }
            let path = format!("{below}{name}");
            self.seen += 1;
            if self.seen > SEEN_MAX {
                self.omitted.add(&path, format!("it comes after {SEEN_MAX} other entries"));
                break;
            }
            let place = root.join(&path);
            match fs::metadata(&place) {
                Ok(found) if found.is_file() => {
                    self.data.insert((found.len(), path));
                }
                Ok(found) if found.is_dir() => {
                    self.add_directory(root, path, (found.dev(), found.ino()), above)
                }
                Err(error) if fs::symlink_metadata(&place).is_ok() => self.omitted.add(&path, error),
                // A special file, or one that was removed meanwhile.
                Ok(_) | Err(_) => {}
            }
        }
        Ok(())
    }

    fn add_directory(&mut self, root: &Path, path: String, inode: (u64, u64), above: &mut Vec<(u64, u64)>) {
        if above.contains(&inode) || above.len() >= DEPTH_MAX {
            self.omitted
                .add(&path, format!("it contains itself, or is more than {DEPTH_MAX} directories deep"));
            return;
        }
        let before = self.data.len() + self.empty_directories.len();
        above.push(inode);
        if let Err(error) = self.add_data(root, &format!("{path}/"), above) {
            self.omitted.add(&path, error_chain(&error));
        }
        above.pop();
        if self.data.len() + self.empty_directories.len() == before {
            self.empty_directories.push(path);
        }
    }
}
