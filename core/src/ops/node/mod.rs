//! Operations on nodes, with evacuation and fencing.

pub(super) mod add;
pub(super) mod evacuate;
pub(super) mod failover;
pub(super) mod fence;
pub(super) mod fencing;
pub(super) mod maintenance;
pub(super) mod migrate;
pub(super) mod modify;
pub(super) mod recover;
pub(super) mod rejoin;
pub(super) mod relocate;
pub(super) mod remove;
pub(super) mod roll;
