//! Names of hook directories.

use muster_core::hooks::HookPhase;
use serde::{Deserialize, Serialize};

/// Longest prefix of a directory name.
const PREFIX_BYTES_MAX: usize = 100;

/// The name of a hook directory, made of an operation's prefix and a phase: never a path.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct DirectoryName(String);

/// An invalid hook directory prefix.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error(
    "invalid hook directory prefix: expected lower-case letters, digits and hyphens, at most 100 characters"
)]
pub struct PrefixError;

impl DirectoryName {
    /// The directory of an operation's prefix in a phase: `node-add` gives `node-add-pre.d` (D1).
    ///
    /// # Errors
    /// When the prefix has other characters, is empty or too long.
    pub fn new(prefix: &str, phase: HookPhase) -> Result<Self, PrefixError> {
        let good = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'-';
        if prefix.is_empty() || prefix.len() > PREFIX_BYTES_MAX || !prefix.bytes().all(good) {
            return Err(PrefixError);
        }
        Ok(DirectoryName(phase.directory(prefix)))
    }

    /// Returns the directory with the same prefix in another phase.
    pub(crate) fn in_phase(&self, phase: HookPhase) -> Option<Self> {
        HookPhase::of_directory(&self.0).map(|(prefix, _)| DirectoryName(phase.directory(prefix)))
    }

    pub(crate) fn as_str(&self) -> &str {
        &self.0
    }
}
