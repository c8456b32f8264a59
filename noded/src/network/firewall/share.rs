//! Keeps one guest from filling the node's connection table.
//!
//! The kernel limits the rate of a port's new connections, and the daemon closes a port to new ones while it has more than its
//! share. nft's `ct count` cannot do this: in Linux 6.1 it forgets at most eight connections per timer tick, so its list grows
//! without bound under a flood.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
};

use super::{conntrack::Connection, ports::Owners};

/// The kernel's usual size of the table.
const DEFAULT_CAPACITY: u32 = 262_144;
/// A guest may open this part of the table, and accept twice as much: one neighbour alone cannot lock it.
const OPENED_PART: u32 = 8;
/// A guest may open this part in a second, which bounds what it adds between two counts.
const RATE_PART: u32 = 32;

fn setting(name: &str) -> Option<u32> {
    fs::read_to_string(format!("/proc/sys/net/{name}")).ok()?.trim().parse().ok()
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Shares {
    capacity: u32,
    /// Whether `br_netfilter` shows bridged packets to the host's own rules, which may need their state.
    pub(super) host_tracks_bridges: bool,
    /// The ports that may open no further connection, and those that may accept none.
    pub(super) opening: BTreeSet<u32>,
    pub(super) accepting: BTreeSet<u32>,
}

impl Shares {
    /// Reads the kernel's settings again.
    pub(super) fn refresh(&mut self) {
        self.capacity =
            setting("netfilter/nf_conntrack_max").filter(|it| *it > 0).unwrap_or(DEFAULT_CAPACITY);
        let calls = ["bridge/bridge-nf-call-iptables", "bridge/bridge-nf-call-ip6tables"];
        self.host_tracks_bridges = calls.into_iter().any(|name| setting(name) == Some(1));
    }

    pub(super) fn opening_rate(&self) -> u32 {
        (self.capacity / RATE_PART).max(1)
    }

    pub(super) fn accepting_rate(&self) -> u32 {
        2 * self.opening_rate()
    }

    /// Whether the table has enough entries for a port to be over its share.
    pub(super) fn needs_count(&self) -> bool {
        setting("netfilter/nf_conntrack_count").is_some_and(|count| count >= self.capacity / OPENED_PART)
    }

    /// Finds the ports that have used up their share.
    pub(super) fn count(&mut self, owners: &Owners, connections: &[Connection]) {
        let over = |limit: u32, owner: &dyn Fn(&Connection) -> Option<u32>| {
            let mut counts = BTreeMap::<u32, u32>::new();
            for port in connections.iter().filter_map(owner) {
                *counts.entry(port).or_default() += 1;
            }
            counts.into_iter().filter(|(_, count)| *count >= limit).map(|(port, _)| port).collect()
        };
        let share = self.capacity / OPENED_PART;
        self.opening = over(share, &|it| owners.find(it.source, it.is_opened));
        self.accepting =
            over(2 * share, &|it| if it.is_accepted { owners.find(it.reply_source, true) } else { None });
    }
}
