//! One view of an instance's backups: plain exports, generations and those on remotes.
//!
//! | module | contents |
//! |---|---|
//! | `entry` | a backup as the catalogue sees it, and what is known against it |
//! | `order` | the order of backups, which follows their lineage |
//! | `view` | the backups that a name can mean |
//! | `choice` | the one that a restore, import, upload or drill takes |
//! | `expiry` | those that a retention lets go |
//! | `evidence` | what the end of a job proves or disproves about backups |
//! | `tasks` | the backups, uploads, drills and upkeep that are due, and the evidence against each |

mod choice;
mod entry;
pub mod evidence;
mod expiry;
mod order;
pub mod tasks;
#[cfg(test)]
mod tests;
mod view;

pub use self::{
    choice::{Purpose, Request},
    entry::{Entry, Place, State},
    expiry::{expected_state, expired, is_pruning_unsafe},
    order::{next_sequence, sequences, sort_by_age},
    view::Catalogue,
};
