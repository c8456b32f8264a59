//! The console's actions. Each has its own page, which describes the effect, previews the hook scripts that will run, and
//! takes the confirmation.
//!
//! To add one, define an [`Action`] in the file of its object, list it in that file's `ALL`, and put its button on a page.
//! The role that it needs comes from the operation's row.

pub(crate) mod access;
mod action;
pub(crate) mod backups;
mod batch;
mod confirm;
pub(crate) mod creation;
pub(crate) mod devices;
mod explain;
pub(crate) mod firewall;
mod forms;
pub(crate) mod guest_setup;
pub(crate) mod instances;
pub(crate) mod networks;
pub(crate) mod nodes;
pub(crate) mod ova;
mod problems;
pub(crate) mod projects;
pub(crate) mod remotes;
pub(crate) mod schedules;
mod secrets;

pub(crate) mod storage;
mod subject;
mod submit;
mod suggest;
pub(crate) mod targets;
pub(crate) mod trash;
mod upload;

pub(crate) use self::{
    action::Action,
    confirm::{SELECTION_MAX, page, paths},
    explain::directory_heading,
    submit::{SUBMITTED, submit},
    upload::upload,
};
