//! The capability to move a running guest's disks to other volumes on its node.

use muster_core::calls::DiskMove;
use uuid::Uuid;

use super::error::HypervisorError;
use crate::{cancel::Cancel, progress::ProgressFn, storage::StorageError};

/// The master's decision about a move.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MoveEnd {
    Commit,
    Abort,
}

/// Calls block, and may be repeated.
pub trait DiskMoves {
    /// Copies the disks while the guest runs, and leaves it paused with identical old and new volumes. `opened` is called
    /// once the guest has the new ones open. `bandwidth` is in MiB/s, or 0. After a failure, the move must be aborted.
    fn start_move(
        &self,
        disks: &DiskMove,
        opened: &dyn Fn() -> Result<(), StorageError>,
        bandwidth: u32,
        tell: ProgressFn<'_>,
        cancel: &Cancel,
    ) -> Result<(), HypervisorError>;

    /// Closes the old or the new volumes, and resumes the guest unless it is paused for another reason too.
    /// Does nothing if it is down or has no such move.
    fn end_move(&self, disks: &DiskMove, end: MoveEnd) -> Result<(), HypervisorError>;

    /// Lists the new volumes of a move that has not ended.
    fn targets(&self, instance: Uuid) -> Vec<Uuid>;
}
