//! Changes of optional values.

use std::net::IpAddr;

use serde::{Deserialize, Serialize};

/// A change of an optional value.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Change<T> {
    Set(T),
    Clear,
}

impl<T: Clone> Change<T> {
    /// Returns the value after a change, if there is one.
    pub(crate) fn apply(change: &Option<Change<T>>, before: &Option<T>) -> Option<T> {
        match change {
            None => before.clone(),
            Some(Change::Set(value)) => Some(value.clone()),
            Some(Change::Clear) => None,
        }
    }
}

/// A change of a NIC's IP address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum IpChange {
    Set(IpAddr),
    Clear,
    /// The first free address of the NIC's network.
    Pool,
}
