//! Implementation of the verbs that only display: `list`, `list-fields`, `info` and `diagnose`.

mod exports;
mod groups;
mod instances;
mod jobs;
mod listing;
mod networks;
mod nodes;
mod oses;

pub(super) use exports::run as exports;
pub(super) use groups::run as groups;
pub(super) use instances::run as instances;
pub(super) use jobs::run as jobs;
pub(super) use networks::run as networks;
pub(super) use nodes::{run as nodes, warn_of_old_hosts};
pub(super) use oses::run as oses;
