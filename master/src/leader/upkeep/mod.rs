//! The tasks that look after a cluster for years: they bound its history, and check its backups.
//!
//! The rules are in [`muster_core::upkeep`]. The scheduled verification is in `services::verify`, beside the manual one.

mod checks;
mod history;
mod removed;
mod submit;
mod trash;

pub(crate) use self::{
    checks::run as run_checks, history::run as run_history, removed::run as run_removed,
    trash::run as run_trash,
};
