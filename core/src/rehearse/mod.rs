//! Rehearsing scripts: what they would do to each other's work, decided from runs in a scratch copy of the machine.
//!
//! A script is a black box, and a run of it costs time. But a run also shows what the script asked for, and **where all of that
//! is the same, the script does the same**. So each run is kept, and a script runs again only in a state that none of its runs
//! fits. Scripts that have nothing to do with each other need one run each, however many orders they have.
//!
//! Every question is put the same way: two sequences of scripts that should end with the same files and the same answers.
//!
//! | question | one sequence | the other |
//! |---|---|---|
//! | does the order matter? | `.. a b` | `.. b a` |
//! | does a second run change anything? | `a b c` | `a b c a b c` |
//! | does it recover from a kill? | `a` | `a` killed at one of its changes, `a` |
//! | is the work of `a` undone? | `a b c` | `a b c a`, though `a a` is the same as `a` |
//! | does a post script need a pre script? | `pre post` | `post` |
//!
//! A decision is made from the runs that are known. What it lacked is then run, several scripts at a time, and the decision is
//! made anew, until it lacks nothing ([`Rehearsal`], `runs.rs`). Which orders have to be compared is explained in `orders.rs`.
//! Where two ends differ, both sequences run once more: what then differs from itself is the work of time or chance, and only
//! noted (`compare.rs`).
//!
//! Whoever can run scripts implements [`Scratch`]. The answers are about the files of this machine as they were when the
//! rehearsal began (the *ground*), and about every other state in which the paths that the scripts asked for are the same.

mod case;
mod checks;
mod compare;
mod finding;
mod orders;
mod report;
mod runs;
mod state;

pub use case::{HookCase, RecordedCases, cases_of};
pub use finding::{Difference, Finding, Grade, IgnoreReason, Problem, Subject};
pub use report::{Decision, DecisionChange, Remark, Report, Summary};
pub use runs::Rehearsal;
pub use state::{Answer, Change, Content, Entry, Outside, Run, Scratch, ScriptId, State};
