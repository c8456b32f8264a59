//! The mark of a directory in which a read has found damage. The next backup then reads all data of its parent before it builds
//! on it.
//!
//! The mark is an empty file. A backup that has dealt with it writes its own name into it, and removes it when it is published.
//! Damage that is found in between empties it again, and so is left for the next backup.

use std::fs;

use muster_core::names::GenerationName;
use muster_host::{MODE_PRIVATE, error_chain, remove_file, write_atomic};

use super::{
    BackupError, Result,
    directory::{Directory, MANIFEST},
};

pub(super) const SUSPECT: &str = "suspect";

impl Directory {
    pub(super) fn is_suspect(&self) -> bool {
        self.path.join(SUSPECT).exists()
    }

    pub(super) fn mark_suspect(&self) -> Result<()> {
        self.create(SUSPECT)?;
        self.sync()
    }

    /// Notes that a staged generation is about to check its parent.
    pub(super) fn answer_suspicion(&self, name: &GenerationName) -> Result<()> {
        Ok(write_atomic(&self.path.join(SUSPECT), name.as_str().as_bytes(), MODE_PRIVATE)?)
    }

    /// Removes the mark if this generation has answered it.
    pub(super) fn clear_suspicion(&self, name: &GenerationName) -> Result<()> {
        let path = self.path.join(SUSPECT);
        if fs::read(&path).is_ok_and(|answer| answer == name.as_str().as_bytes()) {
            remove_file(&path)?;
        }
        Ok(())
    }

    /// Marks the directory if an error in reading a generation shows damage, and returns the error to report.
    pub(super) fn blame(&self, name: &GenerationName, error: BackupError) -> BackupError {
        if !matches!(error, BackupError::Damaged { .. }) {
            return error;
        }
        // Pruning writes to the image of a generation once it has removed its manifest.
        if !self.path_of(name, MANIFEST).exists() {
            return BackupError::Refused(format!("generation {name} has been pruned or removed meanwhile"));
        }
        if let Err(error) = self.mark_suspect() {
            tracing::warn!(error = error_chain(&error), "could not mark a damaged chain of backups");
        }
        error
    }
}
