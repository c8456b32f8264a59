//! The interface through which the rest of the master writes records; the driver's thread owns the store.

use super::batch::Batch;

/// The error for a write while the driver is stopping. Only the next start shows whether the records were written.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("the master is stopping and accepts no more writes")]
pub struct WriteError;

/// A writer that passes records to the owner of the store.
///
/// A write waits its turn behind those before it; its limit is the life of the owner, which ends at the first error of
/// the store.
#[tonic::async_trait]
pub trait RecordWriter: Send + Sync + 'static {
    /// Returns when the batch is durable.
    async fn write(&self, batch: Batch) -> Result<(), WriteError>;
}
