//! Finds the changes of a run by comparing its upper layer with the files as they were before.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsString,
    fs::{self, File, Metadata, OpenOptions},
    io::{self, Read},
    os::unix::{
        ffi::OsStrExt,
        fs::{FileTypeExt, MetadataExt, OpenOptionsExt},
    },
    path::{Path, PathBuf},
};

use muster_core::rehearse::{Change, Entry, State};
use rustix::fs::lgetxattr;

use crate::{
    baseline::{Baseline, link_target, reopen},
    contents::Contents,
    failure::{ErrorContext, Failure, PATHS_MAX},
    layer::Layer,
    machine::{Attributes, is_of_kernel},
    watch::AccessLog,
};

/// Marks of a directory that hides the one below: with the machine's rights, and with a user's.
const OPAQUE: [&str; 2] = ["trusted.overlay.opaque", "user.overlay.opaque"];
/// How much of a file is compared at a time.
const COMPARED_BYTES: usize = 64 * 1024;

/// The files before a run: the baseline with a state over it.
pub(crate) struct Before<'a> {
    pub(crate) ground: &'a Baseline,
    pub(crate) state: &'a State,
    /// The state as files.
    pub(crate) layer: Layer<'a>,
}

impl Before<'_> {
    fn open(&self, path: &Path) -> Option<File> {
        for place in path.ancestors() {
            match self.state.0.get(place) {
                Some(Entry::Directory { .. }) if place != path => {}
                Some(Entry::Nothing) => return None,
                Some(_) if place != path => return None,
                Some(_) => {
                    let flags = libc::O_PATH | libc::O_NOFOLLOW;
                    return OpenOptions::new()
                        .read(true)
                        .custom_flags(flags)
                        .open(self.layer.place(path))
                        .ok();
                }
                None => {}
            }
        }
        self.ground.open(path)
    }

    fn metadata(&self, path: &Path) -> Option<Metadata> {
        self.open(path)?.metadata().ok()
    }

    /// What is in a directory, if it is one.
    fn names(&self, dir: &Path) -> BTreeSet<OsString> {
        let mut names = BTreeSet::new();
        if !self.metadata(dir).is_some_and(|metadata| metadata.is_dir()) {
            return names;
        }
        let below = self.ground.open(dir).and_then(|file| {
            fs::read_dir(format!("/proc/self/fd/{}", std::os::fd::AsRawFd::as_raw_fd(&file))).ok()
        });
        names.extend(below.into_iter().flatten().filter_map(|entry| Some(entry.ok()?.file_name())));
        let own = self.state.0.range(dir.to_owned()..).take_while(|(path, _)| path.starts_with(dir));
        for (path, entry) in own.filter(|(path, _)| path.parent() == Some(dir)) {
            let Some(name) = path.file_name() else { continue };
            if *entry == Entry::Nothing {
                names.remove(name);
            } else {
                names.insert(name.to_owned());
            }
        }
        names
    }
}

/// A comparison of the files before and after a run. It stores the contents of changed files.
pub(crate) struct Comparison<'a> {
    pub(crate) before: Before<'a>,
    pub(crate) contents: &'a mut Contents,
    pub(crate) asked: &'a AccessLog,
    pub(crate) changes: BTreeMap<PathBuf, Change>,
}

impl Comparison<'_> {
    /// Looks through the directory that a run wrote to for one part of the machine.
    ///
    /// # Errors
    /// When it can't be read, or there is too much in it.
    pub(crate) fn directory(&mut self, written: &Path, dir: &Path) -> Result<(), Failure> {
        let read = || format!("read what the script wrote to {}", dir.display());
        let after = fs::symlink_metadata(written).doing(read())?;
        self.attributes(dir, &after);
        let names = fs::read_dir(written).and_then(|entries| {
            entries.map(|entry| Ok(entry?.file_name())).collect::<io::Result<BTreeSet<_>>>()
        });
        let names = names.doing(read())?;
        if OPAQUE.iter().any(|mark| lgetxattr(written, *mark, &mut [0; 1]).is_ok()) {
            for gone in self.before.names(dir).difference(&names) {
                self.removed(&dir.join(gone))?;
            }
        }
        for name in names {
            let (written, path) = (written.join(&name), dir.join(&name));
            let metadata = fs::symlink_metadata(&written).doing(read())?;
            if metadata.is_dir() {
                self.directory(&written, &path)?;
            } else if !is_of_kernel(&path) {
                self.file(&written, &path, &metadata)?;
            }
        }
        Ok(())
    }

    /// A directory is in the layer for what is in it, too: then it is as it was.
    fn attributes(&mut self, dir: &Path, after: &Metadata) {
        let before = self.before.metadata(dir).filter(Metadata::is_dir);
        let attributes = Attributes::of(after);
        if before.map(|before| Attributes::of(&before)) != Some(attributes) {
            let Attributes { mode, owner } = attributes;
            self.changes.insert(dir.to_owned(), Change::Put(Entry::Directory { mode, owner }));
        }
    }

    fn file(&mut self, written: &Path, path: &Path, after: &Metadata) -> Result<(), Failure> {
        let kind = after.file_type();
        if kind.is_char_device() && after.rdev() == 0 {
            return self.removed(path);
        }
        // What was in a directory of this name is gone.
        for name in self.before.names(path) {
            self.removed(&path.join(name))?;
        }
        let read = || format!("store what the script wrote to {}", path.display());
        let change = if kind.is_symlink() {
            let target = fs::read_link(written).doing(read())?;
            let before =
                self.before.open(path).filter(|file| file.metadata().is_ok_and(|old| old.is_symlink()));
            let is_same = before.and_then(|link| link_target(&link).ok()).is_some_and(|old| old == target);
            let target = self.contents.keep(target.as_os_str().as_bytes()).doing(read())?;
            (!is_same).then_some(Change::Put(Entry::Link { target }))
        } else if kind.is_file() {
            self.content(written, path, after).doing(read())?
        } else {
            let kind = after.mode() & libc::S_IFMT;
            let before = self.before.metadata(path).map(|old| old.mode() & libc::S_IFMT);
            (before != Some(kind)).then_some(Change::Put(Entry::Special { kind }))
        };
        match change {
            Some(change) => self.note(path, change),
            None => Ok(()),
        }
    }

    fn content(&mut self, written: &Path, path: &Path, after: &Metadata) -> io::Result<Option<Change>> {
        let bytes = fs::read(written)?;
        let attributes = Attributes::of(after);
        if let Some(old) = self.before.open(path)
            && let Ok(metadata) = old.metadata()
            && metadata.is_file()
            && Attributes::of(&metadata) == attributes
            && metadata.len() <= after.len()
            && begins_with(&bytes, reopen(&old)?)?
        {
            let length = usize::try_from(metadata.len()).map_err(io::Error::other)?;
            let added = bytes.get(length..).unwrap_or_default();
            if added.is_empty() {
                return Ok(None);
            }
            if self.asked.appended.contains(path) && !self.asked.replaced.contains(path) {
                return Ok(Some(Change::Append(self.contents.keep(added)?)));
            }
        }
        let Attributes { mode, owner } = attributes;
        let content = self.contents.keep(&bytes)?;
        Ok(Some(Change::Put(Entry::File { mode, owner, content, appended: Vec::new() })))
    }

    /// Notes that nothing is there any more, nor below it.
    fn removed(&mut self, path: &Path) -> Result<(), Failure> {
        if self.before.open(path).is_none() {
            return Ok(());
        }
        for name in self.before.names(path) {
            self.removed(&path.join(name))?;
        }
        self.note(path, Change::Put(Entry::Nothing))
    }

    fn note(&mut self, path: &Path, change: Change) -> Result<(), Failure> {
        if path.to_str().is_none() {
            return Err(Failure::FileName { name: path.display().to_string() });
        }
        self.changes.insert(path.to_owned(), change);
        if self.changes.len() > PATHS_MAX { Err(Failure::TooManyPaths) } else { Ok(()) }
    }
}

/// Whether the bytes begin with all that is in a file.
fn begins_with(bytes: &[u8], mut file: File) -> io::Result<bool> {
    let (mut buffer, mut at) = (vec![0; COMPARED_BYTES], 0);
    loop {
        let count = file.read(&mut buffer)?;
        if count == 0 {
            return Ok(true);
        }
        if bytes.get(at..at + count) != Some(&buffer[..count]) {
            return Ok(false);
        }
        at += count;
    }
}
