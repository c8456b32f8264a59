//! Operations on tags.

pub(super) mod del;
pub(super) mod set;
