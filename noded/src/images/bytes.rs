//! Random access to the bytes of an image, so that the parsers work on files and on memory alike.

use std::{fs::File, io, os::unix::fs::FileExt};

/// A source of bytes at arbitrary offsets.
pub trait ReadAt {
    /// Reads exactly `length` bytes.
    ///
    /// # Errors
    /// When they are not all there.
    fn bytes_at(&self, offset: u64, length: u64) -> io::Result<Vec<u8>>;
}

impl ReadAt for File {
    fn bytes_at(&self, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
        self.read_exact_at(&mut bytes, offset)?;
        Ok(bytes)
    }
}

impl ReadAt for &[u8] {
    fn bytes_at(&self, offset: u64, length: u64) -> io::Result<Vec<u8>> {
        let part = || self.get(usize::try_from(offset).ok()?..)?.get(..usize::try_from(length).ok()?);
        Ok(part().ok_or(io::ErrorKind::UnexpectedEof)?.to_vec())
    }
}

/// Decodes a big-endian number of at most 8 bytes.
pub(super) fn big_endian(bytes: &[u8]) -> u64 {
    bytes.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Decodes a little-endian number of at most 8 bytes.
pub(super) fn little_endian(bytes: &[u8]) -> u64 {
    bytes.iter().rfold(0, |number, byte| number << 8 | u64::from(*byte))
}
