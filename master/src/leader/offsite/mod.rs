//! The master's part in the work on remotes and in drills. It gives their calls the secrets that no job contains.

mod access;
mod configuration;
mod drill_scripts;
mod following;
pub(crate) mod store_copy;

pub(crate) use self::{
    access::{add_secrets, drop_unused_secrets, list, read_backup, unlock},
    configuration::send_configuration,
    drill_scripts::run_drill_scripts,
    following::{read_news, read_offer, run_polls},
};
