//! The users file, in Ganeti's format: one line per user, with a password and rights.

use std::collections::BTreeMap;

use clap::ValueEnum;

use super::password::Password;
use crate::{Line, UserFile, UserFileError};

/// Room for several thousand users. The file is read for each login.
pub const USERS_BYTES_MAX: u64 = 1024 * 1024;
const NAME_BYTES_MAX: usize = 64;

/// A user's rights; each level includes the lower ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Rights {
    Read,
    Write,
    Admin,
}

impl Rights {
    /// Returns the word in the users file.
    pub fn as_str(self) -> &'static str {
        match self {
            Rights::Read => "read",
            Rights::Write => "write",
            Rights::Admin => "admin",
        }
    }
}

/// An entry of the users file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    pub password: Password,
    pub rights: Rights,
}

impl User {
    /// Returns the user's line, without its end.
    pub(super) fn line(&self, name: &str) -> String {
        let scheme = self.password.scheme().to_ascii_uppercase();
        format!("{name} {{{scheme}}}{} {}", self.password.text(), self.rights.as_str())
    }
}

/// Checks the name of a new user. It must fit the file's format, HTTP basic authentication and a job's record.
///
/// # Errors
/// Says what a name consists of.
pub fn check_user_name(name: &str) -> Result<(), String> {
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._@-".contains(&byte);
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && name.bytes().all(is_allowed) {
        return Ok(());
    }
    Err(format!("a user name has 1 to {NAME_BYTES_MAX} characters: ASCII letters, digits and . _ @ -"))
}

/// Returns the users, and an error for each line that was skipped. A user's last line counts.
pub fn parse_users(file: &UserFile) -> (BTreeMap<String, User>, Vec<UserFileError>) {
    let (mut users, mut errors) = (BTreeMap::new(), Vec::new());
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
    let is_rights = |word: &str| matches!(rights_of(&[word]), Ok(Some(_)));
    // `carol write` and `carol read, write` lack the password, and anyone could guess the word in its place.
    if is_rights(password) && (rights.is_empty() || password.ends_with(',')) {
        return Err(line.error("it has rights but no password; the format is: name password rights"));
    }
    let rights = rights_of(&rights).map_err(|why| line.error(why))?.unwrap_or(Rights::Read);
    Ok(Some(User { password: Password::parse(password).map_err(|why| line.error(why))?, rights }))
}

/// Returns the highest of the rights, which are separated by commas or blanks.
fn rights_of(words: &[&str]) -> Result<Option<Rights>, &'static str> {
    let words = words.iter().flat_map(|word| word.split(',')).filter(|word| !word.is_empty());
    let rights: Result<Vec<_>, _> = words.map(|word| Rights::from_str(word, true)).collect();
    // The word is not repeated: it may be the second half of a password.
    Ok(rights.map_err(|_| "the rights after the password must be read, write or admin")?.into_iter().max())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_bad_line_is_named_and_affects_only_its_user() {
        for (lines, why) in [
            (&b"\nalice"[..], "it has no password"),
            (b"\nalice write", "rights but no password"),
            (b"\nalice read, write", "rights but no password"),
            (b"alice one admin\nalice one rite", "must be read, write or admin"),
            (b"\nalice {sha}one", "unknown password scheme {sha}"),
            (b"\nalice {HA1}one", "32 hexadecimal digits"),
            (b"\nalice {ARGON2}one", "must be followed by a hash like"),
            (b"\nalice {ARGON2}$argon2id$v=19$m=8,t=1,p=1$c2FsdHNhbHQ", "must be followed by a hash like"),
            (
                b"\nalice {ARGON2}$argon2id$v=19$m=4000000,t=1,p=1$c2FsdHNhbHQ$c2FsdHNhbHRzYWx0",
                "exceeds the limits",
            ),
            (b"\nalice m\xfcller write", "invalid UTF-8"),
        ] {
            let file = UserFile::decode("users".as_ref(), [lines, b"\nbob two write"].concat()).unwrap();
            let (users, errors) = parse_users(&file);
            assert_eq!(users.keys().collect::<Vec<_>>(), ["bob"]);
            let [error] = &errors[..] else { panic!("{errors:?}") };
            let error = error.to_string();
            assert!(error.starts_with("users, line 2: ") && error.contains(why), "{error}");
        }
    }
}
