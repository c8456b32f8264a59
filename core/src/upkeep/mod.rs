//! The rules by which the master looks after its history and its backups without an operator.
//!
//! The settings are [`crate::params::UpkeepParams`].

mod advice;
mod calendar;
mod checks;
mod guard_audit;
mod removed;

pub use self::{
    advice::advice,
    calendar::{Calendar, Horizon},
    checks::{Check, CheckLog, is_due},
    guard_audit::GuardAudit,
    removed::{RemovedOwners, removal, removed_generations},
};
