//! Runs uploads, restore drills and the upkeep of remotes, and gives their calls the secrets that no job contains.
//!
//! As for scheduled backups, what is due follows from the configuration, and only failures are kept in memory.

mod access;
mod configuration;
mod decide;
mod drill_scripts;
mod reconciler;
mod tasks;

pub(crate) use self::{
    access::{add_secrets, list, read_backup},
    configuration::send_configuration,
    drill_scripts::run_drill_scripts,
    reconciler::{keep, survey},
    tasks::Task,
};
