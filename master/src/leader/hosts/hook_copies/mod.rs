//! The master's hook scripts follow its role: every master candidate keeps a copy of them (hook rules C1 to C8).
//!
//! ```text
//! each origin's node --names, digest--> record `hook_origins` --> each candidate's node
//! each origin's node, or any candidate that has the version --files--> each candidate's node that lacks it
//! ```
//!
//! The record is committed before the files travel, so a new master at least knows of a guard that it lacks. The files pass
//! through the master's memory only.
//!
//! | modules | contents |
//! |---|---|
//! | `manager` | the record, the background task, and `gnt-hooks forget` |
//! | `round` | one pass of polling the origins and updating the candidates |
//! | `check` | the findings of `gnt-cluster verify` |

mod check;
mod manager;
mod round;

pub(crate) use check::check;
pub(crate) use manager::{HookCopies, before_hooks, run};
