//! Networks: address ranges that are connected to node groups, and from which instances get their addresses.

mod rules;

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
    net::{IpAddr, Ipv4Addr, Ipv6Addr},
};

use serde::{Deserialize, Serialize};
use uuid::Uuid;

use crate::{devices::Mac, names::NetworkName, params::GroupNames, tags::Tags};

/// The longest and the shortest prefix of a network's IPv4 addresses: from 2 to 65534 hosts.
const PREFIX4: std::ops::RangeInclusive<u8> = 16..=30;
/// The same of its IPv6 addresses.
const PREFIX6: std::ops::RangeInclusive<u8> = 8..=126;

/// The most addresses that are reserved in one network.
pub const RESERVED_MAX: usize = 4096;
/// The most name servers of one network.
pub const DNS_MAX: usize = 8;

/// An invalid address range or MAC prefix.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{text:?} is not valid: {why}")]
pub struct RangeError {
    text: String,
    why: String,
}

impl RangeError {
    /// What is wrong, without the text itself.
    pub fn why(&self) -> &str {
        &self.why
    }
}

/// Longest part of a refused text that an error repeats, in characters.
const ERROR_TEXT_CHARS_MAX: usize = 80;

fn wrong(text: &str, why: impl Into<String>) -> RangeError {
    RangeError { text: text.chars().take(ERROR_TEXT_CHARS_MAX).collect(), why: why.into() }
}

/// Address and prefix length of `ADDRESS/LENGTH`.
fn split<A: std::str::FromStr>(
    text: &str,
    prefixes: &std::ops::RangeInclusive<u8>,
    right: &str,
) -> Result<(A, u8), RangeError> {
    let (address, prefix) = text.split_once('/').ok_or_else(|| wrong(text, right))?;
    let digits = !prefix.is_empty() && prefix.bytes().all(|b| b.is_ascii_digit());
    let prefix = prefix.parse::<u8>().ok().filter(|_| digits).ok_or_else(|| wrong(text, right))?;
    let address = address.parse().map_err(|_| wrong(text, right))?;
    if !prefixes.contains(&prefix) {
        return Err(wrong(
            text,
            format!("its prefix length must be from /{} to /{}", prefixes.start(), prefixes.end()),
        ));
    }
    Ok((address, prefix))
}

macro_rules! range_type {
    ($(#[$doc:meta])* $name:ident, $address:ty, $number:ty, $prefixes:ident, $right:literal) => {
        $(#[$doc])*
        #[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
        #[serde(try_from = "String", into = "String")]
        pub struct $name {
            first: $address,
            prefix: u8,
        }

        impl $name {
            /// Parses `ADDRESS/LENGTH`, the address being the range's first.
            ///
            /// # Errors
            /// When it is none, or its length is out of bounds.
            pub fn parse(text: &str) -> Result<Self, RangeError> {
                let (first, prefix) = split::<$address>(text, &$prefixes, $right)?;
                let range = $name { first, prefix };
                let begin = <$address>::from(<$number>::from(first) & !range.host_mask());
                if begin != first {
                    return Err(wrong(text, format!("the range starts at {begin}: write {begin}/{prefix}")));
                }
                Ok(range)
            }

            fn host_mask(self) -> $number {
                <$number>::MAX >> self.prefix
            }

            /// Its first address, which names it.
            pub fn first(self) -> $address {
                self.first
            }

            /// Returns the prefix length.
            pub fn prefix(self) -> u8 {
                self.prefix
            }

            pub fn last(self) -> $address {
                <$address>::from(<$number>::from(self.first) | self.host_mask())
            }

            /// Whether an address lies in it.
            pub fn contains(self, address: $address) -> bool {
                (self.first..=self.last()).contains(&address)
            }

            /// Whether both have addresses in common.
            pub fn overlaps(self, other: Self) -> bool {
                self.contains(other.first) || other.contains(self.first)
            }
        }

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                write!(f, "{}/{}", self.first, self.prefix)
            }
        }

        impl TryFrom<String> for $name {
            type Error = RangeError;
            fn try_from(text: String) -> Result<Self, RangeError> {
                $name::parse(&text)
            }
        }

        impl From<$name> for String {
            fn from(range: $name) -> String {
                range.to_string()
            }
        }
    };
}

range_type!(
    /// A range of IPv4 addresses.
    Subnet,
    Ipv4Addr,
    u32,
    PREFIX4,
    "it must be an IPv4 range, for example 198.51.100.0/24"
);
range_type!(
    /// A range of IPv6 addresses.
    Subnet6,
    Ipv6Addr,
    u128,
    PREFIX6,
    "it must be an IPv6 range, for example 2001:db8:1::/64"
);

/// Returns the address that SLAAC derives from a MAC address in the /64 of `prefix` (modified EUI-64, RFC 4291).
pub fn slaac_address(prefix: Ipv6Addr, Mac([a, b, c, d, e, f]): Mac) -> Ipv6Addr {
    let mut octets = prefix.octets();
    octets[8..].copy_from_slice(&[a ^ 2, b, c, 0xff, 0xfe, d, e, f]);
    octets.into()
}

/// The first three octets of the MAC addresses of a network's instances.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct MacPrefix(String);

impl MacPrefix {
    /// Parses `aa:00:55`.
    ///
    /// # Errors
    /// When it is none, or one of addresses of many receivers.
    pub fn parse(text: &str) -> Result<Self, RangeError> {
        let octets: Vec<&str> = text.split([':', '-']).collect();
        let octet = |octet: &&str| octet.len() == 2 && octet.bytes().all(|b| b.is_ascii_hexdigit());
        if octets.len() != 3 || !octets.iter().all(octet) {
            return Err(wrong(text, "it must be three octets, for example aa:00:55"));
        }
        if u8::from_str_radix(octets[0], 16).is_ok_and(|first| first & 1 == 1) {
            return Err(wrong(text, "the first octet must be even, because odd ones are for multicast"));
        }
        Ok(MacPrefix(octets.join(":").to_ascii_lowercase()))
    }

    /// The octets as text.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns a MAC address with this prefix and the last three octets of `mac`.
    #[must_use]
    pub fn instead_of(&self, mut mac: Mac) -> Mac {
        for (octet, text) in mac.0.iter_mut().zip(self.0.split(':')) {
            *octet = u8::from_str_radix(text, 16).expect("a prefix consists of octets");
        }
        mac
    }
}

impl TryFrom<String> for MacPrefix {
    type Error = RangeError;
    fn try_from(text: String) -> Result<Self, RangeError> {
        MacPrefix::parse(&text)
    }
}

impl fmt::Display for MacPrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl From<MacPrefix> for String {
    fn from(prefix: MacPrefix) -> String {
        prefix.0
    }
}

/// The way in which a network's instances are connected on a group's nodes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum LinkMode {
    /// Their cards are ports of the link, which is a bridge.
    Bridged,
    /// The node has a host route to each NIC; the link is the routing table.
    Routed,
}

impl LinkMode {
    /// `bridged` or `routed`.
    pub fn as_str(self) -> &'static str {
        match self {
            LinkMode::Bridged => "bridged",
            LinkMode::Routed => "routed",
        }
    }

    /// Parses one of these words.
    pub fn parse(text: &str) -> Option<Self> {
        [LinkMode::Bridged, LinkMode::Routed].into_iter().find(|mode| mode.as_str() == text)
    }
}

/// A network on a group's nodes.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Connection {
    pub mode: LinkMode,
    /// A bridge, or a routing table; empty for the main table.
    pub link: String,
    /// The NIC parameter `vlan`, in canonical form.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub vlan: String,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct Network {
    /// Stays when the name is a label only.
    pub uuid: Uuid,
    pub name: NetworkName,
    pub subnet: Subnet,
    /// The router among them.
    pub gateway: Option<Ipv4Addr>,
    /// Its IPv6 addresses.
    pub subnet6: Option<Subnet6>,
    /// The router among those.
    pub gateway6: Option<Ipv6Addr>,
    /// What its instances' MAC addresses begin with.
    pub mac_prefix: Option<MacPrefix>,
    /// Addresses that no instance gets.
    pub reserved: BTreeSet<Ipv4Addr>,
    /// The groups that it is connected to, by uuid.
    pub groups: BTreeMap<Uuid, Connection>,
    /// The name servers that cloud-init configures, in order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub dns: Vec<IpAddr>,
    /// Turns on the NIC parameter `spoof_filter` for its NICs.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub spoof_filter: bool,
    #[serde(default, skip_serializing_if = "GroupNames::is_empty")]
    pub security_groups: GroupNames,
    pub tags: Tags,
    /// Unset until the first change: see [`Network::serial`].
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub serial: Option<u32>,
}

impl Network {
    /// Returns a number that starts at 1, and grows with each job that changes the network.
    pub fn serial(&self) -> u32 {
        self.serial.unwrap_or(1)
    }

    /// Whether an address lies in it.
    pub fn contains(&self, ip: IpAddr) -> bool {
        match ip {
            IpAddr::V4(ip) => self.subnet.contains(ip),
            IpAddr::V6(ip) => self.subnet6.is_some_and(|range| range.contains(ip)),
        }
    }

    /// Why no instance may have an address of it, if that is so.
    pub fn withheld(&self, ip: IpAddr) -> Option<&'static str> {
        let gateway =
            self.gateway.map(IpAddr::from) == Some(ip) || self.gateway6.map(IpAddr::from) == Some(ip);
        match ip {
            _ if gateway => Some("the gateway"),
            IpAddr::V4(ip) if ip == self.subnet.first() => Some("the network address"),
            IpAddr::V4(ip) if ip == self.subnet.last() => Some("the broadcast address"),
            IpAddr::V4(ip) if self.reserved.contains(&ip) => Some("reserved"),
            IpAddr::V6(ip) if self.subnet6.is_some_and(|range| range.first() == ip) => {
                Some("the network address")
            }
            IpAddr::V4(_) | IpAddr::V6(_) => None,
        }
    }

    /// Its addresses that instances may have, in order, whether they have them or not.
    pub fn pool(&self) -> impl Iterator<Item = Ipv4Addr> {
        let (first, last) = (u32::from(self.subnet.first()), u32::from(self.subnet.last()));
        (first..=last).map(Ipv4Addr::from).filter(|ip| self.withheld(IpAddr::V4(*ip)).is_none())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refused(text: &str, word: &str) {
        let error = Subnet::parse(text).unwrap_err().to_string();
        assert!(error.contains(word), "{error}");
    }

    #[test]
    fn a_range_begins_with_its_address_and_has_a_bounded_length() {
        let range = Subnet::parse("198.51.100.64/26").unwrap();
        assert_eq!((range.first(), range.last()), ([198, 51, 100, 64].into(), [198, 51, 100, 127].into()));
        assert!(range.contains([198, 51, 100, 100].into()) && !range.contains([198, 51, 100, 128].into()));
        assert!(range.overlaps(Subnet::parse("198.51.0.0/16").unwrap()));
        assert!(!range.overlaps(Subnet::parse("198.51.100.0/26").unwrap()));
        assert_eq!(Subnet::try_from(String::from(range)), Ok(range));
        refused("198.51.100.1/24", "starts at 198.51.100.0");
        refused("198.51.100.0/31", "from /16 to /30");
        refused("10.0.0.0/8", "from /16 to /30");
        for text in
            ["", "198.51.100.0", "198.51.100.0/", "198.51.100.0/+24", "198.51.100/24", "2001:db8::/64"]
        {
            refused(text, "for example 198.51.100.0/24");
        }
        let range = Subnet6::parse("2001:db8:1::/64").unwrap();
        assert!(range.contains("2001:db8:1::5".parse().unwrap()));
        assert!(Subnet6::parse("2001:db8:1::1/64").is_err() && Subnet6::parse("198.51.100.0/24").is_err());
    }

    #[test]
    fn a_prefix_is_three_octets_of_one_receiver() {
        assert_eq!(MacPrefix::parse("AA:00:55").unwrap().as_str(), "aa:00:55");
        assert_eq!(
            MacPrefix::parse("aa:00:55").unwrap().instead_of(Mac([0xaa, 0, 0, 1, 2, 3])).to_string(),
            "aa:00:55:01:02:03"
        );
        for wrong in ["", "aa:00", "aa:00:5", "aa:00:55:01", "ag:00:55", "ab:00:55", "aa.00.55", "+a:00:55"] {
            assert!(MacPrefix::parse(wrong).is_err(), "{wrong}");
        }
        assert_eq!(LinkMode::parse("bridged"), Some(LinkMode::Bridged));
        assert_eq!(LinkMode::parse("ovs"), None);
    }
}
