//! One view of an instance's backups, which are plain exports, generations and those on remotes, and the choice among them.
//!
//! | module | contents |
//! |---|---|
//! | `entry` | a backup as the catalogue sees it |
//! | `view` | the backups that a name can mean, in the order of their [lineage](crate::model::backup::sequences) |
//! | `choice` | the one that a restore, import, upload or drill takes |

mod choice;
mod entry;
#[cfg(test)]
mod tests;
mod view;

pub use self::{
    choice::{Purpose, Request},
    entry::{Entry, Place},
    view::Catalogue,
};
