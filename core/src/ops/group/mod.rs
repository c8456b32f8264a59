//! Operations on node groups.

pub(super) mod add;
pub(super) mod assign_nodes;
pub(super) mod modify;
pub(super) mod remove;
pub(super) mod rename;
