//! The address of a repository, in restic's notation.

use serde::{Deserialize, Serialize};

const BYTES_MAX: usize = 1024;

/// An address without a password, and without anything that restic or ssh could take for an option.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Location(String);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Backend<'a> {
    Directory,
    S3,
    /// With `USER@HOST[:PORT]`.
    Sftp(&'a str),
}

fn is_word(text: &str, punctuation: &str) -> bool {
    let is_allowed = |c: char| c.is_ascii_alphanumeric() || punctuation.contains(c);
    !text.is_empty() && !text.starts_with('-') && text.chars().all(is_allowed)
}

fn backend(text: &str) -> Option<Backend<'_>> {
    let is_host = |host| is_word(host, ".-:[]");
    if let Some(rest) = text.strip_prefix("s3:") {
        let rest = ["https://", "http://"].iter().find_map(|it| rest.strip_prefix(it)).unwrap_or(rest);
        let (host, path) = rest.split_once('/')?;
        return (is_host(host) && is_word(path, "._-/") && !path.starts_with('/')).then_some(Backend::S3);
    }
    if let Some(rest) = text.strip_prefix("sftp:") {
        let (login, path) =
            rest.strip_prefix("//").map_or(rest.split_once(':'), |url| url.split_once('/'))?;
        let (user, host) = login.split_once('@')?;
        return (is_word(user, "._-") && is_host(host) && is_word(path, "._-/"))
            .then_some(Backend::Sftp(login));
    }
    let is_directory = text.starts_with('/') && !text.trim_matches(['/', '.']).is_empty();
    (is_directory && !text.contains(char::is_control)).then_some(Backend::Directory)
}

impl Location {
    pub const EXPECTED: &'static str = "expected s3:https://HOST/BUCKET[/PATH], sftp:USER@HOST:/PATH, \
                                        sftp://USER@HOST:PORT//PATH or /DIRECTORY, without a password";

    pub fn parse(text: &str) -> Option<Self> {
        backend(text).filter(|_| text.len() <= BYTES_MAX).map(|_| Location(text.to_owned()))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    pub fn backend(&self) -> Backend<'_> {
        backend(&self.0).expect("it has been parsed")
    }
}

impl From<Location> for String {
    fn from(location: Location) -> String {
        location.0
    }
}

impl TryFrom<String> for Location {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Self, &'static str> {
        Location::parse(&text).ok_or(Location::EXPECTED)
    }
}
