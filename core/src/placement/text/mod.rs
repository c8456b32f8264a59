//! Ganeti's text format, which `hbal -t` reads and `hbal -S` writes.
//!
//! It has five sections, separated by one empty line each: groups, nodes, instances, cluster tags and policies.
//!
//! ```text
//! name|uuid|allocation policy|tags|networks
//! name|memory|host's memory|free memory|disk|free disk|CPUs|role|group|spindles|tags|exclusive|free spindles|host's CPUs|speed
//! name|memory|disk|vCPUs|status|auto_balance|primary|secondary|template|tags|spindle use|spindles|forthcoming
//! tag
//! group, or nothing for the cluster|standard size|min;max|templates|vCPU ratio|spindle ratio
//! ```
//!
//! Spindles and CPU speeds are not modelled: they are ignored when read, and written so that they do not affect the score.

mod read;
mod write;

pub use read::{TextError, read};
pub use write::write;

use crate::ipolicy::Limit;

/// The order of the values in a size.
const SPEC: [Limit; 6] = [
    Limit::MemorySize,
    Limit::CpuCount,
    Limit::DiskSize,
    Limit::DiskCount,
    Limit::NicCount,
    Limit::SpindleUse,
];
