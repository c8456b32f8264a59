//! Random access to bytes, so that parsers work on files and on memory alike.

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
