//! The state of guests as their nodes report it, and the reconcilers that restart, repair and recover them.

pub(crate) mod comparison;
pub(crate) mod guest_reports;
pub(super) mod lost_volumes;
pub(crate) mod mirrors;
pub mod recovery;
pub(crate) mod running_guests;
pub(super) mod stray_guests;
pub(crate) mod watcher;
