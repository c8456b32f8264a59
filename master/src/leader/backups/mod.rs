//! Compares the list of backups with the nodes.

mod inventory;
mod listing;
mod pauses;
pub(crate) mod records;

pub(crate) use self::{
    inventory::{Inventory, inventory},
    pauses::Pauses,
};
