//! Operations on exports of instances.

pub(super) mod export;
mod manifest;
pub(super) mod remove;
