//! Operations on standby instances, which [`crate::offsite::Following`] describes.

pub(super) mod follow;
mod mapping;
pub(super) mod promote;
pub(super) mod promote_all;
#[cfg(test)]
mod tests;
pub(super) mod update;
