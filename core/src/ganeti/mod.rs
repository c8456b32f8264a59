//! Translates the configuration and the runtime files of Ganeti 3.0 and 3.1, for `gnt import ganeti`.
//!
//! The `Source` types are the results. They are stored with jobs, so they hold no secret: the parser skips the values of
//! private OS parameters and DRBD's shared secrets, and no error quotes the file.

mod assessment;
mod cluster;
mod config;
mod disks;
mod extra;
mod guest;
mod instance;
mod networks;
pub(crate) mod params;
pub mod sample;
#[cfg(test)]
mod tests;

pub use assessment::{Assessment, Reason, Verdict};
pub use cluster::{Listed, SourceCluster, SourceNode};
pub use config::{AdminState, GanetiConfig};
pub use disks::{SourceDisk, SourcePool, SourceVolume};
pub use guest::SourceGuest;
pub use instance::{SourceInstance, SourceNic};

/// The first VNC port of a node that is also in a Ganeti cluster. Ganeti assigns VNC and DRBD ports upwards from 11000.
pub const VNC_PORT_FIRST: u16 = 14_000;
