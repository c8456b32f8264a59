//! Random access to the bytes of an image, so that the parsers work on files and on memory alike.

pub use muster_host::read_at::ReadAt;

use super::error::Refusal;

pub(super) const SECTOR_BYTES: u64 = 512;

/// A file of known length. A part beyond its end means that it is truncated.
pub(super) struct Bounded<'a> {
    pub(super) file: &'a dyn ReadAt,
    pub(super) length: u64,
}

impl Bounded<'_> {
    /// Checks that a part lies within the file. `what` names it in the error.
    pub(super) fn require(&self, offset: u64, bytes: u64, what: &'static str) -> Result<(), Refusal> {
        match offset.saturating_add(bytes) {
            needed if bytes > 0 && needed > self.length => {
                Err(Refusal::Truncated { length: self.length, what, needed })
            }
            _ => Ok(()),
        }
    }

    /// Reads a part. The caller bounds `bytes`.
    pub(super) fn read(&self, offset: u64, bytes: u64, what: &'static str) -> Result<Vec<u8>, Refusal> {
        self.require(offset, bytes, what)?;
        Ok(self.file.bytes_at(offset, bytes)?)
    }
}

/// Returns whether `bytes` contain `signature` at `offset`.
pub(super) fn has(bytes: &[u8], offset: usize, signature: &[u8]) -> bool {
    bytes.get(offset..).is_some_and(|rest| rest.starts_with(signature))
}

/// Decodes a big-endian number of at most 8 bytes.
pub(super) fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Decodes a little-endian number of at most 8 bytes.
pub(super) fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte))
}
