//! An overlay layer of changed files, with a directory for each part of the machine.

use std::{
    ffi::OsStr,
    fs::{self, File},
    io::{self, Read},
    os::unix::{
        ffi::OsStrExt,
        fs::{PermissionsExt, chown, symlink},
    },
    path::{Path, PathBuf},
};

use muster_core::rehearse::{Entry, State};
use rustix::fs::{CWD, FileType, Mode, mknodat};

use crate::{
    contents::Contents,
    machine::{Attributes, Part},
};

/// For directories that nobody describes.
const DIRECTORY: Attributes = Attributes { mode: 0o755, owner: (0, 0) };

#[derive(Debug)]
pub(crate) struct Layer<'a> {
    top: &'a Path,
    parts: &'a [Part],
}

impl<'a> Layer<'a> {
    pub(crate) fn new(top: &'a Path, parts: &'a [Part]) -> Self {
        Layer { top, parts }
    }

    /// The directory that lies over a part, whether it is there or not.
    pub(crate) fn part(&self, part: usize) -> PathBuf {
        self.top.join(part.to_string())
    }

    /// Where a file of the machine is in this layer, if it has it.
    pub(crate) fn place(&self, path: &Path) -> PathBuf {
        let part = self.part_of(path);
        let below = path.strip_prefix(&self.parts[part].at).unwrap_or(Path::new(""));
        // An empty name would add a slash, which asks for a directory.
        if below.as_os_str().is_empty() { self.part(part) } else { self.part(part).join(below) }
    }

    /// The last one is the innermost.
    fn part_of(&self, path: &Path) -> usize {
        self.parts.iter().rposition(|part| path.starts_with(&part.at)).unwrap_or(0)
    }

    /// The same after making the directories above it, as `attributes` knows them; `None` where something else is in their place.
    pub(crate) fn make_place(
        &self,
        path: &Path,
        attributes: &dyn Fn(&Path) -> Option<Attributes>,
    ) -> io::Result<Option<PathBuf>> {
        let part = &self.parts[self.part_of(path)];
        let mut above: Vec<&Path> = path.ancestors().skip(1).collect();
        above.retain(|dir| dir.starts_with(&part.at));
        above.reverse();
        for dir in above {
            let place = self.place(dir);
            match fs::symlink_metadata(&place) {
                Ok(metadata) if metadata.is_dir() => {}
                Ok(_) => return Ok(None),
                Err(_) => {
                    fs::create_dir_all(&place)?;
                    set_attributes(&place, attributes(dir).unwrap_or(DIRECTORY))?;
                }
            }
        }
        Ok(Some(self.place(path)))
    }

    /// Writes what a state says.
    ///
    /// # Errors
    /// When there is no more room, or a content is unknown.
    pub(crate) fn write(
        &self,
        state: &State,
        contents: &Contents,
        attributes: &dyn Fn(&Path) -> Option<Attributes>,
    ) -> io::Result<()> {
        for (path, entry) in &state.0 {
            // What was below a directory that is gone, or is a file now, went with it.
            if let Some(place) = self.make_place(path, attributes)? {
                write_entry(&place, entry, contents)?;
            }
        }
        Ok(())
    }
}

fn write_entry(place: &Path, entry: &Entry, contents: &Contents) -> io::Result<()> {
    match entry {
        Entry::Nothing => hide(place),
        Entry::Directory { mode, owner } => {
            fs::create_dir_all(place)?;
            set_attributes(place, Attributes { mode: *mode, owner: *owner })
        }
        Entry::Link { target } => {
            let mut name = Vec::new();
            contents.open(*target)?.read_to_end(&mut name)?;
            symlink(OsStr::from_bytes(&name), place)
        }
        Entry::File { mode, owner, content, appended } => {
            let mut file = File::create(place)?;
            for part in [content].into_iter().chain(appended) {
                io::copy(&mut contents.open(*part)?, &mut file)?;
            }
            set_attributes(place, Attributes { mode: *mode, owner: *owner })
        }
        Entry::Special { kind } => {
            let kind = FileType::from_raw_mode(*kind);
            let is_possible = matches!(kind, FileType::Fifo | FileType::Socket);
            if is_possible { Ok(mknodat(CWD, place, kind, Mode::RUSR | Mode::WUSR, 0)?) } else { Ok(()) }
        }
    }
}

/// Hides what the layers below have at this place.
fn hide(place: &Path) -> io::Result<()> {
    Ok(mknodat(CWD, place, FileType::CharacterDevice, Mode::empty(), 0)?)
}

pub(crate) fn set_attributes(place: &Path, attributes: Attributes) -> io::Result<()> {
    let (user, group) = attributes.owner;
    match chown(place, Some(user), Some(group)) {
        // Without root there is one owner only.
        Err(error) if error.raw_os_error() == Some(libc::EINVAL) => {}
        done => done?,
    }
    fs::set_permissions(place, fs::Permissions::from_mode(attributes.mode))
}
