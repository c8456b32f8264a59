//! Operations on entries of the trash.

pub(super) mod common;
pub(super) mod purge;
pub(super) mod restore;
pub(super) mod revert;
