//! The baseline of a rehearsal: the machine's files as they are at its start, with the overlays applied.

use std::{
    ffi::{CString, OsString},
    fs::{self, File, Metadata, OpenOptions},
    io,
    os::{
        fd::AsRawFd,
        unix::{
            ffi::OsStrExt,
            fs::{MetadataExt, OpenOptionsExt},
        },
    },
    path::{Path, PathBuf},
};

use muster_core::rehearse::Entry;
use rustix::{
    fs::{Mode, OFlags, ResolveFlags, openat2, readlinkat},
    mount::{MountFlags, mount},
};

use crate::{
    contents::Contents,
    failure::{ErrorContext, Failure},
    layer::{Layer, set_attributes},
    machine::{Attributes, Part, option_path},
    paths::{BASE, GROUND},
};

/// The privileges that the rehearsal runs with.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Privileges {
    /// Those of the machine's root.
    Root,
    /// Those of a user, who is root in a user namespace with nobody else in it.
    User,
}

/// The machine's files at the start of the rehearsal.
#[derive(Debug)]
pub(crate) struct Baseline {
    pub(crate) rights: Privileges,
    pub(crate) parts: Vec<Part>,
    /// The root of the whole, to look things up from.
    root: File,
}

impl Baseline {
    /// Puts the machine together from its parts, with the layer at [`BASE`] over it.
    ///
    /// # Errors
    /// When the kernel can't lay layers over each other.
    pub(crate) fn new(rights: Privileges, parts: Vec<Part>) -> Result<Self, Failure> {
        let base = Layer::new(Path::new(BASE), &parts);
        for (index, part) in parts.iter().enumerate() {
            let dir = base.part(index);
            fs::create_dir_all(&dir)
                .and_then(|()| set_attributes(&dir, part.attributes))
                .doing("create a directory on the tmpfs")?;
            // An overlay without a place to write needs two layers.
            part.unless_gone(mount_overlay(rights, &[&dir, &part.lower], None, &below(GROUND, &part.at)))?;
        }
        let root = OpenOptions::new().read(true).custom_flags(libc::O_PATH).open(GROUND);
        Ok(Baseline { rights, parts, root: root.doing("open the root of the sandbox")? })
    }

    /// The layers of a part, from the highest, under one that a run adds.
    pub(crate) fn layers(&self, part: usize) -> Vec<PathBuf> {
        let base = Layer::new(Path::new(BASE), &self.parts).part(part);
        let is_used = fs::read_dir(&base).is_ok_and(|mut entries| entries.next().is_some());
        let lower = self.parts[part].lower.clone();
        if is_used { vec![base, lower] } else { vec![lower] }
    }

    /// What is at a path; a link on the way is not followed.
    pub(crate) fn open(&self, path: &Path) -> Option<File> {
        let name = path.strip_prefix("/").ok()?;
        let name = if name.as_os_str().is_empty() { Path::new(".") } else { name };
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let resolve = ResolveFlags::NO_SYMLINKS | ResolveFlags::IN_ROOT;
        openat2(&self.root, name, flags, Mode::empty(), resolve).ok().map(File::from)
    }

    pub(crate) fn attributes(&self, dir: &Path) -> Option<Attributes> {
        self.open(dir)?.metadata().ok().filter(Metadata::is_dir).map(|metadata| Attributes::of(&metadata))
    }

    /// What was at a path at the beginning. What can't be read counts as nothing.
    pub(crate) fn entry(&self, path: &Path, contents: &mut Contents) -> Entry {
        let mut entry = |file: &File| {
            let metadata = file.metadata()?;
            let Attributes { mode, owner } = Attributes::of(&metadata);
            Ok::<Entry, io::Error>(if metadata.is_dir() {
                Entry::Directory { mode, owner }
            } else if metadata.is_file() {
                let content = contents.refer_to(&below(GROUND, path))?;
                Entry::File { mode, owner, content, appended: Vec::new() }
            } else if metadata.is_symlink() {
                Entry::Link { target: contents.keep(link_target(file)?.as_bytes())? }
            } else {
                Entry::Special { kind: metadata.mode() & libc::S_IFMT }
            })
        };
        self.open(path).and_then(|file| entry(&file).ok()).unwrap_or(Entry::Nothing)
    }
}

/// Where a link leads that was opened itself.
pub(crate) fn link_target(link: &File) -> io::Result<OsString> {
    let target = readlinkat(link, c"", Vec::new())?;
    Ok(std::ffi::OsStr::from_bytes(target.as_bytes()).to_owned())
}

/// A file that was opened as a place, once more to be read.
pub(crate) fn reopen(place: &File) -> io::Result<File> {
    File::open(format!("/proc/self/fd/{}", place.as_raw_fd()))
}

/// A path of the machine below another directory.
pub(crate) fn below(top: &str, path: &Path) -> PathBuf {
    let relative = path.strip_prefix("/").unwrap_or(path);
    if relative.as_os_str().is_empty() { PathBuf::from(top) } else { Path::new(top).join(relative) }
}

/// Lays layers over each other, the highest first; `writes` are the directories for what is changed and for the kernel's use.
pub(crate) fn mount_overlay(
    rights: Privileges,
    layers: &[&Path],
    writes: Option<(&Path, &Path)>,
    at: &Path,
) -> Result<(), Failure> {
    let layers: Vec<Vec<u8>> = layers.iter().map(|layer| option_path(layer)).collect();
    let mut options = [b"lowerdir=".to_vec(), layers.join(&b':')].concat();
    if let Some((upper, work)) = writes {
        options.extend([&b",upperdir="[..], &option_path(upper), b",workdir=", &option_path(work)].concat());
    }
    options.extend_from_slice(match rights {
        // Whole files and directories: what is changed is read from the layer.
        Privileges::Root => b",redirect_dir=off,metacopy=off,index=off",
        Privileges::User => b",userxattr",
    });
    let options =
        CString::new(options).map_err(io::Error::other).doing("build the list of overlay layers")?;
    mount("overlay", at, "overlay", MountFlags::empty(), &*options)
        .doing(format!("mount an overlay on {} (kernel module \"overlay\")", at.display()))
}
