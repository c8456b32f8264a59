//! The logic of a rehearsal: finds out how scripts interfere with each other, from runs in a sandbox (a scratch copy of the machine).
//!
//! A script is a black box, and a run of it costs time. But a run also shows what the script accessed, and **where all of that
//! is the same, the script does the same**. So each run is cached, and a script runs again only in a state that none of its runs
//! fits. Scripts that have nothing to do with each other need one run each, however many orders they have.
//!
//! Every check compares two sequences of scripts that should end with the same files and the same exit statuses.
//!
//! | question | one sequence | the other |
//! |---|---|---|
//! | does the order matter? | `.. a b` | `.. b a` |
//! | does a second run change anything? | `a b c` | `a b c a b c` |
//! | does it recover from a kill? | `a` | `a` killed at one of its changes, `a` |
//! | is the work of `a` undone? | `a b c` | `a b c a`, though `a a` is the same as `a` |
//! | does a post script need a pre script? | `pre post` | `post` |
//!
//! A decision is made from the runs that are known. The missing runs are then executed, several at a time, and the decision is
//! made again, until none is missing ([`Rehearsal`], `runs.rs`). Which orders have to be compared is explained in `orders.rs`.
//! Where two results differ, both sequences run once more: what then differs from itself is due to time or chance, and only
//! noted (`compare.rs`).
//!
//! The sandbox implements [`Scratch`]. The results hold for the files of this machine as they were when the
//! rehearsal started (the baseline, or *ground*), and for every other state in which the paths that the scripts accessed are the same.

mod audit;
mod case;
mod checks;
mod compare;
mod finding;
mod orders;
mod report;
mod runs;
mod state;

pub use audit::{AuditTally, Doubted, GuardDenial, GuardDoubt, GuardPlaces, Judgment};
pub use case::{HookCase, RecordedCases, cases_of};
pub use finding::{Difference, Finding, Grade, IgnoreReason, Problem, Subject};
pub use report::{
    CheckProgress, CheckStage, Decision, DecisionChange, Remark, Report, Summary, TIMEOUTS_MAX,
};
pub use runs::Rehearsal;
pub use state::{Answer, Change, Content, Entry, Outside, Run, Scratch, ScriptId, State};
