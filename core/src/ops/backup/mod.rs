//! Operations on exports of instances.

pub(super) mod capture;
pub(super) mod choice;
pub(super) mod deletion;
pub(super) mod drill;
pub(super) mod export;
pub(super) mod files;
mod generation;
pub(super) mod hardware;
pub(super) mod listed;
pub(super) mod owners;
pub(super) mod remove;
pub(super) mod site;
#[cfg(test)]
mod tests;
pub(super) mod upload;
pub(super) mod verify;
