//! The state of a guest that outlives this daemon: its files, record, logs, run state and replicas.

pub(super) mod files;
pub(super) mod io_errors;
pub(super) mod logs;
pub(super) mod record;
pub(super) mod replicas;
pub(super) mod run_state;
