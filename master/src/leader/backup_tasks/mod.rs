//! The scheduler of backups, uploads, restore drills, the upkeep of remotes and the updates of standby instances.
//!
//! Due times and failures follow from the configuration ([`muster_core::backup_health::tasks`]). So a new master neither
//! skips nor repeats a task, and forgets no failure. Only the pauses between attempts are kept in memory.

mod batches;
mod decide;
mod reconciler;

pub(crate) use self::{
    decide::{BackupStatus, Decided},
    reconciler::{Scope, run, survey},
};
