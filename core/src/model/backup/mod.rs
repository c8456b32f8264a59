//! Backups of instances: generations, their owners, retention and schedules, and the manifest that describes an export.

mod generation;
pub mod manifest;
mod ownership;
mod retention;
mod schedule;

pub use self::{
    generation::{BACKUP_DISK_MIB_MAX, GENERATIONS_MAX, Generation},
    ownership::{ExportChange, sort_by_age},
    retention::Retention,
    schedule::{BackupSchedule, BackupSchedules, TimeOfDay},
};

const DAY_MS: u64 = 24 * 3_600_000;
