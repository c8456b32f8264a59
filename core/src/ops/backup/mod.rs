//! Operations on exports of instances.

pub(super) mod export;
mod generation;
pub(super) mod remove;
pub(super) mod verify;
