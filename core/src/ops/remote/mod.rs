//! Operations on remotes.

pub(super) mod add;
pub(super) mod check;
pub(super) mod modify;
pub(super) mod prune;
pub(super) mod remove;
pub(super) mod save;
pub(super) mod settings;
mod task;
