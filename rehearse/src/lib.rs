//! Runs scripts in scratch copies of this machine, and tells what they did there: what they asked for, what they changed, how they
//! ended and what they said. The machine itself stays as it is.
//!
//! ```text
//! a daemon, or a command     ScratchMachine: asks, over a socket
//!   process of the rehearsal   worker: a mount namespace; memory for all layers; the machine's files as the ground
//!     process of a run           run: an overlay over each file system; afterwards, what was written
//!       first process inside       init: namespaces of its own; watches the script, and ends with all that it started
//!         the script
//! ```
//!
//! Each of them ends when the one above does, and no file or mount is ever made outside of them: whichever is killed, nothing is
//! left. The first of them is a new process of the program that asks: it calls [`rehearsal_main`] before anything else.
//!
//! A rehearsal begins with [`ScratchMachine::begin`]; [`ScratchMachine::run_each`] gives runs with what the scripts said, and as a
//! [`muster_core::rehearse::Scratch`] it serves those who compare runs. Hook scripts are tried on recorded cases by a [`Trial`].
//!
//! A copy guards against accidents, not against malice: as root, a script could find ways out of it.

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
