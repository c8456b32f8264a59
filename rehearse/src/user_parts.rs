//! The machine's parts for an unprivileged user, who can neither overlay a directory with mounts below it nor change root's files,
//! even in a sandbox. Such directories are rebuilt, with an overlay for each large subdirectory, and the files that the user can
//! read are copied so that the user owns them.

use std::{
    collections::VecDeque,
    fs::{self, File, Metadata},
    io,
    os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt, symlink},
    path::{Path, PathBuf},
};

use rustix::fs::{CWD, FileType, Mode, mknodat};

use crate::{
    baseline::below,
    layer::{Layer, set_attributes},
    machine::{Attributes, Part, is_of_kernel},
    paths::{BASE, FRAME},
};

/// Where scripts of root change things.
const COPIED: [&str; 5] = ["/etc", "/var", "/srv", "/run", "/opt"];
/// Many files in there that only the installation of packages changes, which needs a real root.
const NOT_COPIED: [&str; 3] = ["/var/cache", "/var/lib/apt", "/var/lib/dpkg"];
/// Longer files stay root's.
const COPIED_FILE_BYTES_MAX: u64 = 1 << 20;
const COPIED_BYTES_MAX: u64 = 128 << 20;
const COPIED_FILES_MAX: usize = 50_000;
/// Most overlays of one copy: each takes a quarter of a millisecond.
const PARTS_MAX: usize = 200;
/// A directory with less in it is copied instead.
const SMALL_FILES_MAX: usize = 200;
const SMALL_BYTES_MAX: u64 = COPIED_FILE_BYTES_MAX;

/// The files that could not be copied.
#[derive(Debug, Default)]
pub(crate) struct Missing {
    first: Option<PathBuf>,
    count: usize,
}

impl Missing {
    fn add(&mut self, path: &Path) {
        self.first.get_or_insert_with(|| path.to_owned());
        self.count += 1;
    }

    /// In words, if there is something.
    pub(crate) fn text(&self) -> Option<String> {
        let first = self.first.as_ref()?.display();
        Some(match self.count {
            1 => format!("{first}, which this user cannot copy"),
            count => format!("{count} files and directories that this user cannot copy, including {first}"),
        })
    }
}

/// Builds the directories with mounts below them; all parts, the built ones first.
///
/// # Errors
/// When there is no room.
pub(crate) fn build(mounted: &[PathBuf], missing: &mut Missing) -> io::Result<Vec<Part>> {
    let attributes = Attributes { mode: 0o755, owner: (0, 0) };
    let mut parts = vec![Part { at: "/".into(), lower: FRAME.into(), attributes, is_read_only: false }];
    // Those near the root come first: they count when there are too many.
    let mut waiting = VecDeque::from([PathBuf::from("/")]);
    while let Some(dir) = waiting.pop_front() {
        let place = below(FRAME, &dir);
        fs::create_dir_all(&place)?;
        if is_of_kernel(&dir) {
            continue;
        }
        // A directory may be removed at any moment.
        let Ok(metadata) = fs::metadata(&dir) else { continue };
        let is_above_mount = mounted.iter().any(|mount| *mount != dir && mount.starts_with(&dir));
        if parts.len() >= PARTS_MAX {
            missing.add(&dir);
            continue;
        }
        if !is_above_mount && (mounted.contains(&dir) || !is_small(&dir)) {
            parts.extend(Part::of_machine(dir)?);
            continue;
        }
        set_attributes(&place, own(&metadata))?;
        let Ok(entries) = fs::read_dir(&dir) else {
            missing.add(&dir);
            continue;
        };
        for entry in entries {
            let path = entry?.path();
            match fs::symlink_metadata(&path) {
                Ok(metadata) if metadata.is_dir() => waiting.push_back(path),
                Ok(metadata) => copy_file(&path, &metadata, &below(FRAME, &path), missing)?,
                // It is gone, or hidden.
                Err(_) => {}
            }
        }
    }
    Ok(parts)
}

/// Copies what the user may read and scripts may want to change.
///
/// # Errors
/// When there is no room.
pub(crate) fn copy_for_user(parts: &[Part], missing: &mut Missing) -> io::Result<()> {
    let layer = Layer::new(Path::new(BASE), parts);
    let attributes = |dir: &Path| Some(own(&fs::metadata(dir).ok()?));
    let (mut bytes, mut files) = (0, 0);
    let mut waiting: Vec<PathBuf> = COPIED.iter().map(PathBuf::from).filter(|dir| dir.is_dir()).collect();
    while let Some(dir) = waiting.pop() {
        let Ok(entries) = fs::read_dir(&dir) else {
            missing.add(&dir);
            continue;
        };
        for path in entries.filter_map(|entry| Some(entry.ok()?.path())) {
            let Ok(metadata) = fs::symlink_metadata(&path) else { continue };
            let Some(place) = layer.make_place(&path, &attributes)? else { continue };
            files += 1;
            if files > COPIED_FILES_MAX || bytes > COPIED_BYTES_MAX {
                return Ok(());
            }
            if NOT_COPIED.iter().any(|dir| path == Path::new(dir)) {
                continue;
            }
            if metadata.is_dir() {
                fs::create_dir_all(&place)?;
                set_attributes(&place, own(&metadata))?;
                waiting.push(path);
            } else if metadata.is_file() && metadata.len() <= COPIED_FILE_BYTES_MAX {
                bytes += metadata.len();
                copy_file(&path, &metadata, &place, missing)?;
            }
        }
    }
    Ok(())
}

/// Whether there is so little in a directory that it is copied sooner than mounted. What can't be read counts for nothing.
fn is_small(dir: &Path) -> bool {
    let (mut files, mut bytes) = (0, 0);
    let mut waiting = vec![dir.to_owned()];
    while let Some(dir) = waiting.pop() {
        let entries = fs::read_dir(dir).into_iter().flatten().flatten();
        for (path, metadata) in entries.filter_map(|entry| Some((entry.path(), entry.metadata().ok()?))) {
            files += 1;
            bytes += if metadata.is_file() { metadata.len() } else { 0 };
            if files > SMALL_FILES_MAX || bytes > SMALL_BYTES_MAX {
                return false;
            }
            if metadata.is_dir() {
                waiting.push(path);
            }
        }
    }
    true
}

fn copy_file(path: &Path, metadata: &Metadata, place: &Path, missing: &mut Missing) -> io::Result<()> {
    let kind = metadata.file_type();
    if kind.is_symlink() {
        return symlink(fs::read_link(path)?, place);
    }
    if kind.is_socket() || kind.is_fifo() {
        // Nobody answers there, but a script that asks is heard.
        return Ok(mknodat(
            CWD,
            place,
            FileType::from_raw_mode(metadata.mode()),
            Mode::RUSR | Mode::WUSR,
            0,
        )?);
    }
    if !metadata.is_file() || metadata.len() > COPIED_FILE_BYTES_MAX {
        return Ok(());
    }
    match File::open(path) {
        Ok(mut file) => {
            io::copy(&mut file, &mut File::create(place)?)?;
            fs::set_permissions(place, fs::Permissions::from_mode(own(metadata).mode))
        }
        Err(_) => {
            missing.add(path);
            Ok(())
        }
    }
}

/// The same for somebody who is root in the copy.
fn own(metadata: &Metadata) -> Attributes {
    Attributes { owner: (0, 0), ..Attributes::of(metadata) }
}
