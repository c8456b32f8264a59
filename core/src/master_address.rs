//! The master address: a floating IP address that the current master's host has in addition to its own.

use std::{
    fmt,
    net::{IpAddr, Ipv6Addr},
    str::FromStr,
};

use serde::{Deserialize, Serialize};

/// The address at which the current master is always reachable.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct MasterAddress {
    /// The network device that has it; every master candidate has one of this name.
    pub netdev: String,
    pub ip: MasterIp,
}

impl fmt::Display for MasterAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} on {}", self.ip, self.netdev)
    }
}

/// An address with the length of its network's prefix.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct MasterIp {
    ip: IpAddr,
    prefix: u8,
}

/// An invalid master address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("it must be the address of a host, such as 192.0.2.10 or 192.0.2.10/24")]
pub struct MasterIpError;

fn bits(ip: IpAddr) -> u8 {
    if ip.is_ipv4() { 32 } else { 128 }
}

impl MasterIp {
    pub fn ip(self) -> IpAddr {
        self.ip
    }

    pub fn prefix(self) -> u8 {
        self.prefix
    }
}

impl FromStr for MasterIp {
    type Err = MasterIpError;

    /// Without a prefix it is the address alone: the device gets no route by it.
    fn from_str(text: &str) -> Result<Self, MasterIpError> {
        let parse = || {
            let (ip, prefix) = text.split_once('/').map_or((text, None), |(ip, prefix)| (ip, Some(prefix)));
            let ip = ip.parse::<IpAddr>().ok()?.to_canonical();
            let prefix = match prefix {
                None => bits(ip),
                Some(prefix) => prefix.parse().ok().filter(|prefix| (1..=bits(ip)).contains(prefix))?,
            };
            let is_host = match ip {
                IpAddr::V4(ip) => !ip.is_unspecified() && !ip.is_multicast() && !ip.is_broadcast(),
                // The address of the host itself is no use to others, and would be taken from it.
                IpAddr::V6(ip) => !ip.is_unspecified() && !ip.is_multicast() && ip != Ipv6Addr::LOCALHOST,
            };
            is_host.then_some(MasterIp { ip, prefix })
        };
        parse().ok_or(MasterIpError)
    }
}

impl fmt::Display for MasterIp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.ip, self.prefix)
    }
}

impl TryFrom<String> for MasterIp {
    type Error = MasterIpError;
    fn try_from(text: String) -> Result<Self, MasterIpError> {
        text.parse()
    }
}

impl From<MasterIp> for String {
    fn from(ip: MasterIp) -> String {
        ip.to_string()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_a_master_address() {
        for (text, right) in [
            ("192.0.2.10", Some("192.0.2.10/32")),
            ("192.0.2.10/24", Some("192.0.2.10/24")),
            ("2001:db8::a", Some("2001:db8::a/128")),
            ("2001:db8::a/64", Some("2001:db8::a/64")),
            ("", None),
            ("master", None),
            ("192.0.2.10/", None),
            ("192.0.2.10/0", None),
            ("192.0.2.10/33", None),
            ("192.0.2.10/24/24", None),
            ("2001:db8::a/129", None),
            ("0.0.0.0", None),
            ("255.255.255.255", None),
            ("224.0.0.1", None),
            ("::1", None),
        ] {
            let parsed = text.parse::<MasterIp>().ok().map(|ip| ip.to_string());
            assert_eq!(parsed.as_deref(), right, "{text}");
        }
    }
}
