//! The node's addresses and ports at which QEMU listens for a guest.

use std::{
    io,
    net::{IpAddr, Ipv4Addr, TcpListener},
};

use muster_core::{
    params::{Link, NicMode},
    spec::NicSpec,
};
use serde::Deserialize;

use super::program::iproute2_json;

#[derive(Debug, Deserialize)]
struct Interface {
    addr_info: Vec<Address>,
}

#[derive(Debug, Deserialize)]
struct Address {
    local: Option<IpAddr>,
}

/// Returns the first IPv4 address of an interface, or else its first IPv6 address that is not link-local.
pub(crate) async fn interface_address(name: &Link) -> io::Result<IpAddr> {
    let listed =
        iproute2_json::<Vec<Interface>>(&format!("ip -json address show dev {}", name.as_str())).await;
    first_address(&listed.map_err(io::Error::other)?)
        .ok_or_else(|| io::Error::other("the interface has no address"))
}

fn first_address(interfaces: &[Interface]) -> Option<IpAddr> {
    let addresses = interfaces.iter().flat_map(|it| &it.addr_info).filter_map(|address| address.local);
    addresses
        .filter(|ip| !matches!(ip, IpAddr::V6(ip) if ip.is_unicast_link_local()))
        .min_by_key(IpAddr::is_ipv6)
}

/// Checks that the `ssh_port` of each user-mode NIC is free. QEMU's own error would not give the cause.
pub(crate) fn check_ssh_ports<'a>(nics: impl IntoIterator<Item = &'a NicSpec>) -> Result<(), String> {
    // They stay bound until the end, so that two NICs cannot have the same one.
    let mut bound = Vec::new();
    for nic in nics.into_iter().filter(|nic| nic.params.mode == NicMode::User) {
        let Some(port) = nic.params.ssh_port.and_then(|port| u16::try_from(port.0).ok()) else { continue };
        bound.push(TcpListener::bind((Ipv4Addr::LOCALHOST, port)).map_err(|why| {
            format!(
                "cannot use ssh_port={port}: cannot listen on 127.0.0.1:{port}: {why}; choose another port"
            )
        })?);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn ipv4_is_preferred_and_link_local_addresses_are_skipped() {
        let check = |addresses: &[&str], expected: Option<&str>| {
            let listed: Vec<_> = addresses.iter().map(|ip| json!({ "local": ip })).collect();
            let interface = serde_json::from_value(json!({ "addr_info": listed })).unwrap();
            assert_eq!(first_address(&[interface]).map(|ip| ip.to_string()).as_deref(), expected);
        };
        check(&["2001:db8::1", "192.0.2.2", "192.0.2.1"], Some("192.0.2.2"));
        check(&["fe80::1", "2001:db8::1"], Some("2001:db8::1"));
        check(&["fe80::1"], None);
    }
}
