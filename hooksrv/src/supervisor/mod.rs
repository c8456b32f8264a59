//! Supervisors: one small process for each hook run, so that scripts, their limits and their results outlive the daemon.
//!
//! ```text
//! daemon: journals the call, makes the run's directory, starts the supervisor with the request
//! supervisor: takes the report's lock; reports begun, started, ended, ..., done; ends
//! daemon: reads the report as it grows, journals the answer, removes the report: the scripts' output stays
//! ```
//!
//! A supervisor runs while it holds the lock of its report: the kernel drops it with the process and names its holder,
//! so a daemon that starts needs no record of it, and it makes no difference at which moment the earlier one died. It
//! finds a whole report (the answer), a held lock (the run goes on and is followed), or neither: then it removes the
//! report, so that a supervisor which was started and did not come to the lock yet has nothing to run, ends what
//! is left of the scripts, and says that the call is lost.
//!
//! A supervisor adopts what its scripts leave without a parent. So all that is below it belongs to the script that runs, and is
//! ended with it (X8). When a script has ended and left something behind (X7), another supervisor runs the others, and the first
//! one waits for it.
//!
//! The daemon asks a supervisor by SIGUSR1 to end its run and report that. Any other signal that ends processes (a machine
//! going down) ends the scripts too, but leaves no answer: nobody decided that the run should fail.

mod follow;
mod fork_server;
mod manager;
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
