//! A master candidate's copies of the hook scripts on the hosts that are or were the master (hook rules C1 to C8).
//!
//! ```text
//! node/hook-copies/copies.json      this node's ID as an origin, all origins, and the version that it has of each
//! node/hook-copies/files, lists     contents and lists (HookStore)
//! node/hook-copies/trees/NAME       an origin's working tree, from which its scripts run
//! node/hook-copies/trees/NAME.json  the files that this daemon has put there
//! node/hook-copies-kept/TIME-NAME   files that scripts had changed in a tree when they were to be replaced or removed
//! ```
//!
//! A *version* is a hook set with an origin's scripts, its data files below `lib/`, and facts about the origin. The master
//! carries versions from node to node, and stores none.

mod check;
mod facts;
mod listing;
mod refresh;
mod snapshot;
mod store;
mod tree;

#[cfg(test)]
mod tests;

use muster_core::hooks::SetError;
use muster_host::{FileError, FormatError, HookStoreError, hook_scan::ScanError};

pub(crate) use store::{HeldCopies, HookCopies};

/// An error in reading an origin's files, or in keeping a copy.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CopyError {
    #[error(transparent)]
    File(#[from] FileError),
    #[error(transparent)]
    Format(#[from] FormatError),
    #[error(transparent)]
    Store(#[from] HookStoreError),
    #[error(transparent)]
    Scan(#[from] ScanError),
    #[error(transparent)]
    Set(#[from] SetError),
    /// A request that does not fit this node's state.
    #[error("{0}")]
    Unexpected(&'static str),
}
