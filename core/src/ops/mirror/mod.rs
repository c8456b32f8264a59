//! Operations on the replicas of mirrored disks, and the plan steps that they share.

pub(super) mod add;
pub(super) mod remove;
pub(super) mod settle;
pub(super) mod sync;
