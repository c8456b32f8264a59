//! The cluster's hook set on a node: storage, assembly, checks and atomic activation.
//!
//! ```text
//! node/hooks/files, lists    contents and lists (HookStore)
//! node/hooks/sets/NAME       an assembled set; NAME is its digest, with a numeric suffix if it was rebuilt
//! node/hooks/current         a link to the set that runs use, replaced by one rename
//! node/hooks/previous        a link to the previous set
//! ```
//!
//! A run resolves `current` once, and it and its supervisor hold a shared lock on that directory until the run
//! finishes. A set that neither link points to is removed once it is unlocked.

mod check;
mod lock;
mod sets;

pub(crate) use check::is_there;
pub(crate) use lock::{SetLock, prune_at_start};
pub(crate) use sets::{HookSets, SetInUse};
