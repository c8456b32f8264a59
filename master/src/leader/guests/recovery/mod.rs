//! Automatic recovery: the reconciler that notices dead hosts and has their guests started elsewhere.
//!
//! - `silence`: which nodes are suspects, what witnesses say about them, and the brakes. Pure.
//! - `planner`: the jobs to submit, and what everything else waits for. Pure.
//! - `reconciler`: the loop around both. `probes`: its heartbeats and questions to witnesses.
//! - `guards`: the loop that passes the nodes' write guards to the engine.
//! - `readiness`: whether an instance would be recovered now.
//! - `state`: the part that is stored, or shown to clients.
//!
//! Safety does not depend on any of this: the jobs obtain their own proof.

mod guards;
mod planner;
mod probes;
mod readiness;
mod reconciler;
mod silence;
mod state;

pub(crate) use self::{
    guards::run_guards,
    planner::{failover_job, fence_job, in_order, loss_job},
    probes::{await_freeze, check_silent},
    readiness::Readiness,
    reconciler::run,
    state::Recovery,
};
pub use self::{
    planner::{Action, Planner, Situation, Waits},
    silence::{Excuse, OUTAGE_LIMIT, Silences, Testimony},
};
