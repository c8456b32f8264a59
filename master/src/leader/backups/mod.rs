//! Runs backup schedules, and compares the list of backups with the nodes.
//!
//! Whether a backup is due follows from the configuration alone, so a new master neither skips nor repeats one. Only failures
//! are kept in memory, and a new master finds them again by trying.

mod decide;
mod inventory;
mod listing;
mod reconciler;
pub(crate) mod records;

pub(crate) use self::{
    decide::{BackupStatus, Failure},
    inventory::{Inventory, inventory},
    reconciler::{Scheduler, keep},
};
