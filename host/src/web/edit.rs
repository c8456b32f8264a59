//! Changes to the users file. They are atomic, and keep the file's owner, its mode and all other lines.

use std::{
    fs::{self, File},
    io::{self, Read},
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
};

use encoding_rs::UTF_8;

use super::users::{USERS_BYTES_MAX, User, parse_users};
use crate::{
    FileError, FileLock, MODE_PRIVATE, UserFile, UserFileError, failed,
    files::{folder_of, write_owned},
    make_dir, take_lock,
};

/// The mode of a new file that the daemon reads through its group.
const MODE_GROUP: u32 = 0o640;

/// The users file, locked against other editors.
#[derive(Debug)]
pub struct UsersEditor {
    path: PathBuf,
    /// `None` if the file does not exist.
    bytes: Option<Vec<u8>>,
    _lock: FileLock,
}

impl UsersEditor {
    /// Locks and reads the file, or the target of a link. Creates its directory if needed.
    ///
    /// # Errors
    /// When the file cannot be read, or stays locked.
    pub fn open(path: &Path) -> Result<Self, UserFileError> {
        let path = match path.is_symlink() {
            true => fs::canonicalize(path).map_err(failed("follow the link", path))?,
            false => path.to_owned(),
        };
        let dir = folder_of(&path);
        make_dir(dir, 0o755)?;
        let take =
            || FileLock::exclusive(File::open(dir)?)?.ok_or(io::Error::from(io::ErrorKind::ResourceBusy));
        let lock = take_lock(take, |error| error.kind() == io::ErrorKind::ResourceBusy);
        let lock = lock.map_err(failed("lock", dir))?;
        let bytes = match File::open(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => None,
            file => {
                let mut bytes = Vec::new();
                let read = file.and_then(|file| file.take(USERS_BYTES_MAX + 1).read_to_end(&mut bytes));
                read.map_err(failed("read", &path))?;
                check_size(&path, &bytes)?;
                Some(bytes)
            }
        };
        Ok(Self { path, bytes, _lock: lock })
    }

    /// Whether the file exists.
    pub fn exists(&self) -> bool {
        self.bytes.is_some()
    }

    /// Decodes the file.
    ///
    /// # Errors
    /// When it is not text.
    pub fn file(&self) -> Result<UserFile, UserFileError> {
        UserFile::decode(&self.path, self.bytes.clone().unwrap_or_default())
    }

    /// Sets or removes a user. A new file is readable by its owner and by `group`.
    ///
    /// # Errors
    /// When the file would become too large or invalid, or cannot be written; it is unchanged then.
    pub fn save(self, name: &str, user: Option<&User>, group: Option<u32>) -> Result<(), UserFileError> {
        let content = replace_user(self.bytes.as_deref().unwrap_or_default(), name, user);
        check_size(&self.path, &content)?;
        // Binary data that has moved to the start of the file would change how all of it is decoded.
        let (mut expected, after) =
            (parse_users(&self.file()?).0, UserFile::decode(&self.path, content.clone())?);
        expected.remove(name);
        expected.extend(user.map(|user| (name.to_owned(), user.clone())));
        if parse_users(&after).0 != expected {
            return Err(after.error_at_key("", "it mixes encodings; save the file as UTF-8"));
        }
        Ok(self.write(&content, group)?)
    }

    fn write(&self, content: &[u8], group: Option<u32>) -> Result<(), FileError> {
        if !self.exists() {
            let mode = if group.is_some() { MODE_GROUP } else { MODE_PRIVATE };
            return write_owned(&self.path, content, mode, None, group);
        }
        let old = self.path.metadata().map_err(failed("read", &self.path))?;
        write_owned(&self.path, content, old.mode() & 0o777, Some(old.uid()), Some(old.gid()))
    }
}

fn check_size(path: &Path, bytes: &[u8]) -> Result<(), UserFileError> {
    if u64::try_from(bytes.len()).is_ok_and(|size| size <= USERS_BYTES_MAX) {
        return Ok(());
    }
    Err(UserFileError::TooLarge { file: path.display().to_string(), bytes_max: USERS_BYTES_MAX })
}

/// Returns a file's content without the lines of `name`, and with one for `user` at the end. UTF-16 becomes UTF-8.
pub fn replace_user(bytes: &[u8], name: &str, user: Option<&User>) -> Vec<u8> {
    let decode = |bytes: &[u8]| UserFile::decode(Path::new(""), bytes.to_vec()).ok();
    let (text, encoding, _) = UTF_8.decode(bytes);
    // Any other file is edited as bytes, so that comments in Latin-1 survive.
    let mut rest = if encoding == UTF_8 { bytes } else { text.as_bytes() };
    let is_end = |byte: &u8| matches!(byte, b'\r' | b'\n');
    let mut content = Vec::new();
    while !rest.is_empty() {
        let end = rest.iter().position(is_end).unwrap_or(rest.len() - 1);
        let line;
        (line, rest) = rest.split_at(end + if rest[end..].starts_with(b"\r\n") { 2 } else { 1 });
        // The line breaks before it keep the decoder from taking its first bytes for the mark of an encoding.
        let decoded = decode(&[b"\n\n", line].concat());
        if !decoded.is_some_and(|file| file.lines().any(|line| line.first_word() == name)) {
            content.extend(line);
        }
    }
    if let Some(user) = user {
        if !content.last().is_none_or(is_end) {
            content.push(b'\n');
        }
        content.extend(user.line(name).bytes().chain(*b"\n"));
    }
    content
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt, symlink};

    use super::*;
    use crate::web::{Password, Rights};

    fn user() -> User {
        User { password: Password::Cleartext("new".into()), rights: Rights::Write }
    }

    #[test]
    fn only_the_users_own_lines_change() {
        let utf16: Vec<u8> = "\u{feff}al old\r\nbo x".encode_utf16().flat_map(u16::to_le_bytes).collect();
        for (before, kept) in [
            (&b""[..], &b""[..]),
            (
                b"\xef\xbb\xbfal old\r\n# M\xfcller\r\n  al\r\nalf x # al\r\n",
                b"# M\xfcller\r\nalf x # al\r\n",
            ),
            (b"bo x\ral {sha}invalid\r#al x\r", b"bo x\r#al x\r"),
            (&utf16, b"bo x\n"),
        ] {
            let after = replace_user(before, "al", Some(&user()));
            assert_eq!(after, [kept, b"al {CLEARTEXT}new write\n"].concat(), "{}", before.escape_ascii());
            assert_eq!(replace_user(&after, "al", None), kept);
        }
    }

    #[test]
    fn a_change_that_would_lock_out_other_users_is_refused() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("users");
        for before in [&b"al x\n\0\0\nbo y\n"[..], b"al x\n\xff\xfe# \nbo y\n"] {
            fs::write(&file, before).unwrap();
            let error = UsersEditor::open(&file).unwrap().save("al", None, None).unwrap_err();
            assert!(error.to_string().ends_with("save the file as UTF-8"), "{error}");
            assert_eq!(fs::read(&file).unwrap(), before);
        }
    }

    #[test]
    fn a_link_and_the_mode_survive_and_a_new_file_is_private() {
        let folder = tempfile::tempdir().unwrap();
        let (file, link) = (folder.path().join("new/users"), folder.path().join("link"));
        let mode = || file.metadata().unwrap().mode() & 0o777;
        UsersEditor::open(&file).unwrap().save("al", Some(&user()), None).unwrap();
        assert_eq!(mode(), 0o600);
        fs::set_permissions(&file, fs::Permissions::from_mode(0o660)).unwrap();
        symlink(&file, &link).unwrap();
        UsersEditor::open(&link).unwrap().save("bo", Some(&user()), None).unwrap();
        assert!(link.is_symlink() && mode() == 0o660);
        assert_eq!(fs::read_to_string(&file).unwrap().lines().count(), 2);
    }
}
