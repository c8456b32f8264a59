//! The parts that the master's reconcilers share.
//!
//! A reconciler is a loop that compares the nodes' reports with the configuration and submits ordinary jobs for the
//! differences. Each pass has the same steps:
//!
//! 1. Observe: [`fresh_states`] and [`BusyInstances`].
//! 2. Decide, in a pure function. Most passes end here. An instance whose job a filter would hold or reject waits
//!    without taking the turn of another.
//! 3. Confirm: [`ask_again`], then observe and decide once more, because a cached state may predate a job.
//! 4. Submit through a [`Submitter`], and extend the instance's [`Backoff`].

mod backoff;
mod busy;
mod outcome;
mod states;
mod submit;
mod timer;

pub(crate) use self::{
    backoff::{Backoff, RetryPolicy},
    busy::{BusyInstances, occupies},
    outcome::outcome,
    states::{NodeStates, ask_again, fresh_states},
    submit::{Submitter, routine, urgent},
    timer::{Timer, millis},
};
