//! The master's view of the mirrors of running guests, and the reconciler that repairs them.
//!
//! The primary node does the mirroring; the configuration records which replicas can be relied on. Where the two
//! differ, a small job reconciles them: OP_INSTANCE_MIRRORS_SETTLE records the mirrors' actual state in the
//! configuration, and OP_INSTANCE_MIRRORS_SYNC re-copies replicas that are out of sync.
//!
//! - [`observed`]: the mirror states that nodes report.
//! - [`losses`]: replicas that are out of sync, which are recorded without a job.
//! - [`decide`]: what an instance needs, as a pure function of those states and the configuration.
//! - [`backoff`]: what was tried, and when it may be retried.
//! - [`guard_turn`]: the one instance whose mirrors are restarted to change their write guards.
//! - [`reconciler`]: the loop.

mod backoff;
mod decide;
mod guard_turn;
mod losses;
mod observed;
mod reconciler;

pub(crate) use self::{
    decide::settle_reason,
    losses::run_loss_recorder,
    observed::{ObservedMirror, ObservedMirrors, degraded, disk_words, mirror_of, mirrors_of},
    reconciler::run,
};
