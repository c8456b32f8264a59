//! Compares the list of backups with the nodes.

pub(crate) mod failed_reads;
mod inventory;
mod listing;
mod pauses;
mod polls;
pub(crate) mod records;

pub(crate) use self::{
    inventory::{Inventory, inventory},
    pauses::Pauses,
    polls::Polls,
};
