//! Operations on finished jobs.

pub(super) mod repair;
