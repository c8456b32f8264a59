//! Operations on snapshots of instances.

pub(super) mod common;
pub(super) mod create;
pub(super) mod remove;
pub(super) mod rollback;
mod rollback_nics;
mod rollback_settings;
