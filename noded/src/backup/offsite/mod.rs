//! Copies generations to restic repositories and back. `docs/internals/adr/0024-off-site-backups.md` has the reasons.
//!
//! An `upload` cuts each disk into `segments`, which restic reads through `fuse`. A `download` checks them against the
//! backup's record. `restic` builds the command lines, and `process` supervises them.

pub(super) mod download;
mod fuse;
mod process;
pub(crate) mod queries;
mod restic;
mod segments;
pub(super) mod tasks;
mod unlock;
mod upload;
