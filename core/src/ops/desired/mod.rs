//! Desired state: compares a description with the configuration, and finds the operations that remove the differences.
//!
//! The steps are ordinary operations. Each is checked against the configuration that the earlier ones would leave, so this
//! module repeats none of their rules.

mod creation;
mod delta;
mod description;
mod devices;
mod difference;
mod expected;
mod instance;
mod matching;
mod network;
mod request;
mod resets;
mod security_group;
mod steps;
#[cfg(test)]
mod tests;

pub use description::{InstanceDescription, NetworkDescription};
pub use difference::{Difference, exact_size};
pub use expected::ExpectedChanges;
pub(crate) use steps::assume;
pub use steps::{Action, ChangePlan, PlannedStep};
