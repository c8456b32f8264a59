//! Reads within the length of an archive, and the reasons for which one is refused.

use std::io;

use crate::read_at::ReadAt;

/// The reason why a tar archive cannot be listed.
#[derive(Debug, thiserror::Error)]
pub enum TarError {
    #[error("the file is corrupt: {0}")]
    Corrupt(String),
    #[error("the tar archive {0}")]
    Archive(String),
    #[error("{what} has more than {bytes_max} bytes")]
    OverLimit { what: &'static str, bytes_max: u64 },
    #[error("the file is truncated: it has {length} bytes, but {what} needs {needed}; get a complete copy")]
    Truncated { length: u64, what: &'static str, needed: u64 },
    #[error("could not read the tar archive")]
    Read(#[from] io::Error),
}

/// An archive of known length.
pub(super) struct Bounded<'a> {
    pub(super) file: &'a dyn ReadAt,
    pub(super) length: u64,
}

impl Bounded<'_> {
    /// Checks that a part lies within the archive. `what` names it in the error.
    pub(super) fn require(&self, offset: u64, bytes: u64, what: &'static str) -> Result<(), TarError> {
        let needed = offset.saturating_add(bytes);
        if bytes > 0 && needed > self.length {
            return Err(TarError::Truncated { length: self.length, what, needed });
        }
        Ok(())
    }

    /// Reads a part. The caller bounds `bytes`.
    pub(super) fn read(&self, offset: u64, bytes: u64, what: &'static str) -> Result<Vec<u8>, TarError> {
        self.require(offset, bytes, what)?;
        Ok(self.file.bytes_at(offset, bytes)?)
    }
}
