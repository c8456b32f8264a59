//! Supervisors: small processes that each run one hook directory at a time, so that scripts, their limits and their results
//! outlive the daemon.
//!
//! ```text
//! daemon: journals the call, creates the run's directory, sends the request to a supervisor
//! supervisor: takes the report's lock; reports begun, started, ended, ..., done; waits for the next request
//! daemon: reads the report as it grows, journals the answer, removes the report: the scripts' output stays
//! ```
//!
//! A supervisor holds the lock on its report during a run. The kernel releases the lock when the process exits and
//! identifies its holder, so a starting daemon needs no record of supervisors, no matter when the previous daemon died.
//! It finds a complete report (the answer), a held lock (the run is in progress and is monitored), or neither. In the
//! last case it removes the report, so that a supervisor that was started but has not yet taken the lock has nothing to
//! run, kills any remaining script processes, and reports the call as lost.
//!
//! A supervisor adopts the orphans of its scripts. All its descendants therefore belong to the running script and are
//! killed with it (X8). When a script exits and leaves processes behind (X7), a second supervisor runs the remaining
//! scripts, and the first waits for it. A supervisor that has adopted a process, or has received a signal, takes no
//! further run.
//!
//! The daemon sends SIGUSR1 to make a supervisor terminate its run and report that. Any other terminating signal (as at
//! a host shutdown) also kills the scripts but leaves no answer, because nobody decided that the run should fail.

mod command_line;
mod follow;
mod manager;
mod pool;
mod program;
mod report;
mod request;
mod run_dir;
#[cfg(test)]
pub(crate) mod tests;

pub use manager::{HookCalls, HookSupervisors};
pub use program::supervisor_main;
pub use request::SupervisorProgram;
pub use run_dir::SupervisorError;
