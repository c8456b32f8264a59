//! Requests in Ganeti's JSON form, which the remote API and `gnt-instance batch-create` take.
//!
//! Every error is an [`Error::Usage`](crate::Error::Usage) that names the parameter.

pub mod new_instance;
pub mod params;
pub mod settings;

/// Ganeti's default time limit for a clean shutdown.
pub const SHUTDOWN_TIMEOUT_S: u32 = 120;
