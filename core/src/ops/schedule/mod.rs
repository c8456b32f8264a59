//! Operations on backup schedules.

pub(super) mod add;
pub(super) mod modify;
pub(super) mod remove;
pub(super) mod settings;
