//! Reads and writes, file by file, the directories that are sent to another machine for a rehearsal.

use std::{
    fs::{self, File, OpenOptions},
    io::{self, Read, Write},
    os::unix::fs::{OpenOptionsExt, PermissionsExt, symlink},
    path::{Component, Path},
};

/// Most bytes of all files that go along, and most files: those of a hook set.
pub const SENT_BYTES_MAX: usize = 64 * 1024 * 1024;
const FILES_MAX: usize = 10_000;

/// A file that is sent for a rehearsal, or a part of one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SentFile {
    /// From the directory that it is in.
    pub path: String,
    pub mode: u32,
    /// Where it leads, if it is a link.
    pub link: Option<String>,
    pub bytes: Vec<u8>,
}

/// All files below a directory. Blocks.
///
/// # Errors
/// When one can't be read, or there are too many.
pub fn read_files(dir: &Path) -> io::Result<Vec<SentFile>> {
    let (mut files, mut left) = (Vec::new(), SENT_BYTES_MAX);
    let mut waiting = vec![dir.to_owned()];
    while let Some(place) = waiting.pop() {
        let found = fs::symlink_metadata(&place)?;
        if place == dir || found.is_dir() {
            for entry in fs::read_dir(&place)? {
                waiting.push(entry?.path());
            }
            continue;
        }
        let text = |path: &Path| {
            let name = path.to_str().map(str::to_owned);
            name.ok_or_else(|| io::Error::other(format!("{}: its name is not valid UTF-8", path.display())))
        };
        let mut file = SentFile {
            path: text(place.strip_prefix(dir).map_err(io::Error::other)?)?,
            mode: found.permissions().mode() & 0o7777,
            link: None,
            bytes: Vec::new(),
        };
        if found.is_symlink() {
            file.link = Some(text(&fs::read_link(&place)?)?);
        } else if found.is_file() {
            let limit = u64::try_from(left).map_err(io::Error::other)? + 1;
            File::open(&place)?.take(limit).read_to_end(&mut file.bytes)?;
        } else {
            continue;
        }
        let remaining = left.checked_sub(file.bytes.len()).filter(|_| files.len() < FILES_MAX);
        left = remaining.ok_or_else(|| {
            io::Error::other(format!("{} has more than {FILES_MAX} files or 64 MiB", dir.display()))
        })?;
        files.push(file);
    }
    Ok(files)
}

impl SentFile {
    /// Writes the file below a directory, or adds this part to it. Blocks.
    ///
    /// # Errors
    /// When its path leads out of the directory, or the disk fails.
    pub fn write(&self, top: &Path) -> io::Result<()> {
        let path = Path::new(&self.path);
        if !path.components().all(|part| matches!(part, Component::Normal(_))) {
            return Err(io::Error::other(format!(
                "{} is not a relative path inside the directory",
                path.display()
            )));
        }
        fs::create_dir_all(top)?;
        let mut place = top.to_owned();
        for name in path.parent().into_iter().flat_map(Path::components) {
            place.push(name);
            match fs::symlink_metadata(&place) {
                Ok(found) if found.is_dir() => {}
                // A link could lead anywhere.
                Ok(_) => return Err(io::Error::other(format!("{} is not a directory", place.display()))),
                Err(_) => make_dir(&place)?,
            }
        }
        let place = top.join(path);
        if let Some(target) = &self.link {
            return symlink(target, place);
        }
        let mut options = OpenOptions::new();
        let mut file = options.append(true).create(true).custom_flags(libc::O_NOFOLLOW).open(place)?;
        file.write_all(&self.bytes)?;
        file.set_permissions(fs::Permissions::from_mode(self.mode))
    }
}

/// With the mode that a directory of hooks has, whatever the umask says.
fn make_dir(path: &Path) -> io::Result<()> {
    fs::create_dir(path)?;
    fs::set_permissions(path, fs::Permissions::from_mode(0o755))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn file(path: &str, bytes: &[u8]) -> SentFile {
        SentFile { path: path.to_owned(), mode: 0o754, link: None, bytes: bytes.to_owned() }
    }

    #[test]
    fn a_directory_arrives_as_it_was() {
        let folder = tempfile::tempdir().unwrap();
        let (one, other) = (folder.path().join("one"), folder.path().join("other"));
        let link = SentFile { link: Some("../lib/x".to_owned()), ..file("a-pre.d/20-link", b"") };
        for part in [file("lib/x", b"first,"), file("lib/x", b" second"), file("a-pre.d/10-empty", b"")] {
            part.write(&one).unwrap();
        }
        link.write(&one).unwrap();
        let mut sent = read_files(&one).unwrap();
        sent.iter().for_each(|file| file.write(&other).unwrap());
        assert_eq!(fs::read(other.join("a-pre.d/20-link")).unwrap(), b"first, second");
        sent.sort_by(|one, other| one.path.cmp(&other.path));
        let names: Vec<(&str, u32)> = sent.iter().map(|file| (file.path.as_str(), file.mode)).collect();
        assert_eq!(names, [("a-pre.d/10-empty", 0o754), ("a-pre.d/20-link", 0o777), ("lib/x", 0o754)]);
    }

    #[test]
    fn nothing_is_written_elsewhere() {
        let folder = tempfile::tempdir().unwrap();
        let top = folder.path().join("top");
        SentFile { link: Some("..".to_owned()), ..file("out", b"") }.write(&top).unwrap();
        SentFile { link: Some("../found".to_owned()), ..file("name", b"") }.write(&top).unwrap();
        for path in ["../found", "/found", "out/found", "out/deep/found", "name"] {
            assert!(file(path, b"x").write(&top).is_err(), "{path}");
        }
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
