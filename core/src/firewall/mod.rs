//! Security groups: named lists of allow rules for the NICs of guests.
//!
//! A group's *members* are the NICs that have it, themselves or through their network. A NIC's groups form up to two
//! [tiers](Tier): those of the cluster, and those of its project. A connection needs a rule in each tier that the NIC has, so
//! a project can only narrow what the cluster's groups allow.
//!
//! A name without a group allows nothing and has no members.

mod explain;

mod membership;
mod modes;
mod policy;

#[cfg(test)]
mod tests;

pub use self::{
    explain::{Check, Endpoint, Explanation, Side},
    modes::TapModes,
    policy::{NicKey, NodePolicy, Policies},
};
pub use crate::{
    params::GroupNames,
    security_groups::{Direction, Peer, PortRange, Protocol, Rule, RuleError, SecurityGroup, Service, Tier},
};
