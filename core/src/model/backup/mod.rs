//! Backups of instances: generations, their owners, retention and schedules, and the manifest that describes an export.

mod generation;
pub mod manifest;
mod ownership;
mod record;
mod schedule;

pub use self::{
    generation::{BACKUP_DISK_MIB_MAX, GENERATIONS_MAX, Generation},
    ownership::ExportChange,
    record::Record,
    schedule::{BackupSchedule, BackupSchedules, Drills, TimeOfDay},
};
pub use crate::{
    retention::Retention,
    time_zone::{DAY_MS, TimeZone},
};
