//! The stored form of write guards. The module `recovery` has their rules.

use serde::{Deserialize, Serialize};

/// The identity of one run of a guarded mirror. Later runs compare as greater.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Guard {
    /// The instance's generation.
    pub generation: u64,
    pub run: u64,
}

/// The masters' record of a replica's latest guard. It only grows, so a late or repeated report changes nothing.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct GuardRecord {
    pub guard: Guard,
    /// Whether a degrade permit has been committed for it.
    pub released: bool,
}
