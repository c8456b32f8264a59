//! Operations on snapshots of instances.

pub(super) mod common;
pub(super) mod create;
pub(super) mod remove;
pub(super) mod rollback;
pub(super) mod rollback_nics;
pub(super) mod rollback_settings;
