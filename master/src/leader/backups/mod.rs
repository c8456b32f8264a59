//! Runs backup schedules.
//!
//! Whether a backup is due follows from the configuration alone, so a new master neither skips nor repeats one. Only failures
//! are kept in memory, and a new master finds them again by trying.

mod decide;
mod reconciler;

pub(crate) use self::{
    decide::BackupStatus,
    reconciler::{Scheduler, keep},
};
