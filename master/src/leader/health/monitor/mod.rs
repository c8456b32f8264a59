//! The tasks that derive problems and guest events from the nodes' reports. They call no node, and pause in
//! proportion to the time that a pass takes.

mod guests;
mod problems;
mod snapshot;

pub(crate) use self::{guests::keep_guests, problems::keep_problems, snapshot::snapshot};
