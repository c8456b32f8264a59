//! The simulation of automatic recovery: the real engine, operations and recovery planner, over models of hosts whose
//! guests write all the time. Clocks drift by up to 10 %, and reports and permits may be lost, late or repeated.
//!
//! - `world`: one seed's state, and its loop. `ledger`: the acknowledged writes, and the checks after every event.
//! - `host`, `calls`: a model of the node daemon and QEMU. `master`: elections, and the shell around the real code.
//! - `schedules`: the 18 failure scenarios of `docs/internals/recovery-scenarios.md`. `chaos`: random faults.

mod calls;
mod chaos;
mod host;
mod ledger;
mod master;
mod schedules;
mod world;

pub use self::{
    ledger::{Failure, Promise, WEAKENINGS, Weakening},
    schedules::{SCHEDULES, run},
};
