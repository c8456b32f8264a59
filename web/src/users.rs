//! The users file, in Ganeti's format: one line per user, with a password and rights.

use std::{
    collections::HashMap,
    path::PathBuf,
    sync::{Arc, Mutex},
};

use md5::Md5;
use muster_host::{Line, UserFile, UserFileError, error_chain, hex_of, lock};
use muster_proto::transport::Role;
use sha2::{Digest, Sha256};

/// What clients are asked for; it is part of a hashed password.
pub(crate) const REALM: &str = "Ganeti Remote API";

/// Room for over 10,000 users. The file is read for each login.
const FILE_BYTES_MAX: u64 = 1024 * 1024;
/// At most this many bad lines are logged at each change.
const LOGGED_MAX: usize = 100;

/// A users file that cannot be read at all.
#[derive(Debug, thiserror::Error)]
#[error("{}", error_chain(.0))]
pub(crate) struct UsersError(UserFileError);

#[derive(Debug, Clone, PartialEq, Eq)]
enum Password {
    Plain(String),
    /// MD5 of name, realm and password, as `{HA1}` stands for.
    Hashed(String),
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct User {
    password: Password,
    role: Role,
}

/// A digest of the password that a user logged in with; it changes with the password.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Stamp([u8; 32]);

impl User {
    fn stamp(&self) -> Stamp {
        let (Password::Plain(text) | Password::Hashed(text)) = &self.password;
        Stamp(Sha256::digest(text).into())
    }
}

type Known = Arc<HashMap<String, User>>;

/// The users file. Its content is compared at each use, because a copy can keep the old size and modification time.
pub(crate) struct Users {
    path: PathBuf,
    known: Mutex<Option<(UserFile, Known)>>,
}

impl Users {
    pub(crate) fn new(path: PathBuf) -> Self {
        Self { path, known: Mutex::default() }
    }

    /// Whether the file can be used.
    pub(crate) fn check(&self) -> Result<(), UsersError> {
        self.known().map(drop)
    }

    fn known(&self) -> Result<Known, UsersError> {
        let file = match UserFile::read(&self.path, FILE_BYTES_MAX) {
            Err(error) if error.is_missing() => return Ok(Known::default()),
            file => file.map_err(UsersError)?,
        };
        let mut last = lock(&self.known);
        if let Some((read, known)) = &*last
            && *read == file
        {
            return Ok(known.clone());
        }
        let (users, errors) = parse(&file);
        for error in errors.iter().take(LOGGED_MAX) {
            tracing::warn!("skipped a user: {error}");
        }
        let known = Arc::new(users);
        *last = Some((file, known.clone()));
        Ok(known)
    }

    /// What this user may do; `None` for a wrong name or password.
    pub(crate) fn login(&self, name: &str, password: &str) -> Result<Option<(Role, Stamp)>, UsersError> {
        let known = self.known()?;
        let Some(user) = known.get(name) else { return Ok(None) };
        let is_right = match &user.password {
            Password::Plain(right) => are_equal(right, password),
            Password::Hashed(right) => {
                let digest = Md5::digest(format!("{name}:{REALM}:{password}"));
                are_equal(&right.to_ascii_lowercase(), &hex_of(&digest))
            }
        };
        Ok(is_right.then(|| (user.role, user.stamp())))
    }

    /// What a user may do who logged in with this; `None` if he has left, or has another password now.
    pub(crate) fn role_since(&self, name: &str, stamp: Stamp) -> Result<Option<Role>, UsersError> {
        let known = self.known()?;
        Ok(known.get(name).filter(|user| user.stamp() == stamp).map(|user| user.role))
    }
}

/// Takes the same time wherever they differ.
fn are_equal(one: &str, other: &str) -> bool {
    Sha256::digest(one) == Sha256::digest(other)
}

/// Returns the users, and an error for each line that was skipped. A user's last line counts.
fn parse(file: &UserFile) -> (HashMap<String, User>, Vec<UserFileError>) {
    let (mut users, mut errors) = (HashMap::new(), Vec::new());
    for line in file.lines() {
        match user_of(line) {
            Ok(Some(user)) => drop(users.insert(line.first_word().to_owned(), user)),
            Ok(None) => errors.push(line.error("it has no password; the format is: name password rights")),
            Err(error) => {
                // It may have been meant to take rights away, so no earlier line counts in its place.
                users.remove(line.first_word());
                errors.push(error);
            }
        }
    }
    (users, errors)
}

/// Parses a line; `None` for one with a single word, which Ganeti skips.
fn user_of(line: Line<'_>) -> Result<Option<User>, UserFileError> {
    let mut words = line.content_after(2)?.split_whitespace().skip(1);
    let Some(password) = words.next() else { return Ok(None) };
    let rights: Vec<&str> = words.collect();
    let is_rights = |word: &str| matches!(role_of(&[word]), Ok(Some(_)));
    // `carol write` and `carol read, write` lack the password, and anyone could guess the word in its place.
    if is_rights(password) && (rights.is_empty() || password.ends_with(',')) {
        return Err(line.error("it has rights but no password; the format is: name password rights"));
    }
    let role = role_of(&rights).map_err(|why| line.error(why))?.unwrap_or(Role::Reader);
    Ok(Some(User { password: password_of(password).map_err(|why| line.error(why))?, role }))
}

/// Returns the highest of the rights, which are separated by commas or blanks.
fn role_of(words: &[&str]) -> Result<Option<Role>, &'static str> {
    let rights = words.iter().flat_map(|word| word.split(',')).filter(|right| !right.is_empty());
    let roles = rights.map(|right| match right.to_ascii_lowercase().as_str() {
        "read" => Ok(Role::Reader),
        "write" => Ok(Role::Operator),
        "admin" => Ok(Role::Admin),
        // The word is not repeated: it may be the second half of a password.
        _ => Err("the rights after the password must be read, write or admin"),
    });
    Ok(roles.collect::<Result<Vec<_>, _>>()?.into_iter().max())
}

fn password_of(text: &str) -> Result<Password, String> {
    let Some((scheme, rest)) = text.strip_prefix('{').and_then(|text| text.split_once('}')) else {
        return Ok(Password::Plain(text.to_owned()));
    };
    match scheme.to_ascii_uppercase().as_str() {
        "CLEARTEXT" => Ok(Password::Plain(rest.to_owned())),
        "HA1" if rest.len() == 32 && rest.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
            Ok(Password::Hashed(rest.to_owned()))
        }
        "HA1" => Err("{HA1} must be followed by 32 hexadecimal digits".to_owned()),
        _ => Err(format!("unknown password scheme {{{scheme}}}; use {{CLEARTEXT}} or {{HA1}}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn users(text: &str) -> (tempfile::TempDir, Users) {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("users"), text).unwrap();
        let users = Users::new(folder.path().join("users"));
        (folder, users)
    }

    #[test]
    fn a_user_has_the_rights_of_his_line() {
        // echo -n 'dave:Ganeti Remote API:secret' | md5sum
        let hash = "d88aacf4bdd227cca786b687ac874862";
        let text = format!(
            "# people\n\nalice one\nbob {{cleartext}}two write\ncarol three read,admin\ndave {{HA1}}{hash} write\n"
        );
        let (_folder, users) = users(&text);
        for (name, password, role) in [
            ("alice", "one", Some(Role::Reader)),
            ("alice", "two", None),
            ("alice", "", None),
            ("nobody", "one", None),
            ("bob", "two", Some(Role::Operator)),
            ("bob", "{cleartext}two", None),
            ("carol", "three", Some(Role::Admin)),
            ("dave", "secret", Some(Role::Operator)),
            ("dave", hash, None),
        ] {
            assert_eq!(users.login(name, password).unwrap().map(|(role, _)| role), role, "{name} {password}");
        }
    }

    fn role(users: &Users, name: &str, password: &str) -> Option<Role> {
        users.login(name, password).unwrap().map(|(role, _)| role)
    }

    #[test]
    fn lines_are_read_as_people_write_them() {
        let (folder, users) = users("");
        let text = b"\xef\xbb\xbfalice one write\r\n# M\xfcller\r\nbob two Read, WRITE # M\xfcller \r\n\
            carol #three admin\ndave old admin\ndave new\ndave\n";
        std::fs::write(folder.path().join("users"), text).unwrap();
        assert_eq!(role(&users, "alice", "one"), Some(Role::Operator));
        assert_eq!(role(&users, "bob", "two"), Some(Role::Operator));
        assert_eq!(role(&users, "carol", "#three"), Some(Role::Admin));
        assert_eq!((role(&users, "dave", "old"), role(&users, "dave", "new")), (None, Some(Role::Reader)));
    }

    #[test]
    fn a_bad_line_is_named_and_affects_only_its_user() {
        for (lines, why) in [
            (&b"\nalice"[..], "it has no password"),
            (b"\nalice write", "rights but no password"),
            (b"\nalice read, write", "rights but no password"),
            (b"alice one admin\nalice one rite", "must be read, write or admin"),
            (b"\nalice {sha}one", "unknown password scheme {sha}"),
            (b"\nalice {HA1}one", "32 hexadecimal digits"),
            (b"\nalice m\xfcller write", "invalid UTF-8"),
        ] {
            let file = UserFile::decode("users".as_ref(), [lines, b"\nbob two write"].concat()).unwrap();
            let (users, errors) = parse(&file);
            assert_eq!(users.keys().collect::<Vec<_>>(), ["bob"]);
            let [error] = &errors[..] else { panic!("{errors:?}") };
            let error = error.to_string();
            assert!(error.starts_with("users, line 2: ") && error.contains(why), "{error}");
        }
    }

    #[test]
    fn a_change_counts_although_size_and_modification_time_are_the_same() {
        let (folder, users) = users("alice one write\n");
        assert_eq!(role(&users, "alice", "one"), Some(Role::Operator));
        let path = folder.path().join("users");
        let modified = path.metadata().unwrap().modified().unwrap();
        std::fs::write(&path, "carol two write\n").unwrap();
        std::fs::File::options().write(true).open(&path).unwrap().set_modified(modified).unwrap();
        assert_eq!(
            (role(&users, "alice", "one"), role(&users, "carol", "two")),
            (None, Some(Role::Operator))
        );
    }

    #[test]
    fn a_huge_file_is_refused_by_its_size() {
        let (folder, users) = users("");
        std::fs::File::create(folder.path().join("users")).unwrap().set_len(100 << 20).unwrap();
        assert!(
            users
                .check()
                .unwrap_err()
                .to_string()
                .ends_with("users is larger than the limit of 1048576 bytes")
        );
    }
}
