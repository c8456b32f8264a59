//! Runs hook directories on a node: scanning, running, output, the cluster's own hook set, and the copies of the master's
//! scripts (hook rules D1 to D7, X1 to X9, C1 to C8).
//!
//! A node daemon includes this crate as its part [`HOOKS`]. Scripts run under a separate process, a supervisor, which
//! survives a restart of the daemon. Each rehearsal has its own process, which exits with the daemon. A daemon's `main`
//! therefore calls [`supervisor_main`] and [`rehearsal_main`] before anything else.

mod copies;
mod directory_name;
mod extras;
mod hook_call;
mod hookset;
mod output;
mod part;
mod run;
mod run_files;
mod script;
mod service;
mod supervisor;

pub use directory_name::{DirectoryName, PrefixError};
pub use extras::{Extras, GlobalRequest};
pub use hook_call::run_hooks;
use muster_host::hook_scan as scan;
pub use muster_host::hook_scan::{
    Decision, Entry, EntryKind, ListedDirectory, ListedScript, ScanError, Script, decide,
};
pub use muster_rehearse::rehearsal_main;
pub use output::Retention;
pub use part::HOOKS;
pub use run::{
    HookRequest, HookRunner, OUTPUT_BYTES_MAX_DEFAULT, Plan, PlanError, RunPart, RunnerConfig, RunnerError,
};
pub use script::RunWatch;
pub use supervisor::{HookCalls, HookSupervisors, SupervisorError, SupervisorProgram, supervisor_main};
