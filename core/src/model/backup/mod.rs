//! Backups of instances: generations, their retention and schedules, and the manifest that describes an export.

mod generation;
pub mod manifest;
mod retention;
mod schedule;

pub use self::{
    generation::{BACKUP_DISK_MIB_MAX, GENERATIONS_MAX, Generation},
    retention::Retention,
    schedule::{BackupSchedule, BackupSchedules, TimeOfDay},
};

const DAY_MS: u64 = 24 * 3_600_000;
