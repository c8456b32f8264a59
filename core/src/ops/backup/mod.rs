//! Operations on exports of instances.

pub(super) mod capture;
mod deletion;
pub(super) mod export;
mod generation;
pub(super) mod owners;
pub(super) mod remove;
#[cfg(test)]
mod tests;
pub(super) mod verify;
