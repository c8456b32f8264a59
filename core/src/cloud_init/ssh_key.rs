//! SSH public keys in OpenSSH's one-line format.

use std::fmt;

use base64::{Engine, engine::general_purpose::STANDARD};
use serde::{Deserialize, Serialize};

use super::CloudInitError;

/// Most keys of an instance, and most default keys: the latter are written with every commit.
pub const SSH_KEYS_MAX: usize = 32;
/// Room for an RSA key of 16,384 bits and its comment.
const KEY_BYTES_MAX: usize = 4096;
/// The key types, each with the number of length-prefixed fields in its encoding (RFC 4253, RFC 5656, RFC 8709, and
/// OpenSSH's PROTOCOL.u2f).
const TYPES: [(&str, usize); 7] = [
    ("ssh-ed25519", 2),
    ("ssh-rsa", 3),
    ("ecdsa-sha2-nistp256", 3),
    ("ecdsa-sha2-nistp384", 3),
    ("ecdsa-sha2-nistp521", 3),
    ("sk-ssh-ed25519@openssh.com", 3),
    ("sk-ecdsa-sha2-nistp256@openssh.com", 4),
];

/// An SSH public key: its type, its data and an optional comment, separated by single spaces.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct SshKey(String);

fn invalid(why: &str) -> CloudInitError {
    CloudInitError(format!("not an SSH public key: {why}"))
}

/// Splits a key's encoding into its fields; `None` if it is truncated.
fn fields(mut rest: &[u8]) -> Option<Vec<&[u8]>> {
    let mut fields = Vec::new();
    while !rest.is_empty() {
        let (length, tail) = rest.split_first_chunk()?;
        let (field, tail) = tail.split_at_checked(u32::from_be_bytes(*length).try_into().ok()?)?;
        fields.push(field);
        rest = tail;
    }
    Some(fields)
}

impl SshKey {
    /// Parses one line of a `.pub` file.
    pub fn parse(line: &str) -> Result<Self, CloudInitError> {
        Self::check_single(line)?;
        Self::parse_stored(line)
    }

    /// Refuses a line with a second key, which `cat` makes of a file without a final newline.
    pub fn check_single(line: &str) -> Result<(), CloudInitError> {
        let words = Vec::from_iter(line.split_whitespace());
        // The data starts with the length of the type, whose high bytes are zero.
        let is_key = |pair: &&[&str]| {
            TYPES.iter().any(|(kind, _)| pair[0].ends_with(kind)) && pair[1].starts_with("AAAA")
        };
        if !line.trim().contains('\n') && words.windows(2).filter(is_key).count() > 1 {
            return Err(invalid("the line has a second key; put each key on a line of its own"));
        }
        Ok(())
    }

    /// Parses a key that was accepted earlier, when its comment could be a second key.
    pub fn parse_stored(line: &str) -> Result<Self, CloudInitError> {
        if line.contains("PRIVATE KEY--") || line.starts_with("PuTTY-User-Key-File") {
            return Err(invalid("it is a private key; use the file that ends in .pub"));
        }
        if line.contains("BEGIN SSH2 PUBLIC KEY") {
            return Err(invalid("it is in the RFC 4716 format; convert it with ssh-keygen -i -f FILE"));
        }
        if line.len() > KEY_BYTES_MAX || line.trim().contains(|c: char| c.is_control() && c != '\t') {
            return Err(invalid(&format!("expected one line of at most {KEY_BYTES_MAX} bytes")));
        }
        let words: Vec<&str> = line.split_whitespace().collect();
        let known = TYPES.iter().find(|(kind, _)| words.first() == Some(kind));
        let Some((kind, count)) = known else {
            return Err(invalid(
                "expected a line that starts with a key type such as ssh-ed25519, without options",
            ));
        };
        let data = words.get(1).and_then(|data| STANDARD.decode(data).ok()).unwrap_or_default();
        if !fields(&data).is_some_and(|fields| fields.len() == *count && fields[0] == kind.as_bytes()) {
            return Err(invalid(&format!("the data after {kind} is truncated or damaged")));
        }
        Ok(SshKey(words.join(" ")))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether both are the same key, whatever their comments.
    pub fn is_same_key(&self, other: &SshKey) -> bool {
        self.0.split(' ').take(2).eq(other.0.split(' ').take(2))
    }

    /// Collects keys in order, without duplicates.
    pub fn unique<'a>(keys: impl IntoIterator<Item = &'a SshKey>) -> Vec<SshKey> {
        let mut unique: Vec<SshKey> = Vec::new();
        for key in keys {
            if !unique.iter().any(|known| known.is_same_key(key)) {
                unique.push(key.clone());
            }
        }
        unique
    }

    /// Returns a well-formed Ed25519 key for examples and tests.
    pub fn example(number: u8) -> Self {
        let data = [&b"\0\0\0\x0bssh-ed25519\0\0\0\x20"[..], &[number; 32]].concat();
        SshKey(format!("ssh-ed25519 {} user{number}@example.org", STANDARD.encode(data)))
    }
}

impl fmt::Display for SshKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl TryFrom<String> for SshKey {
    type Error = CloudInitError;
    fn try_from(line: String) -> Result<Self, CloudInitError> {
        SshKey::parse_stored(&line)
    }
}

impl From<SshKey> for String {
    fn from(key: SshKey) -> String {
        key.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn white_space_is_normalised() {
        let key = SshKey::example(1);
        assert_eq!(SshKey::parse(&format!(" {}\r\n", key.as_str().replace(' ', "\t "))), Ok(key));
    }

    #[test]
    fn refusals_name_the_cause_and_not_the_input() {
        let key = SshKey::example(1).0;
        for (line, expected) in [
            ("-----BEGIN OPENSSH PRIVATE KEY-----", "it is a private key"),
            ("---- BEGIN SSH2 PUBLIC KEY ----", "ssh-keygen -i"),
            ("hunter2", "starts with a key type"),
            (&format!("command=\"hunter2\" {key}"), "without options"),
            (&key[..52], "truncated or damaged"),
            (&key.replacen("ssh-ed25519", "ssh-rsa", 1), "truncated or damaged"),
            ("ssh-rsa", "truncated or damaged"),
            (&format!("{key}{key}"), "a second key"),
            (&format!("{key}\n{key}"), "one line"),
            (&format!("{key} {}", "x".repeat(KEY_BYTES_MAX)), "at most 4096 bytes"),
        ] {
            let error = SshKey::parse(line).unwrap_err().to_string();
            assert!(error.contains(expected) && !error.contains("hunter2"), "{line}: {error}");
        }
    }

    #[test]
    fn a_comment_does_not_make_another_key() {
        let keys = [SshKey::example(1), SshKey::example(2), SshKey(SshKey::example(1).0 + " laptop")];
        assert_eq!(SshKey::unique(&keys), keys[..2]);
    }

    #[test]
    fn joined_keys_that_are_stored_still_load() {
        let joined = SshKey::example(1).0 + SshKey::example(2).as_str();
        assert_eq!(serde_json::from_value::<SshKey>(joined.clone().into()).unwrap().0, joined);
    }
}
