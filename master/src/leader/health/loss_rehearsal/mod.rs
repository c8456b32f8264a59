//! Rehearsal of an automatic recovery. `loss` runs its jobs on a copy of the configuration, `sandbox` answers their pre hooks,
//! and `run` joins the two.

mod loss;
mod run;
mod sandbox;

pub(crate) use self::run::{blocking_guards, rehearse_loss};
