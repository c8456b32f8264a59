//! The password schemes of the users file: Argon2, and Ganeti's `{HA1}` and `{CLEARTEXT}`.

use argon2::{
    Algorithm, Argon2, Params, Version,
    password_hash::{self, PasswordHasher, PasswordVerifier, phc::PasswordHash},
};
use md5::Md5;
use sha2::{Digest, Sha256};

use crate::hex_of;

/// The HTTP authentication realm, which is part of an `{HA1}` hash.
pub const REALM: &str = "Ganeti Remote API";
/// The longest new password; the console's login form must be able to carry it.
pub const PASSWORD_BYTES_MAX: usize = 512;

/// Limits on the cost that a hash in the file can impose on each login.
const MEMORY_KIB_MAX: u32 = 256 * 1024;
const PASSES_MAX: u32 = 10;

/// A password as the users file stores it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Password {
    Cleartext(String),
    /// The MD5 sum of name, realm and password, in hexadecimal.
    Ha1(String),
    /// A PHC string.
    Argon2(String),
}

impl Password {
    /// Hashes a password with Argon2id and a random salt.
    ///
    /// # Errors
    /// When the system provides no random numbers.
    pub fn hash(password: &str) -> Result<Self, password_hash::Error> {
        Ok(Password::Argon2(Argon2::default().hash_password(password.as_bytes())?.to_string()))
    }

    pub(super) fn parse(word: &str) -> Result<Self, String> {
        let Some((scheme, rest)) = word.strip_prefix('{').and_then(|word| word.split_once('}')) else {
            return Ok(Password::Cleartext(word.to_owned()));
        };
        match scheme.to_ascii_uppercase().as_str() {
            "CLEARTEXT" => Ok(Password::Cleartext(rest.to_owned())),
            "HA1" if rest.len() == 32 && rest.bytes().all(|byte| byte.is_ascii_hexdigit()) => {
                Ok(Password::Ha1(rest.to_owned()))
            }
            "HA1" => Err("{HA1} must be followed by 32 hexadecimal digits".to_owned()),
            "ARGON2" => check_argon2(rest).map(|()| Password::Argon2(rest.to_owned())),
            _ => {
                Err(format!("unknown password scheme {{{scheme}}}; use {{ARGON2}}, {{HA1}} or {{CLEARTEXT}}"))
            }
        }
    }

    /// Returns the scheme's name, in lower case.
    pub fn scheme(&self) -> &'static str {
        match self {
            Password::Cleartext(_) => "cleartext",
            Password::Ha1(_) => "ha1",
            Password::Argon2(_) => "argon2",
        }
    }

    /// Returns the stored text, without the scheme.
    pub fn text(&self) -> &str {
        let (Password::Cleartext(text) | Password::Ha1(text) | Password::Argon2(text)) = self;
        text
    }

    /// Checks a user's password. With Argon2 this computes for tens of milliseconds.
    pub fn verify(&self, name: &str, password: &str) -> bool {
        match self {
            Password::Cleartext(right) => are_equal(right, password),
            Password::Ha1(right) => {
                let digest = Md5::digest(format!("{name}:{REALM}:{password}"));
                are_equal(&right.to_ascii_lowercase(), &hex_of(&digest))
            }
            Password::Argon2(hash) => PasswordHash::new(hash)
                .is_ok_and(|hash| Argon2::default().verify_password(password.as_bytes(), &hash).is_ok()),
        }
    }
}

/// Takes the same time wherever they differ.
fn are_equal(one: &str, other: &str) -> bool {
    Sha256::digest(one) == Sha256::digest(other)
}

/// Checks that a PHC string is whole, and cheap enough to verify at each login.
pub fn check_argon2(text: &str) -> Result<(), String> {
    let is_whole = |hash: &PasswordHash| {
        hash.hash.is_some()
            && Algorithm::try_from(hash.algorithm.as_str()).is_ok()
            && hash.version.is_none_or(|version| Version::try_from(version).is_ok())
    };
    let params = PasswordHash::new(text).ok().filter(is_whole).and_then(|hash| Params::try_from(&hash).ok());
    let params =
        params.ok_or("{ARGON2} must be followed by a hash like $argon2id$v=19$m=19456,t=2,p=1$SALT$HASH")?;
    if params.m_cost() > MEMORY_KIB_MAX || params.t_cost() > PASSES_MAX {
        return Err(format!("the Argon2 hash exceeds the limits m={MEMORY_KIB_MAX} and t={PASSES_MAX}"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_hash_is_salted_argon2id() {
        let (one, other) = (Password::hash("pass word").unwrap(), Password::hash("pass word").unwrap());
        assert!(one.text().starts_with("$argon2id$v=19$m=19456,t=2,p=1$") && one != other, "{one:?}");
        assert!(one.verify("alice", "pass word") && !one.verify("alice", "password"));
    }

    #[test]
    fn a_hash_of_the_reference_implementation_is_accepted() {
        // printf secret | argon2 saltsalt -id -e
        let stored = Password::parse(
            "{argon2}$argon2id$v=19$m=4096,t=3,p=1$c2FsdHNhbHQ$OLeWCvLwvsLRPgRDUFsaPr4TPYfqZKBxQuyYI2VLP2w",
        )
        .unwrap();
        assert!(stored.verify("alice", "secret") && !stored.verify("alice", stored.text()));
    }
}
