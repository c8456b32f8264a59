//! Backups of instances: generations, their owners, retention and schedules, and the manifest that describes an export.

mod generation;
pub mod manifest;
mod order;
mod ownership;
mod record;
mod schedule;
mod state;

pub use self::{
    generation::{BACKUP_DISK_MIB_MAX, GENERATIONS_MAX, Generation, Requester},
    order::{next_sequence, sequences, sort_by_age},
    ownership::ExportChange,
    record::Record,
    schedule::{BackupSchedule, BackupSchedules, Deletion, Drills, Offer, TimeOfDay},
    state::expected_state,
};
pub use crate::{
    retention::Retention,
    time_zone::{DAY_MS, TimeZone},
};
