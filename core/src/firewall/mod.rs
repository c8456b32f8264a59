//! Security groups: named lists of allow rules for the NICs of guests.

pub use crate::{
    params::GroupNames,
    security_groups::{Direction, Peer, PortRange, Protocol, Rule, RuleError, SecurityGroup, Service, Tier},
};
