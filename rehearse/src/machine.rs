//! Splits the machine's files into parts. An overlay covers only one file system, so each mount gets its own.

use std::{
    fs::{self, Metadata},
    io,
    os::unix::{ffi::OsStringExt, fs::MetadataExt},
    path::{Path, PathBuf},
};

use muster_host::mounts::MountInfo;
use rustix::fs::{AtFlags, CWD, StatVfsMountFlags, StatxFlags, statvfs, statx};

/// What the kernel makes up; a copy has its own.
const KERNEL_DIRS: [&str; 3] = ["/proc", "/sys", "/dev"];

/// A directory tree on one file system.
#[derive(Debug, Clone)]
pub(crate) struct Part {
    /// Where it is.
    pub(crate) at: PathBuf,
    /// Where its files are taken from.
    pub(crate) lower: PathBuf,
    pub(crate) attributes: Attributes,
    /// Nothing can be written there in earnest either.
    pub(crate) is_read_only: bool,
}

impl Part {
    /// A directory of the machine as it is; `None` if it has been removed, which also ends what was mounted there.
    ///
    /// # Errors
    /// When it can't be looked at.
    pub(crate) fn of_machine(at: PathBuf) -> io::Result<Option<Self>> {
        let look = || -> io::Result<_> {
            let attributes = Attributes::of(&fs::metadata(&at)?);
            Ok((attributes, statvfs(&at)?.f_flag.contains(StatVfsMountFlags::RDONLY)))
        };
        match look() {
            Ok((attributes, is_read_only)) => {
                Ok(Some(Part { lower: at.clone(), at, attributes, is_read_only }))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Ignores an error that comes from the directory's being removed meanwhile: it is empty in the copy then.
    pub(crate) fn unless_gone<E>(&self, result: Result<(), E>) -> Result<(), E> {
        if self.lower.exists() { result } else { Ok(()) }
    }
}

/// Mode and owner of a directory.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Attributes {
    pub(crate) mode: u32,
    pub(crate) owner: (u32, u32),
}

impl Attributes {
    pub(crate) fn of(metadata: &Metadata) -> Self {
        Attributes { mode: metadata.mode() & 0o7777, owner: (metadata.uid(), metadata.gid()) }
    }
}

/// Where the machine's file systems are mounted, those above others first; without the root, and without hidden ones.
///
/// # Errors
/// When the system does not name them.
pub(crate) fn mounts() -> io::Result<Vec<PathBuf>> {
    let mut points = Vec::new();
    for MountInfo { mnt_id, mount_point, .. } in muster_host::mounts::read()? {
        if mount_point == Path::new("/") || is_of_kernel(&mount_point) {
            continue;
        }
        if mount_of(&mount_point).is_ok_and(|visible| u64::try_from(mnt_id) == Ok(visible)) {
            points.push(mount_point);
        }
    }
    points.sort_by_key(|point| point.components().count());
    Ok(points)
}

/// All places where something is mounted.
///
/// # Errors
/// When the system does not name them.
pub(crate) fn all_mounts() -> io::Result<Vec<PathBuf>> {
    Ok(muster_host::mounts::read()?.into_iter().map(|mount| mount.mount_point).collect())
}

pub(crate) fn is_of_kernel(path: &Path) -> bool {
    KERNEL_DIRS.iter().any(|dir| path.starts_with(dir))
}

/// The number of the mount that one sees at a path.
fn mount_of(path: &Path) -> io::Result<u64> {
    let flags = AtFlags::SYMLINK_NOFOLLOW | AtFlags::NO_AUTOMOUNT;
    Ok(statx(CWD, path, flags, StatxFlags::MNT_ID)?.stx_mnt_id)
}

/// A path as an option of a mount has it.
pub(crate) fn option_path(path: &Path) -> Vec<u8> {
    let mut escaped = Vec::new();
    for byte in path.to_owned().into_os_string().into_vec() {
        if matches!(byte, b'\\' | b':' | b',') {
            escaped.push(b'\\');
        }
        escaped.push(byte);
    }
    escaped
}
