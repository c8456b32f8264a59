//! The secrets of API tokens and sessions. They have 256 random bits, so a fast hash is enough to store them.

use std::io;

use rustix::rand::{GetRandomFlags, getrandom};
use sha2::{Digest, Sha256};

use crate::hex_of;

pub const TOKEN_PREFIX: &str = "muster_";
pub const SESSION_PREFIX: &str = "session_";

/// Returns the secret of a new API token, and its hash.
pub fn new_token() -> io::Result<(String, String)> {
    new_secret(TOKEN_PREFIX)
}

/// Returns the secret of a new session, and its hash.
pub fn new_session() -> io::Result<(String, String)> {
    new_secret(SESSION_PREFIX)
}

pub fn secret_hash(secret: &str) -> String {
    hex_of(&Sha256::digest(secret))
}

/// Draws at most 256 bytes from the kernel.
pub fn random_bytes<const N: usize>() -> io::Result<[u8; N]> {
    let mut random = [0; N];
    if getrandom(&mut random[..], GetRandomFlags::empty())? < N {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(random)
}

fn new_secret(prefix: &str) -> io::Result<(String, String)> {
    let secret = format!("{prefix}{}", hex_of(&random_bytes::<32>()?));
    let hash = secret_hash(&secret);
    Ok((secret, hash))
}
