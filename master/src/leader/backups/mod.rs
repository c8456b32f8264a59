//! Compares the list of backups with the nodes.

mod inventory;
mod listing;
pub(crate) mod records;

pub(crate) use self::inventory::{Inventory, inventory};
