//! Runs scripts in sandboxes, which are scratch copies of this machine, and reports the paths that they accessed, their changes,
//! their exit status and their output. The machine itself is not changed.
//!
//! ```text
//! a daemon, or a command     ScratchMachine: sends requests over a socket
//!   worker process             worker: a mount namespace; a tmpfs for all layers; the machine's files as the baseline
//!     process of a run           run: an overlay over each file system; afterwards, collects what was written
//!       first process inside       init: its own namespaces; traces the script, and exits with everything that it started
//!         the script
//! ```
//!
//! Each process exits when the one above it does, and no file or mount is ever created outside them, so nothing is left behind
//! whichever is killed. The worker is a new process of the calling program, which must call [`rehearsal_main`] before anything else.
//!
//! A rehearsal starts with [`ScratchMachine::begin`]. [`ScratchMachine::run_each`] returns runs with the scripts' output, and the
//! [`muster_core::rehearse::Scratch`] implementation serves the checks that compare runs. [`ScratchMachine::run_in_series`] is
//! faster where only the answers count. A [`Trial`] tries hook scripts on recorded cases.
//!
//! The sandbox guards against accidents, not against malice: a script that runs as root could escape from it.

mod baseline;
mod changes;
mod contents;
mod failure;
mod init;
mod layer;
mod machine;
mod paths;
mod prepare;
mod program;
mod protocol;
mod rehearsal;
mod run;
mod sent_file;
mod series;
mod series_queue;
mod system;
mod trial;
mod user_parts;
mod watch;
mod worker;

pub use self::{
    failure::Failure,
    program::rehearsal_main,
    protocol::{ExtraFile, Overlay, Script, ScriptRun, Setup},
    rehearsal::{RehearsalError, ScratchMachine, WorkerProgram},
    sent_file::{SENT_BYTES_MAX, SentFile, read_files},
    trial::{DataDir, HookDirs, NodeCase, RunningTrial, Trial, TrialError},
};
