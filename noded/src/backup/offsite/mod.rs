//! Copies generations to restic repositories and back. `docs/adr/0024-off-site-backups.md` has the reasons.
//!
//! An `upload` cuts each disk into `segments`, which restic reads through `fuse`. A `download` checks them against the
//! backup's record. `restic` builds the command lines, `process` supervises them, and `messages` explains their failures.

pub(super) mod download;
mod fuse;
mod messages;
mod process;
mod restic;
mod segments;
pub(super) mod tasks;
mod upload;
mod workspace;

pub(crate) use self::{messages::Cause, workspace::Workspace};
