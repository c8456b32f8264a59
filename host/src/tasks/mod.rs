//! Supervision of long-lived tasks: a panic in one ends the process, and repeated panics disable it.
//!
//! To add a task, start it through [`Task`], call [`pass`] in each round of its loop, wrap any wait that may
//! take minutes in [`idle`], and list it in docs/internals/background-tasks.md. A task returns only when it is done.
//!
//! For tests: with `MUSTER_TASK_FAILPOINTS` set, a file `NAME.panic` beside the records makes that task
//! panic once.

mod record;
mod registry;
mod task;

pub use self::{
    registry::{Report, Supervision, disabled_safeguard, reports, supervise},
    task::{Task, idle, pass},
};
