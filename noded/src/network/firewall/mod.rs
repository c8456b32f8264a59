//! The firewall: enforces the security groups of the master's policy on this node's tap devices, with nftables.
//!
//! A *port* is a tap device with its NIC. Bridged ports are filtered in the family `bridge`, and routed ones in `inet`.
//!
//! | module | job |
//! |---|---|
//! | `state` | the ports and the policy, and every change of them |
//! | `stored` | the policy on disk |
//! | `ports` | the groups and the addresses of each port |
//! | `chains` | the rules for the ports, as a `ruleset` |
//! | `tables` | loads the differences between two rulesets, and restores what a site has flushed |
//! | `conntrack` | reads and writes the kernel's connection table |
//! | `share` | each port's share of that table |

mod chains;
mod conntrack;
mod ports;
mod ruleset;
mod share;
mod state;
mod stored;
mod tables;

pub(crate) use state::{
    Adoption, FirewallError, add_connections, counters, list_connections, report, set_policy, watch,
};
pub(super) use state::{check_wiring, connect};
