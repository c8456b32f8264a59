//! The `gnt` commands as people use them: input, defaults, messages, and the verbs that have no folder of their own.

mod as_typed;
mod carried_over;
pub(crate) mod first_steps;
mod groups_networks_tags;
mod input;
mod messages;
mod more_operations;
mod node_commands;
mod one_rule;
mod setup;
mod verify;
