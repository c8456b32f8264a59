//! The tasks that derive problems and guest events from the nodes' reports. They call no node, and pause in
//! proportion to the time that a pass takes.

mod guests;
mod problems;
mod snapshot;

pub(crate) use self::{
    guests::run_guest_events,
    problems::run_problems,
    snapshot::{cached_findings, snapshot},
};
