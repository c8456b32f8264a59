//! Compares the volumes of the configuration with the pools. A node's state covers only its storage directory.

mod inventory;
mod reports;

pub(crate) use self::{
    inventory::{findings, run},
    reports::PoolReports,
};
