//! The shell around the job engine: admission, the driver's thread, and the execution of its effects.

pub(crate) mod admission;
mod allocator;
mod candidate_calls;
pub(crate) mod commits;
pub mod driver_thread;
mod effect_hooks;
mod effects;
pub(crate) mod election_job;
mod master_calls;
