//! Operations on exports of instances.

pub(super) mod export;
pub(super) mod remove;
