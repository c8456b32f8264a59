//! Compares the list of backups with the nodes.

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
