//! The value of the NIC parameter `allowed_addresses`.

use std::{collections::BTreeSet, fmt, net::IpAddr};

use crate::{
    amounts,
    mac::Mac,
    params::{ParamValue, ValueKind},
};

/// Most entries of a list. Each one lengthens the rules that the node loads.
const ENTRIES_MAX: usize = 32;

/// An IPv4 or IPv6 prefix of any length, including a single address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct IpPrefix {
    first: IpAddr,
    length: u32,
}

/// Returns an address's bits, starting at the highest bit of the result.
fn bits(ip: IpAddr) -> u128 {
    match ip {
        IpAddr::V4(ip) => u128::from(ip.to_bits()) << 96,
        IpAddr::V6(ip) => ip.to_bits(),
    }
}

impl IpPrefix {
    pub fn host(ip: impl Into<IpAddr>) -> Self {
        let first: IpAddr = ip.into();
        IpPrefix { first, length: if first.is_ipv4() { 32 } else { 128 } }
    }

    /// Parses an address, or a prefix without host bits.
    pub fn parse(text: &str) -> Option<Self> {
        let Some((first, length)) = text.split_once('/') else {
            return text.parse::<IpAddr>().ok().map(Self::host);
        };
        let host = Self::host(first.parse::<IpAddr>().ok()?);
        let prefix = IpPrefix { length: amounts::whole(length).filter(|it| *it <= host.length)?, ..host };
        (prefix.bits() & !prefix.mask() == 0).then_some(prefix)
    }

    pub fn first(self) -> IpAddr {
        self.first
    }

    /// Returns the first address, starting at the highest bit of the result.
    pub fn bits(self) -> u128 {
        bits(self.first)
    }

    /// Returns the netmask, aligned like [`Self::bits`].
    pub fn mask(self) -> u128 {
        !u128::MAX.checked_shr(self.length).unwrap_or(0)
    }

    pub fn contains(self, ip: IpAddr) -> bool {
        ip.is_ipv4() == self.first.is_ipv4() && bits(ip) & self.mask() == self.bits()
    }
}

impl fmt::Display for IpPrefix {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self == Self::host(self.first) {
            true => write!(f, "{}", self.first),
            false => write!(f, "{}/{}", self.first, self.length),
        }
    }
}

/// The source addresses that a filtered NIC may use besides its own.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct AllowedAddresses {
    pub ips: BTreeSet<IpPrefix>,
    pub macs: BTreeSet<Mac>,
}

impl ParamValue for AllowedAddresses {
    const KIND: ValueKind = ValueKind::Text;

    fn accepted() -> String {
        format!(
            "up to {ENTRIES_MAX} IP addresses, prefixes without host bits and unicast MAC addresses, joined by +"
        )
    }

    fn parse(text: &str) -> Option<Self> {
        let mut all = Self::default();
        for entry in text.split('+').map(str::trim) {
            match Mac::parse(entry) {
                Some(mac) => all.macs.insert(mac),
                None => all.ips.insert(IpPrefix::parse(entry)?),
            };
        }
        (all.ips.len() + all.macs.len() <= ENTRIES_MAX).then_some(all)
    }

    fn show(&self) -> String {
        let ips = self.ips.iter().map(ToString::to_string);
        Vec::from_iter(ips.chain(self.macs.iter().map(ToString::to_string))).join("+")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_is_canonical_and_bounded() {
        let shown = |text: &str| AllowedAddresses::parse(text).map(|it| it.show());
        assert_eq!(
            shown("00:00:5E:00:01:07+2001:DB8::/61 + 192.0.2.7/32+0.0.0.0/0+192.0.2.7").unwrap(),
            "0.0.0.0/0+192.0.2.7+2001:db8::/61+00:00:5e:00:01:07"
        );
        let long = Vec::from_iter((0..=ENTRIES_MAX).map(|n| format!("192.0.2.{n}"))).join("+");
        for wrong in ["+", "192.0.2.7/24", "192.0.2.0/33", "::/129", "::/", "01:00:5e:00:00:01", "lan", &long]
        {
            assert_eq!(shown(wrong), None, "{wrong}");
        }
    }

    #[test]
    fn a_prefix_contains_addresses_of_its_family_only() {
        let contains = |prefix, ip: &str| IpPrefix::parse(prefix).unwrap().contains(ip.parse().unwrap());
        assert!(contains("192.0.2.8/29", "192.0.2.15") && !contains("192.0.2.8/29", "192.0.2.16"));
        assert!(contains("::/0", "2001:db8::1") && !contains("::/0", "192.0.2.1"));
    }
}
