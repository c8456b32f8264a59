//! Frames that a guest may or may not send, without their destination address. Checksums are left at zero.

use std::net::IpAddr;

use self::Passes::{Always, IfAllowed, Unfiltered};

/// The NIC that sends the frames, and its `allowed_addresses` for [`Passes::IfAllowed`].
pub(super) const NIC: &str = "mac=aa:00:00:00:00:01,ip=192.0.2.7";
pub(super) const ALLOWED: &str = "192.0.2.128/29+192.0.2.130+2001:db8:0:8::/61+00:00:5e:00:01:07";

pub(super) const MAC: [u8; 6] = [0xaa, 0, 0, 0, 0, 1];
pub(super) const FOREIGN_MAC: [u8; 6] = [0xaa, 0, 0, 0, 0, 0x66];
const VIRTUAL_MAC: [u8; 6] = [0, 0, 0x5e, 0, 1, 7];
pub(super) const OWN: &str = "192.0.2.7";
pub(super) const FOREIGN: &str = "192.0.2.66";
const LINK_LOCAL: &str = "fe80::a800:ff:fe00:1";
pub(super) const SLAAC: &str = "2001:db8::a800:ff:fe00:1";
pub(super) const FOREIGN6: &str = "2001:db8::66";

const ICMP: u8 = 1;
const TCP: u8 = 6;
const UDP: u8 = 17;
const FRAGMENT: u8 = 44;
const AH: u8 = 51;
const ICMP6: u8 = 58;
const OPTIONS: u8 = 60;

/// The condition under which a frame passes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Passes {
    Always,
    IfAllowed,
    Unfiltered,
}

pub(super) type Case = (Passes, &'static str, Vec<u8>);

pub(super) fn octets(ip: &str) -> Vec<u8> {
    match ip.parse().unwrap() {
        IpAddr::V4(ip) => ip.octets().into(),
        IpAddr::V6(ip) => ip.octets().into(),
    }
}

fn length(bytes: usize) -> [u8; 2] {
    u16::try_from(bytes).unwrap().to_be_bytes()
}

fn ethernet(protocol: u16, parts: &[&[u8]]) -> Vec<u8> {
    [&MAC[..], &protocol.to_be_bytes(), &parts.concat()].concat()
}

fn from(mac: [u8; 6], frame: &[u8]) -> Vec<u8> {
    [&mac, &frame[6..]].concat()
}

fn tagged(protocol: u16, id: u16, frame: &[u8]) -> Vec<u8> {
    ethernet(protocol, &[&id.to_be_bytes(), &frame[6..]])
}

/// Asks for the address 192.0.2.1.
pub(super) fn arp(mac: [u8; 6], sender: &str) -> Vec<u8> {
    ethernet(0x0806, &[&[0, 1, 8, 0, 6, 4, 0, 1], &mac, &octets(sender), &[0; 6], &octets("192.0.2.1")])
}

fn rarp(operation: u8) -> Vec<u8> {
    ethernet(0x8035, &[&[0, 1, 8, 0, 6, 4, 0, operation], &MAC, &[0; 4], &MAC, &[0; 4]])
}

fn fragment4(source: &str, offset: u16, protocol: u8, data: &[u8]) -> Vec<u8> {
    let header = [[0x45, 0], length(20 + data.len()), [0, 0], offset.to_be_bytes(), [64, protocol], [0, 0]];
    ethernet(0x0800, &[&header.concat(), &octets(source), &octets("192.0.2.9"), data])
}

fn ipv4(source: &str, protocol: u8, data: &[u8]) -> Vec<u8> {
    fragment4(source, 0, protocol, data)
}

fn ipv6(source: &str, next: u8, data: &[u8]) -> Vec<u8> {
    ethernet(
        0x86dd,
        &[&[0x60, 0, 0, 0], &length(data.len()), &[next, 255], &octets(source), &octets("ff02::1"), data],
    )
}

/// Prepends an extension header. In a fragment header, `field` is the offset, plus 1 if more fragments follow.
fn extension(next: u8, field: u8, data: &[u8]) -> Vec<u8> {
    [&[next, 0, 0, field, 0, 0, 0, 0], data].concat()
}

fn udp(source: u16, destination: u16) -> Vec<u8> {
    [source, destination, 8, 0].map(u16::to_be_bytes).concat()
}

fn icmp(kind: u8, target: &str) -> Vec<u8> {
    [vec![kind, 0, 0, 0, 0, 0, 0, 0], octets(target)].concat()
}

pub(super) fn all() -> Vec<Case> {
    [link_cases(), ipv4_cases(), ipv6_cases()].concat()
}

fn link_cases() -> Vec<Case> {
    let own = arp(MAC, OWN);
    let packet = ipv4(OWN, TCP, &[0; 20]);
    let pppoe = ethernet(0x8864, &[&[0x11, 0, 0, 1, 0, 42, 0, 0x21], &packet[8..]]);
    vec![
        (Always, "ARP probe", arp(MAC, "0.0.0.0")),
        (Always, "ARP", own.clone()),
        (Always, "RARP request", rarp(3)),
        (Always, "priority tag", tagged(0x8100, 0x6000, &own)),
        (IfAllowed, "VRRP's ARP", from(VIRTUAL_MAC, &arp(VIRTUAL_MAC, "192.0.2.130"))),
        (Unfiltered, "foreign MAC", from(FOREIGN_MAC, &own)),
        (Unfiltered, "foreign MAC in ARP", arp(FOREIGN_MAC, OWN)),
        (Unfiltered, "foreign IP in ARP", arp(MAC, FOREIGN)),
        (Unfiltered, "truncated ARP", own[..24].to_vec()),
        (Unfiltered, "RARP reply", rarp(4)),
        (Unfiltered, "other protocol", ethernet(0x88b5, &[&[0; 46]])),
        (Unfiltered, "tagged PPPoE", tagged(0x8100, 0, &pppoe)),
        (Unfiltered, "PPPoE", pppoe),
        (Unfiltered, "foreign VLAN", tagged(0x8100, 20, &own)),
        (Unfiltered, "802.1ad", tagged(0x88a8, 0, &own)),
        (Unfiltered, "two tags", tagged(0x8100, 0, &tagged(0x8100, 20, &packet))),
        (Unfiltered, "foreign IP behind a tag", tagged(0x8100, 0, &arp(MAC, FOREIGN))),
    ]
}

fn ipv4_cases() -> Vec<Case> {
    vec![
        (Always, "TCP", ipv4(OWN, TCP, &[0; 20])),
        (Always, "ping", ipv4(OWN, ICMP, &icmp(8, OWN))),
        (Always, "DHCP discovery", ipv4("0.0.0.0", UDP, &udp(68, 67))),
        (Always, "DHCP renewal", ipv4(OWN, UDP, &udp(68, 67))),
        (Always, "first fragment", fragment4(OWN, 0x2000, UDP, &udp(9, 9))),
        (Always, "later fragment", fragment4(OWN, 1, UDP, &udp(67, 68))),
        (IfAllowed, "IPv4 prefix", ipv4("192.0.2.135", UDP, &udp(9, 9))),
        (Unfiltered, "beyond the IPv4 prefix", ipv4("192.0.2.136", UDP, &udp(9, 9))),
        (Unfiltered, "foreign IPv4", ipv4(FOREIGN, TCP, &[0; 20])),
        (Unfiltered, "foreign fragment", fragment4(FOREIGN, 1, UDP, &udp(9, 9))),
        (Unfiltered, "no IPv4 source", ipv4("0.0.0.0", UDP, &udp(9, 9))),
        (Unfiltered, "DHCP reply to a relay", ipv4(OWN, UDP, &udp(67, 67))),
        (Unfiltered, "DHCP reply from another port", ipv4(OWN, UDP, &udp(9, 68))),
        (Unfiltered, "fragmented DHCP reply", fragment4(OWN, 0x2000, UDP, &udp(67, 68))),
        (Unfiltered, "ICMP redirect", ipv4(OWN, ICMP, &icmp(5, OWN))),
        (Unfiltered, "ICMP router advertisement", ipv4(OWN, ICMP, &icmp(9, OWN))),
    ]
}

fn ipv6_cases() -> Vec<Case> {
    let own = |next, data: &[u8]| ipv6(LINK_LOCAL, next, data);
    let (ping, router) = (icmp(128, "::"), icmp(134, LINK_LOCAL));
    let headers_only = own(FRAGMENT, &extension(OPTIONS, 1, &extension(ICMP6, 0, &[])));
    vec![
        (Always, "link-local", own(ICMP6, &ping)),
        (Always, "SLAAC", ipv6(SLAAC, TCP, &[0; 20])),
        (Always, "DAD", ipv6("::", ICMP6, &icmp(135, SLAAC))),
        (Always, "MLD before DAD", ipv6("::", 0, &extension(ICMP6, 0, &icmp(143, "::")))),
        (Always, "router solicitation", own(ICMP6, &icmp(133, "::"))),
        (Always, "neighbour solicitation", own(ICMP6, &icmp(135, FOREIGN6))),
        (Always, "neighbour advertisement", own(ICMP6, &icmp(136, SLAAC))),
        (Always, "DHCPv6 request", own(UDP, &udp(546, 547))),
        (Always, "first IPv6 fragment", own(FRAGMENT, &extension(ICMP6, 1, &ping))),
        (Always, "later IPv6 fragment", own(FRAGMENT, &extension(ICMP6, 8, &router))),
        (IfAllowed, "IPv6 prefix", ipv6("2001:db8:0:f::1", ICMP6, &ping)),
        (IfAllowed, "target in the prefix", own(ICMP6, &icmp(136, "2001:db8:0:f::1"))),
        (Unfiltered, "target beyond the prefix", own(ICMP6, &icmp(136, "2001:db8:0:10::1"))),
        (Unfiltered, "foreign IPv6", ipv6(FOREIGN6, ICMP6, &icmp(136, SLAAC))),
        (Unfiltered, "foreign link-local", ipv6("fe80::1", ICMP6, &ping)),
        (Unfiltered, "no IPv6 source", ipv6("::", ICMP6, &icmp(128, SLAAC))),
        (Unfiltered, "foreign DAD", ipv6("::", ICMP6, &icmp(135, FOREIGN6))),
        (Unfiltered, "foreign target", own(ICMP6, &icmp(136, FOREIGN6))),
        (
            Unfiltered,
            "foreign target behind options",
            own(OPTIONS, &extension(ICMP6, 0, &icmp(136, FOREIGN6))),
        ),
        (Unfiltered, "fragmented advertisement", own(FRAGMENT, &extension(ICMP6, 1, &icmp(136, SLAAC)))),
        (Unfiltered, "DHCPv6 reply to a relay", own(UDP, &udp(547, 547))),
        (Unfiltered, "DHCPv6 reply from another port", own(UDP, &udp(9, 546))),
        (Unfiltered, "ICMPv6 redirect", own(ICMP6, &icmp(137, LINK_LOCAL))),
        (Unfiltered, "RA", own(ICMP6, &router)),
        (Unfiltered, "RA behind options", own(OPTIONS, &extension(ICMP6, 0, &router))),
        (Unfiltered, "RA behind AH", own(AH, &extension(ICMP6, 0, &router))),
        (Unfiltered, "RA in a fragment", own(FRAGMENT, &extension(ICMP6, 0, &router))),
        (Unfiltered, "padding that looks like a header", [headers_only.clone(), ping].concat()),
        (Unfiltered, "first fragment without ICMPv6", headers_only),
    ]
}

/// Returns the cases for a NIC without an IP address and a network, which has the tagged VLAN 20.
pub(super) fn trunk_cases() -> Vec<Case> {
    let ping = ipv6(LINK_LOCAL, ICMP6, &icmp(128, "::"));
    vec![
        (Always, "DHCP discovery", ipv4("0.0.0.0", UDP, &udp(68, 67))),
        (Always, "own VLAN", tagged(0x8100, 20, &ping)),
        (Unfiltered, "foreign VLAN", tagged(0x8100, 21, &ping)),
        (Unfiltered, "two tags", tagged(0x8100, 20, &tagged(0x8100, 20, &ping))),
        (Unfiltered, "RA in its VLAN", tagged(0x8100, 20, &ipv6(LINK_LOCAL, ICMP6, &icmp(134, "::")))),
        (Unfiltered, "IPv4", ipv4(OWN, TCP, &[0; 20])),
        (Unfiltered, "SLAAC", ipv6(SLAAC, TCP, &[0; 20])),
    ]
}
