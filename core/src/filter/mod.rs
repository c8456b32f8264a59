//! The filter language of `gnt ... list -F`, of the remote API and of node rules, as `docs/reference/command-line.md` describes it.
//!
//! The text form and the API's JSON list form parse into one tree, which is evaluated against the [`Value`]s of a row.

mod compare;
mod list_form;
mod pattern;
#[cfg(test)]
mod tests;
mod text_form;
mod tree;

pub use compare::{Unit, Value, natural_order};
pub use tree::{Filter, FilterError};
