//! Detection of the IP address at which other hosts reach this one.

use std::{fmt, io, net::IpAddr, time::Duration};

use tokio::{net::lookup_host, time::timeout};

/// A host name that does not resolve within this time does not help to choose an address.
const LOOKUP_LIMIT: Duration = Duration::from_secs(3);

/// An address of a network interface.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Address {
    pub ip: IpAddr,
    pub interface: String,
}

impl fmt::Display for Address {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(formatter, "{} ({})", self.ip, self.interface)
    }
}

/// The reason why no address was chosen.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum AddressError {
    #[error("cannot list this host's addresses")]
    List(#[from] io::Error),
    #[error("this host has no network address")]
    None,
    #[error(
        "this host has only IPv6 addresses, which need `listen = \"[::]:PORT\"` in the daemons' configuration files"
    )]
    OnlyIpv6,
    #[error("this host has several addresses: {}", .0.iter().map(Address::to_string).collect::<Vec<_>>().join(", "))]
    Several(Vec<Address>),
}

/// Lists the addresses of the interfaces that are up, without loopback and link-local ones.
///
/// # Errors
/// When the kernel does not list them.
pub fn list() -> io::Result<Vec<Address>> {
    let all = if_addrs::get_if_addrs()?.into_iter();
    let usable = all.filter(|found| found.is_oper_up() && !found.is_loopback() && !found.is_link_local());
    Ok(usable.map(|found| Address { ip: found.ip(), interface: found.name }).collect())
}

/// Returns the address of a daemon that listens on the wildcard address `listen`: the host's only one, or else the one that
/// `name` resolves to.
///
/// # Errors
/// When there is none, or the choice is ambiguous.
pub async fn detect(name: &str, listen: IpAddr) -> Result<IpAddr, AddressError> {
    let own = list()?;
    match choose(&own, listen, &[]) {
        Err(AddressError::Several(_)) => {
            let resolved = timeout(LOOKUP_LIMIT, lookup_host((name, 0))).await.ok().and_then(Result::ok);
            let resolved: Vec<IpAddr> = resolved.into_iter().flatten().map(|found| found.ip()).collect();
            choose(&own, listen, &resolved)
        }
        chosen => chosen,
    }
}

fn choose(own: &[Address], listen: IpAddr, resolved: &[IpAddr]) -> Result<IpAddr, AddressError> {
    let mut usable: Vec<Address> =
        own.iter().filter(|address| address.ip.is_ipv4() || listen.is_ipv6()).cloned().collect();
    usable.sort_by_key(|address| address.ip);
    usable.dedup_by_key(|address| address.ip);
    let named: Vec<&Address> = usable.iter().filter(|address| resolved.contains(&address.ip)).collect();
    match (&usable[..], &named[..]) {
        ([only], _) | (_, &[only]) => Ok(only.ip),
        ([], _) if own.is_empty() => Err(AddressError::None),
        ([], _) => Err(AddressError::OnlyIpv6),
        _ => Err(AddressError::Several(usable)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_is_chosen_only_when_it_is_unambiguous() {
        let ips = |text: &str| text.split_whitespace().map(|ip| ip.parse().unwrap()).collect::<Vec<IpAddr>>();
        let several = "this host has several addresses: 10.0.0.1 (eth0), 192.0.2.1 (eth0)";
        for (own, listen, resolved, expected) in [
            ("192.0.2.1", "0.0.0.0", "127.0.1.1", "192.0.2.1"),
            ("192.0.2.1 192.0.2.1 2001:db8::1", "0.0.0.0", "", "192.0.2.1"),
            ("192.0.2.1 10.0.0.1", "0.0.0.0", "192.0.2.1 2001:db8::1", "192.0.2.1"),
            ("192.0.2.1 10.0.0.1", "0.0.0.0", "127.0.1.1", several),
            ("192.0.2.1 10.0.0.1", "0.0.0.0", "192.0.2.1 10.0.0.1", several),
            ("2001:db8::1", "::", "", "2001:db8::1"),
            ("2001:db8::1", "0.0.0.0", "", "this host has only IPv6 addresses"),
            ("", "0.0.0.0", "", "this host has no network address"),
        ] {
            let own: Vec<_> =
                ips(own).into_iter().map(|ip| Address { ip, interface: "eth0".into() }).collect();
            let chosen = choose(&own, listen.parse().unwrap(), &ips(resolved));
            let chosen = chosen.map_or_else(|error| error.to_string(), |ip| ip.to_string());
            assert!(chosen.starts_with(expected), "{own:?}: {chosen}");
        }
    }
}
