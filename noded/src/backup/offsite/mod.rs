//! Copies generations to restic repositories and back. `docs/internals/adr/0024-off-site-backups.md` has the reasons.
//!
//! An `upload` cuts each disk into `segments`, which restic reads through `fuse`. A `download` checks them against the
//! backup's record. A `batch` joins the uploads of several jobs. `restic` builds the command lines, and `process` supervises
//! them.

mod batch;
pub(super) mod download;
mod fuse;
pub(super) mod mounted;
pub(crate) mod pages;
mod process;
mod prune;
pub(crate) mod queries;
mod restic;
pub(super) mod segments;
pub(super) mod tasks;
mod unlock;
mod upload;
