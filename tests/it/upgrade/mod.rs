//! Upgrades from the released commits. `tests/releases` has what each release wrote, and the scripts that record it.

mod crashes;
mod from_0_2_0;
mod from_0_3_0;
mod from_0_4_0;
mod gate;
mod interface;
mod listings;
mod many_jobs;
mod newer;
pub(crate) mod previous;
mod recorded;
mod removals;
mod rolling;
mod state;

/// The release before Raft, with store format 2.
const BEFORE_RAFT: &str = "5759b74";
/// The first release with Raft, with store format 1.
const FIRST_RAFT: &str = "8560023";
/// Version 0.2.0, with store format 3.
const V0_2_0: &str = "f737f81d";
/// Version 0.3.0, with store format 4.
const V0_3_0: &str = "67e0b052";
/// Version 0.4.0, with store format 5.
const V0_4_0: &str = "3a25e6cf";
const VERSION: &str = env!("CARGO_PKG_VERSION");
