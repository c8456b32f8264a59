//! Writes the firewall's chains in the language of nft.
//!
//! Every packet is compared with the current rules, and connection tracking only tells a reply from a request. So a
//! connection ends with its rule, and two guests on one node can share an entry of the connection table.
//!
//! Each tier has its own base chains, because `accept` ends only one of them. Names are hashes, and all other values are
//! numbers and addresses: no text of a user reaches nft.

use std::net::IpAddr;

use muster_core::{
    firewall::{Direction, GroupNames, NodePolicy, Peer, Protocol, Rule, Tier},
    names::SecurityGroupName,
    params::NicMode,
};
use uuid::Uuid;

use super::{
    conntrack::{ACCEPTED_LABEL, OPENED_LABEL},
    ports::{Filtering, Policy, Port, Ports},
    ruleset::{Chain, Family, Ruleset, Set, Table},
    share::Shares,
};
use crate::network::filter;

/// Just after connection tracking, and before a host's address translation.
const PRIORITY: i32 = -190;
/// Before connection tracking.
const UNTRACKED_PRIORITY: i32 = -300;

/// Neighbour discovery, multicast membership and ICMP errors, which include those of path MTU discovery.
///
/// The types are raw fields, because nft would make `icmpv6 type` compare the outer type of a frame with a VLAN tag.
const ALWAYS: [&str; 4] = [
    "meta l4proto 58 ip6 hoplimit 255 @th,0,8 133-136 accept",
    "meta l4proto 58 ip6 daddr ff00::/8 @th,0,8 { 130, 131, 132, 143 } accept",
    "meta l4proto 2 ip daddr 224.0.0.0/4 accept",
    "meta l4proto { 1, 58 } ct state related accept",
];

/// The way of a packet through a tap device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Way {
    Sent,
    Received,
}

/// The words that differ between the two ways.
struct Words {
    name: &'static str,
    hook: &'static str,
    device: &'static str,
    /// The field of the other end's address.
    peer: &'static str,
    /// The direction of a connection whose requests go this way, and of one whose replies do.
    requests: Direction,
    replies: Direction,
    dhcp: [&'static str; 2],
}

impl Way {
    const ALL: [Self; 2] = [Way::Sent, Way::Received];

    fn words(self) -> Words {
        match self {
            Way::Sent => Words {
                name: "sent",
                hook: "prerouting",
                device: "iif",
                peer: "daddr",
                requests: Direction::Out,
                replies: Direction::In,
                dhcp: [
                    "meta protocol ip udp sport 68 udp dport 67 accept",
                    "ip6 daddr ff02::1:2 udp sport 546 udp dport 547 accept",
                ],
            },
            Way::Received => Words {
                name: "received",
                hook: "postrouting",
                device: "oif",
                peer: "saddr",
                requests: Direction::In,
                replies: Direction::Out,
                dhcp: [
                    "meta protocol ip udp sport 67 udp dport 68 accept",
                    "ip6 saddr fe80::/10 udp dport 546 accept",
                ],
            },
        }
    }
}

fn hash(text: &str) -> String {
    Uuid::new_v5(&Uuid::NAMESPACE_OID, text.as_bytes()).simple().to_string()
}

pub(super) fn counter_name(group: &SecurityGroupName, rule: &Rule) -> String {
    format!("rule-{}", hash(&format!("{group} {rule}")))
}

fn list(items: impl IntoIterator<Item = impl ToString>) -> String {
    match &Vec::from_iter(items.into_iter().map(|it| it.to_string()))[..] {
        [only] => only.clone(),
        all => format!("{{ {} }}", all.join(", ")),
    }
}

fn family_of(port: &Port) -> Family {
    if port.nic.params.mode == NicMode::Bridged { Family::Bridge } else { Family::Inet }
}

/// Builds the table of one family.
struct Builder<'a> {
    family: Family,
    policy: &'a NodePolicy,
    table: Table,
}

impl Builder<'_> {
    fn set(
        &mut self,
        name: &str,
        declaration: &'static str,
        elements: impl IntoIterator<Item = impl ToString>,
    ) {
        let elements = elements.into_iter().map(|it| it.to_string()).collect();
        self.table.sets.insert(name.to_owned(), Set { declaration, elements });
    }

    fn chain(&mut self, name: &str, hook: Option<String>, rules: Vec<String>) {
        self.table.chains.insert(name.to_owned(), Chain { hook, rules });
    }

    /// Returns the comparisons of which a peer must pass one.
    fn peer(&mut self, peer: &Peer, field: &str) -> Vec<String> {
        match peer {
            Peer::Any => vec![String::new()],
            Peer::Prefix(prefix) if prefix.first().is_ipv4() => vec![format!("ip {field} {prefix}")],
            Peer::Prefix(prefix) => vec![format!("ip6 {field} {prefix}")],
            Peer::Group(group) => {
                let mut comparisons = Vec::new();
                for (header, declaration) in [("ip", "type ipv4_addr"), ("ip6", "type ipv6_addr")] {
                    let name = format!("members-{header}-{}", hash(group.as_str()));
                    if !self.table.sets.contains_key(&name) {
                        let all = self.policy.members.get(group).into_iter().flat_map(|it| it.iter());
                        self.set(
                            &name,
                            declaration,
                            all.filter(|it: &&IpAddr| it.is_ipv4() == (header == "ip")),
                        );
                    }
                    comparisons.push(format!("{header} {field} @{name}"));
                }
                comparisons
            }
        }
    }

    /// Returns the chain with a group's rules of one direction; `None` if it has none.
    fn group_chain(&mut self, group: &SecurityGroupName, direction: Direction, way: Way) -> Option<String> {
        let words = way.words();
        let name = format!("group-{}-{}-{}", hash(group.as_str()), direction.as_str(), words.name);
        if self.table.chains.contains_key(&name) {
            return Some(name);
        }
        let port = if direction == words.requests { "dport" } else { "sport" };
        let mut rules = Vec::new();
        for rule in self.policy.rules.get(group)?.iter().filter(|it| it.direction == direction) {
            let service = match (rule.service.protocol(), rule.service.ports()) {
                (Protocol::Any, _) => String::new(),
                (Protocol::Icmp, _) => "meta l4proto { 1, 58 }".to_owned(),
                (protocol, []) => format!("meta l4proto {protocol}"),
                // The port comes first, because it fails for most rules.
                (protocol, ports) => format!("th {port} {} meta l4proto {protocol}", list(ports)),
            };
            let counter = counter_name(group, rule);
            for peer in self.peer(&rule.peer, words.peer) {
                rules.push(format!("{service} {peer} counter name {counter} accept"));
            }
            self.table.counters.insert(counter);
        }
        if rules.is_empty() {
            return None;
        }
        self.chain(&name, None, rules);
        Some(name)
    }

    /// Returns the chain for the groups of one tier, which all ports with those groups share.
    fn tier_chain(&mut self, groups: &GroupNames, way: Way) -> String {
        let words = way.words();
        let name = format!("groups-{}-{}", hash(&groups.to_string()), words.name);
        if self.table.chains.contains_key(&name) {
            return name;
        }
        let mut rules = vec![format!("jump any-{}", words.name)];
        for group in groups.iter() {
            rules.extend(
                self.group_chain(group, words.replies, way).map(|it| format!("ct direction reply jump {it}")),
            );
        }
        rules.push("ct direction reply counter drop".to_owned());
        for group in groups.iter() {
            rules.extend(self.group_chain(group, words.requests, way).map(|it| format!("jump {it}")));
        }
        rules.push("counter drop".to_owned());
        self.chain(&name, None, rules);
        name
    }

    /// Adds the chain that accepts or drops a packet whatever the rules say, or returns it to them.
    fn common_chain(&mut self, way: Way) {
        let words = way.words();
        // Another host can forge a guest's address, and so create an entry to which its own packets seem to reply.
        let (returns_reply, drops_reply) = match way {
            Way::Sent => (String::new(), None),
            Way::Received => {
                (format!("ct label {OPENED_LABEL}"), Some("ct direction reply counter drop".to_owned()))
            }
        };
        let mut rules = vec!["meta l4proto 6 ct state established ct direction original return".to_owned()];
        if self.family == Family::Bridge {
            rules.push("meta protocol { 0x0806, 0x8035 } accept".to_owned());
            // This includes a second VLAN tag, behind which no rule would look.
            rules.push("meta protocol != { ip, ip6 } counter drop".to_owned());
        }
        rules.extend(ALWAYS.into_iter().chain(words.dhcp).map(str::to_owned));
        rules.push("ct state invalid counter drop".to_owned());
        rules.push(format!("ct direction reply {returns_reply} return"));
        rules.extend(drops_reply);
        self.chain(&format!("any-{}", words.name), None, rules);
    }

    fn filter(&mut self, ports: &[(&Port, Filtering)], way: Way) {
        self.common_chain(way);
        let words = way.words();
        for (tier, priority) in Tier::ALL.into_iter().zip(PRIORITY..) {
            let mut verdicts = Vec::new();
            for (port, filtering) in ports {
                let verdict = match filtering {
                    Filtering::Groups(all) if !all.in_tier(tier).is_empty() => {
                        format!("goto {}", self.tier_chain(&all.in_tier(tier), way))
                    }
                    Filtering::Groups(_) | Filtering::Open => continue,
                    Filtering::Closed => "drop".to_owned(),
                };
                verdicts.push(format!("{} : {verdict}", port.device.index()));
            }
            if !verdicts.is_empty() {
                let rule = format!("{} vmap {{ {} }}", words.device, verdicts.join(", "));
                let hook = format!("{} priority {priority}", words.hook);
                self.chain(&format!("{}-{}", tier.as_str(), words.name), Some(hook), vec![rule]);
            }
        }
    }

    /// Adds the chain for the first packets of connections that both tiers have accepted.
    fn admit(&mut self, shares: &Shares, way: Way) {
        let Words { name, hook, device, .. } = way.words();
        let (full, rate, counted, label) = match way {
            Way::Sent => (&shares.opening, shares.opening_rate(), "ports", OPENED_LABEL),
            Way::Received => (&shares.accepting, shares.accepting_rate(), "filtered", ACCEPTED_LABEL),
        };
        self.set(&format!("full-{name}"), "type iface_index", full);
        self.set(
            &format!("rate-{name}"),
            "type iface_index; size 65535; flags dynamic, timeout; timeout 1m",
            [0; 0],
        );

        let mut rules = Vec::new();
        if way == Way::Sent {
            // The entry may be older than the port's first group, or another host may have forged it.
            rules.push(format!("ct label ! {label} ct state established ct direction original iif @filtered ct label set {label}"));
        }
        // Every packet of a flow is `new` until the first reply, and VXLAN or syslog never get one. Only a packet whose entry
        // is unconfirmed adds to the table: the kernel confirms an entry after the last hook, in a bridge too.
        let adds_entry = "ct status ! confirmed";
        rules.extend([
            "ct state ! new accept".to_owned(),
            format!("{adds_entry} {device} @full-{name} counter drop"),
            format!(
                "{adds_entry} {device} @{counted} update @rate-{name} {{ {device} limit rate over {rate}/second burst {rate} packets }} counter drop"
            ),
            format!("{device} @filtered ct label set {label}"),
        ]);
        self.chain(&format!("new-{name}"), Some(format!("{hook} priority {}", PRIORITY + 2)), rules);
    }

    /// Keeps the frames between an open port and other hosts out of the connection table, as on a node without groups.
    fn leave_untracked(&mut self, ports: &[(&Port, Filtering)]) {
        let macs = |is_open: bool| {
            let some = ports.iter().filter(move |(_, filtering)| (*filtering == Filtering::Open) == is_open);
            some.flat_map(|(port, _)| filter::sources(&port.nic).macs)
        };
        self.set("open-macs", "type ether_addr", macs(true));
        self.set("filtered-macs", "type ether_addr", macs(false));
        // The host's own rules may need the state of what is addressed to it, including broadcasts.
        let rules = [
            "meta pkttype != other accept",
            "iif @filtered accept",
            "ether daddr @filtered-macs accept",
            "iif @ports notrack",
            "ether daddr @open-macs notrack",
        ];
        self.chain(
            "untracked",
            Some(format!("prerouting priority {UNTRACKED_PRIORITY}")),
            rules.map(str::to_owned).into(),
        );
    }
}

/// Returns the rules for a node's ports, which are none unless one of them is filtered.
pub(super) fn ruleset(policy: &Policy, ports: &Ports, shares: &Shares) -> Ruleset {
    let all = Vec::from_iter(ports.values().map(|port| (port, policy.filtering(port))));
    let indexes =
        |some: &[(&Port, Filtering)]| Vec::from_iter(some.iter().map(|(port, _)| port.device.index()));
    let filtered_in = |family| {
        Vec::from_iter(
            all.iter().filter(|(port, it)| family_of(port) == family && *it != Filtering::Open).cloned(),
        )
    };
    let bridged = filtered_in(Family::Bridge);
    let mut ruleset = Ruleset::new();
    for family in Family::ALL {
        let filtered = filtered_in(family);
        // Tracking in a bridge turns it on for routed packets too, so their ports need their shares.
        if filtered.is_empty() && bridged.is_empty() {
            continue;
        }
        let own = Vec::from_iter(all.iter().filter(|(port, _)| family_of(port) == family).cloned());
        let mut builder = Builder { family, policy: &policy.current, table: Table::default() };
        builder.set("ports", "type iface_index", indexes(&own));
        builder.set("filtered", "type iface_index", indexes(&filtered));
        for way in Way::ALL {
            builder.filter(&filtered, way);
            builder.admit(shares, way);
        }
        match family {
            Family::Bridge if shares.host_tracks_bridges => {}
            Family::Bridge => builder.leave_untracked(&own),
            Family::Inet if bridged.is_empty() => {}
            Family::Inet => {
                // A frame for a link-local MAC address passes no hook of the bridge, and arrives on the port itself.
                builder.set("bridged", "type iface_index", indexes(&bridged));
                let rules = vec!["iif @bridged counter drop".to_owned()];
                builder.chain(
                    "around-bridge",
                    Some(format!("prerouting priority {UNTRACKED_PRIORITY}")),
                    rules,
                );
            }
        }
        ruleset.insert(family, builder.table);
    }
    ruleset
}
