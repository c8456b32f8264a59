//! Storage for the call journal: a trait, and an implementation with one append-only file.

mod file;
mod line;
mod per_call_files;

use muster_host::{FileError, FormatError};

use crate::call_id::CallId;

pub use file::FileStore;

/// An error of the call storage.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum StoreError {
    /// A file or the directory.
    #[error(transparent)]
    File(#[from] FileError),
    /// A newer release wrote the journal.
    #[error(transparent)]
    Format(#[from] FormatError),
    /// A value has no form as text.
    #[error("could not encode a record")]
    Encode(#[source] serde_json::Error),
}

/// The stored form of a call.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StoredCall {
    pub id: CallId,
    pub record: String,
    /// Length of the answer, if it has one.
    pub answer_bytes: Option<u64>,
}

/// Storage of the call journal. What is written survives the end of the daemon at once, and a loss of power after
/// [`CallStore::sync`]. A record and an answer are one line each.
pub trait CallStore {
    /// All calls, without their answers; read once, at the start.
    ///
    /// # Errors
    /// When they can't be read.
    fn calls(&self) -> Result<Vec<StoredCall>, StoreError>;

    /// Writes the record of a call, and forgets what was kept of it before.
    ///
    /// # Errors
    /// When that fails; the record may then be damaged.
    fn write_record(&self, id: &CallId, record: &str) -> Result<(), StoreError>;

    /// Adds the answer to the record, wholly or not at all.
    ///
    /// # Errors
    /// When that fails.
    fn write_answer(&self, id: &CallId, answer: &str) -> Result<(), StoreError>;

    /// Reads the answer; `None` if there is none.
    ///
    /// # Errors
    /// When it can't be read.
    fn read_answer(&self, id: &CallId) -> Result<Option<String>, StoreError>;

    /// Makes what was written of a call durable.
    ///
    /// # Errors
    /// When that fails.
    fn sync(&self, id: &CallId) -> Result<(), StoreError>;

    /// Removes a call; it may be missing.
    ///
    /// # Errors
    /// When it can't be removed.
    fn remove(&self, id: &CallId) -> Result<(), StoreError>;
}
