//! The operations of a move from Ganeti. The master reads Ganeti's files when one is submitted.
//!
//! Muster resumes a guest only while Ganeti's process is paused after a migration, or Ganeti has the instance offline.
//! Ganeti gets it back only after Muster's guest is gone, in a step after which the job must commit.

mod adoption;
pub(super) mod cluster;
mod common;
mod examples;
pub(super) mod finish;
pub(super) mod give_back;
pub(super) mod guards;
pub(super) mod import;
mod merge;
#[cfg(test)]
mod tests;
pub(super) mod trial;
