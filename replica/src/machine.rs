//! The traits that a member's owner implements: the store to which entries are applied.

use std::{io, ops::RangeInclusive, path::Path};

use muster_host::ClusterLevel;

/// The formats of a store's entries and copies.
#[derive(Debug, Clone)]
pub struct Formats {
    /// Those of the members that this member works with.
    pub accepted: RangeInclusive<u32>,
    /// The newest that this member may be sending. Its owner raises it before it commits an entry of a newer format.
    pub sent: ClusterLevel,
}

/// The state machine to which the log is applied. Called by one thread at a time; may block.
///
/// After any error the member ends, and [`State::failed`](crate::State::failed) tells why.
pub trait Machine: Send + 'static {
    fn formats(&self) -> Formats;

    /// As given to the last `apply` or `install` that the store still has; `None` if there was none. A loss of power may take
    /// back what was applied since the last `snapshot`, and a crash what came within the last moment: it is applied again from the
    /// log.
    fn position(&mut self) -> io::Result<Option<Vec<u8>>>;

    /// Applies entries in their order in one transaction, and keeps `position` with them. There may be no entries, only a new
    /// position. Need not be flushed.
    fn apply(&mut self, entries: &[Vec<u8>], position: &[u8]) -> io::Result<()>;

    /// A copy as of now, cheap to make. What was applied up to here must be on the disk when this returns, since the log is
    /// cut up to it.
    fn snapshot(&mut self) -> io::Result<Box<dyn StoreCopy>>;

    /// Puts a received copy in the place of all that there is. It must be on the disk when this returns: the log that led to
    /// it is cut. The file may be moved.
    fn install(&mut self, file: &Path, position: &[u8]) -> io::Result<()>;
}

/// The store as it was when [`Machine::snapshot`] was called, whatever is applied since.
pub trait StoreCopy: Send + Sync {
    /// As given to the last `apply` or `install` that is in this copy.
    fn position(&self) -> Vec<u8>;

    /// Makes a file of it, which `install` will take. Need not be flushed.
    fn write_to(&self, file: &Path) -> io::Result<()>;
}
