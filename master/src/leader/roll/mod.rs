//! The steps of `gnt-cluster roll` that the master carries out, and the roll's status.

mod readiness;
mod scripts;
mod status;

pub(crate) use self::{
    readiness::await_ready,
    scripts::{ScriptRun, check_scripts},
    status::info,
};
