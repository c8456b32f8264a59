//! An allow rule, and its text: `in tcp/80,443 from 192.0.2.0/24` or `out any to group:db`.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::{amounts, names::SecurityGroupName, params::IpPrefix};

/// Most ports and ranges of one rule.
const RANGES_MAX: usize = 32;
/// Longest part of a text that an error repeats, in characters.
const SHOWN_CHARS_MAX: usize = 80;

/// An invalid rule or service.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct RuleError(String);

fn quoted(text: &str) -> String {
    format!("{:?}", text.chars().take(SHOWN_CHARS_MAX).collect::<String>())
}

fn invalid(what: &str, text: &str, expected: &str) -> RuleError {
    RuleError(format!("invalid {what} {}: expected {expected}", quoted(text)))
}

/// The direction of a connection, seen from the guest.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Direction {
    In,
    Out,
}

impl Direction {
    pub const ALL: [Self; 2] = [Direction::In, Direction::Out];

    pub fn as_str(self) -> &'static str {
        match self {
            Direction::In => "in",
            Direction::Out => "out",
        }
    }

    fn preposition(self) -> &'static str {
        match self {
            Direction::In => "from",
            Direction::Out => "to",
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Protocol {
    Any,
    Tcp,
    Udp,
    /// ICMP and ICMPv6.
    Icmp,
    /// The number of an IP protocol that has no variant.
    Other(u8),
}

impl Protocol {
    fn parse(text: &str) -> Result<Self, RuleError> {
        Ok(match (text.to_ascii_lowercase().as_str(), amounts::whole::<u8>(text)) {
            ("any", _) => Protocol::Any,
            ("tcp", _) | (_, Some(6)) => Protocol::Tcp,
            ("udp", _) | (_, Some(17)) => Protocol::Udp,
            ("icmp" | "icmpv6", _) | (_, Some(1 | 58)) => Protocol::Icmp,
            // The kernel looks behind these extension headers of IPv6, so no packet has them as its protocol.
            (_, Some(0 | 43 | 44 | 59 | 60) | None) => {
                let expected =
                    "tcp, udp, icmp, any or the number of an IP protocol (ports follow a slash: tcp/22)";
                return Err(invalid("protocol", text, expected));
            }
            (_, Some(number)) => Protocol::Other(number),
        })
    }

    fn has_ports(self) -> bool {
        matches!(self, Protocol::Tcp | Protocol::Udp)
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Protocol::Any => f.write_str("any"),
            Protocol::Tcp => f.write_str("tcp"),
            Protocol::Udp => f.write_str("udp"),
            Protocol::Icmp => f.write_str("icmp"),
            Protocol::Other(number) => write!(f, "{number}"),
        }
    }
}

/// An inclusive range of destination ports.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct PortRange {
    pub first: u16,
    pub last: u16,
}

impl PortRange {
    pub const ALL: Self = PortRange { first: 1, last: u16::MAX };

    fn parse(text: &str) -> Result<Self, RuleError> {
        let (first, last) = text.split_once('-').unwrap_or((text, text));
        match (amounts::whole(first), amounts::whole(last)) {
            (Some(first @ 1..), Some(last)) if first <= last => Ok(PortRange { first, last }),
            _ => Err(invalid("port", text, "a number from 1 to 65535, or a rising range such as 8000-8080")),
        }
    }
}

impl fmt::Display for PortRange {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.first == self.last {
            true => write!(f, "{}", self.first),
            false => write!(f, "{}-{}", self.first, self.last),
        }
    }
}

/// A protocol with its ports, such as `tcp/80,443`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Service {
    protocol: Protocol,
    ports: Vec<PortRange>,
}

impl Service {
    pub fn protocol(&self) -> Protocol {
        self.protocol
    }

    /// Returns ranges that rise and do not overlap. Without any, all ports are meant.
    pub fn ports(&self) -> &[PortRange] {
        &self.ports
    }

    /// Parses the service of one connection, which has one protocol and at most one port.
    pub fn parse_single(text: &str) -> Result<Self, RuleError> {
        let service = Service::parse(text)?;
        let is_single = match service.ports[..] {
            [] => !service.protocol.has_ports() && service.protocol != Protocol::Any,
            [range] => range.first == range.last,
            _ => false,
        };
        if !is_single {
            return Err(invalid("service", text, "one protocol and port, such as tcp/22, udp/53 or icmp"));
        }
        Ok(service)
    }

    fn parse(text: &str) -> Result<Self, RuleError> {
        let Some((name, list)) = text.split_once('/') else {
            return Ok(Service { protocol: Protocol::parse(text)?, ports: Vec::new() });
        };
        let protocol = Protocol::parse(name)?;
        if !protocol.has_ports() {
            return Err(invalid("service", text, "ports only after tcp or udp"));
        }
        let mut ports = list.split(',').map(PortRange::parse).collect::<Result<Vec<_>, _>>()?;
        ports.sort();
        ports.dedup_by(|later, earlier| {
            let overlaps = later.first <= earlier.last;
            if overlaps {
                earlier.last = earlier.last.max(later.last);
            }
            overlaps
        });
        if ports.len() > RANGES_MAX {
            return Err(invalid("ports", list, &format!("at most {RANGES_MAX} ports and ranges")));
        }
        Ok(Service { protocol, ports })
    }

    /// Whether it includes the service of one connection.
    pub(crate) fn includes(&self, single: &Service) -> bool {
        let has_port =
            |port: &PortRange| self.ports.iter().any(|it| (it.first..=it.last).contains(&port.first));
        (self.protocol == Protocol::Any || self.protocol == single.protocol)
            && (self.ports.is_empty() || single.ports.iter().all(has_port))
    }
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.protocol)?;
        for (index, range) in self.ports.iter().enumerate() {
            write!(f, "{}{range}", if index == 0 { '/' } else { ',' })?;
        }
        Ok(())
    }
}

/// The other end of a connection.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Peer {
    Any,
    Prefix(IpPrefix),
    /// The addresses of a group's members.
    Group(SecurityGroupName),
}

impl Peer {
    fn parse(text: &str) -> Result<Self, RuleError> {
        if let Some(name) = text.strip_prefix("group:") {
            return SecurityGroupName::parse(name).map(Peer::Group).map_err(|why| RuleError(why.to_string()));
        }
        if text.eq_ignore_ascii_case("any") {
            return Ok(Peer::Any);
        }
        // No packet has an IPv4-mapped address.
        let prefix = IpPrefix::parse(text).filter(|it| it.first() == it.first().to_canonical());
        let expected = "any, an IP address, a prefix without host bits such as 192.0.2.0/24, or group:NAME";
        prefix.map(Peer::Prefix).ok_or_else(|| invalid("peer", text, expected))
    }

    pub fn group(&self) -> Option<&SecurityGroupName> {
        if let Peer::Group(name) = self { Some(name) } else { None }
    }
}

impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Peer::Any => f.write_str("any"),
            Peer::Prefix(prefix) => write!(f, "{prefix}"),
            Peer::Group(name) => write!(f, "group:{name}"),
        }
    }
}

/// A kind of connection that is allowed, with the replies to it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Rule {
    pub direction: Direction,
    pub service: Service,
    pub peer: Peer,
}

impl Rule {
    /// Returns the rule that allows every connection of a direction.
    pub fn everything(direction: Direction) -> Self {
        Rule { direction, service: Service { protocol: Protocol::Any, ports: Vec::new() }, peer: Peer::Any }
    }

    /// Parses a rule. Unlike that of `from_str`, an error does not repeat the whole text.
    pub fn parse(text: &str) -> Result<Self, RuleError> {
        let words = Vec::from_iter(text.split_whitespace().take(5));
        let [direction, service, preposition, peer] = words[..] else {
            let expected =
                "expected four words, such as \"in tcp/80,443 from any\" or \"out udp/53 to 192.0.2.1\"";
            return Err(RuleError(expected.to_owned()));
        };
        let found = Direction::ALL.into_iter().find(|it| direction.eq_ignore_ascii_case(it.as_str()));
        let direction = found.ok_or_else(|| invalid("direction", direction, "in or out"))?;
        if !preposition.eq_ignore_ascii_case(direction.preposition()) {
            let expected =
                format!("{} in a rule that starts with {}", direction.preposition(), direction.as_str());
            return Err(invalid("word", preposition, &expected));
        }
        Ok(Rule { direction, service: Service::parse(service)?, peer: Peer::parse(peer)? })
    }
}

impl FromStr for Rule {
    type Err = RuleError;

    fn from_str(text: &str) -> Result<Self, RuleError> {
        Rule::parse(text).map_err(|why| RuleError(format!("rule {}: {why}", quoted(text))))
    }
}

impl TryFrom<String> for Rule {
    type Error = RuleError;

    fn try_from(text: String) -> Result<Self, RuleError> {
        text.parse()
    }
}

impl fmt::Display for Rule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Rule { direction, service, peer } = self;
        write!(f, "{} {service} {} {peer}", direction.as_str(), direction.preposition())
    }
}

impl From<Rule> for String {
    fn from(rule: Rule) -> String {
        rule.to_string()
    }
}
