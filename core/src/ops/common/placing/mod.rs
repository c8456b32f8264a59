//! The part of placement that depends on operations: their options, the nodes that they leave open, and the candidates.
//!
//! An operation's own check decides which groups can take its instance, so networks and policies have no second copy here.

mod options;
mod survey;
#[cfg(test)]
mod tests;

pub use options::{OpenRoles, PlacementOptions};
pub(crate) use survey::is_candidate;
pub use survey::{Survey, resolved};
