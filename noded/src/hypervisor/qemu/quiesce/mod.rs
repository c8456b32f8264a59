//! Freezes a guest's file systems and pauses it for a moment, so that neither outlasts the death of a process.
//!
//! A marker file is written before each, and removed once it is undone. Three parties undo what is marked: this daemon, a guard
//! process if the daemon dies or hangs, and the next daemon if both have died. The last two share a lock, for which the next
//! freeze waits, so a late thaw never ends it.

mod guard;
mod hold;
mod undo;

pub use self::guard::thaw_guard_main;
pub(super) use self::{
    hold::Hold,
    undo::{is_marked, recover},
};
