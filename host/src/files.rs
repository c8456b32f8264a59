//! File and directory helpers whose errors name the action and the path. Small files (keys, records) are replaced
//! atomically: a crash leaves either the old or the new content.

use std::{
    fs::{self, DirBuilder, File, OpenOptions},
    io::{self, Write},
    os::unix::fs::{DirBuilderExt, OpenOptionsExt, PermissionsExt, fchown},
    path::{Path, PathBuf},
};

/// Mode of files that hold a private key.
pub const MODE_PRIVATE: u32 = 0o600;
/// Mode of files that everybody on the host may read.
pub const MODE_PUBLIC: u32 = 0o644;

/// A failed operation on a file or directory.
#[derive(Debug, thiserror::Error)]
#[error("could not {doing} {}", .path.display())]
pub struct FileError {
    doing: &'static str,
    path: PathBuf,
    source: io::Error,
}

impl FileError {
    /// The system's error, by which a caller may decide.
    pub fn kind(&self) -> io::ErrorKind {
        self.source.kind()
    }
}

/// For `map_err`: names what was tried, as in "could not write /a/b", and on what.
pub fn failed<E: Into<io::Error>>(doing: &'static str, path: &Path) -> impl Fn(E) -> FileError {
    move |error| FileError { doing, path: path.to_owned(), source: error.into() }
}

/// Replaces `path` by `content` with the given mode: durable, and whole or not at all.
pub fn write_atomic(path: &Path, content: &[u8], mode: u32) -> Result<(), FileError> {
    replace(path, content, mode, |file| file.sync_all()).map_err(failed("write", path))?;
    sync_dir(folder_of(path))
}

/// Like [`write_atomic`], and sets the owner and the group, if given, before the file gets its name.
pub(crate) fn write_owned(
    path: &Path,
    content: &[u8],
    mode: u32,
    owner: Option<u32>,
    group: Option<u32>,
) -> Result<(), FileError> {
    let keep = |file: &File| fchown(file, owner, group).and_then(|()| file.sync_all());
    replace(path, content, mode, keep).map_err(failed("write", path))?;
    sync_dir(folder_of(path))
}

/// Replaces `path` by `content` with the given mode: whole or not at all for every reader, but a loss of power may take
/// it away or empty it. For what is sent again when it is missing.
pub fn write_whole(path: &Path, content: &[u8], mode: u32) -> Result<(), FileError> {
    replace(path, content, mode, |_| Ok(())).map_err(failed("write", path))
}

/// Reads a small text file that a program wrote. For those that users write, see [`crate::UserFile`].
pub fn read_text(path: &Path) -> Result<String, FileError> {
    fs::read_to_string(path).map_err(failed("read", path))
}

/// Reads a small file; `None` where there is none.
pub fn read_if_there(path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    there(fs::read(path)).map_err(failed("read", path))
}

/// Removes a file, or a link; one that is gone is fine.
pub fn remove_file(path: &Path) -> Result<(), FileError> {
    there(fs::remove_file(path)).map(drop).map_err(failed("remove", path))
}

/// The same, and a loss of power does not bring it back.
pub fn remove_file_durably(path: &Path) -> Result<(), FileError> {
    remove_file(path)?;
    let folder = folder_of(path);
    if folder.exists() { sync_dir(folder) } else { Ok(()) }
}

/// Removes a directory with all that is in it; one that is gone is fine.
pub fn remove_dir(path: &Path) -> Result<(), FileError> {
    there(fs::remove_dir_all(path)).map(drop).map_err(failed("remove", path))
}

/// Makes a directory and those above it, with a mode that the umask does not narrow. The mode of one that is there is the
/// operator's choice and stays.
pub fn make_dir(path: &Path, mode: u32) -> Result<(), FileError> {
    // The last ancestor of a relative path is empty.
    let is_missing = |folder: &&Path| !folder.as_os_str().is_empty() && !folder.is_dir();
    let missing: Vec<&Path> = path.ancestors().take_while(is_missing).collect();
    for folder in missing.into_iter().rev() {
        let made = DirBuilder::new().recursive(true).mode(mode).create(folder);
        made.and_then(|()| fs::set_permissions(folder, fs::Permissions::from_mode(mode)))
            .map_err(failed("create directory", folder))?;
    }
    Ok(())
}

/// Makes a directory and those above it, for this daemon alone.
pub fn make_private_dir(path: &Path) -> Result<(), FileError> {
    DirBuilder::new().recursive(true).mode(0o700).create(path).map_err(failed("create directory", path))
}

/// Makes the names in a directory durable.
pub fn sync_dir(path: &Path) -> Result<(), FileError> {
    File::open(path).and_then(|dir| dir.sync_all()).map_err(failed("sync", path))
}

/// Makes all that was written to the filesystem of a directory durable, with one wait for thousands of files.
pub fn sync_all_below(path: &Path) -> Result<(), FileError> {
    let synced = File::open(path).and_then(|dir| rustix::fs::syncfs(&dir).map_err(io::Error::from));
    synced.map_err(failed("sync", path))
}

/// `None` for what is not there.
fn there<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

pub(crate) fn folder_of(path: &Path) -> &Path {
    match path.parent() {
        Some(folder) if !folder.as_os_str().is_empty() => folder,
        Some(_) | None => Path::new("."),
    }
}

fn replace(
    path: &Path,
    content: &[u8],
    mode: u32,
    keep: impl FnOnce(&File) -> io::Result<()>,
) -> io::Result<()> {
    let folder = folder_of(path);
    let mut name = path.file_name().ok_or(io::ErrorKind::InvalidInput)?.to_owned();
    name.push(".new");
    let temporary = folder.join(name);
    // A file left by a crash may have another mode: start from nothing.
    there(fs::remove_file(&temporary))?;
    let mut file = OpenOptions::new().write(true).create_new(true).mode(mode).open(&temporary)?;
    // The umask may have taken bits away.
    file.set_permissions(fs::Permissions::from_mode(mode))?;
    file.write_all(content)?;
    keep(&file)?;
    fs::rename(&temporary, path)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn directories_that_are_made_have_the_mode_and_others_keep_theirs() {
        let folder = tempfile::tempdir().unwrap();
        fs::set_permissions(folder.path(), fs::Permissions::from_mode(0o700)).unwrap();
        for _ in 0..2 {
            make_dir(&folder.path().join("a/b"), 0o711).unwrap();
        }
        let mode = |name: &str| fs::metadata(folder.path().join(name)).unwrap().permissions().mode() & 0o777;
        assert_eq!([mode(""), mode("a"), mode("a/b")], [0o700, 0o711, 0o711]);
    }

    #[test]
    fn content_and_mode_are_replaced() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("key.pem");
        write_atomic(&path, b"old", MODE_PUBLIC).unwrap();
        fs::write(folder.path().join("key.pem.new"), b"left by a crash").unwrap();
        write_atomic(&path, b"new", MODE_PRIVATE).unwrap();
        assert_eq!(fs::read(&path).unwrap(), b"new");
        assert_eq!(fs::metadata(&path).unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
