//! Operations on storage pools.

pub(super) mod add;
pub(super) mod modify;
pub(super) mod remove;
