//! Daemons that are reloaded, frozen, killed or damaged.

mod background_tasks;
pub(crate) mod damaged_node;
mod failpoints;
mod freeze;
mod node_facts;
pub(crate) mod reload;
mod store_damage;
