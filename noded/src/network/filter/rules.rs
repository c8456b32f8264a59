//! Writes the filter's chains in the language of nft.
//!
//! A comparison with a header that is truncated or malformed never matches. So each chain accepts what it has verified, and
//! ends with a drop.

use std::net::{Ipv4Addr, Ipv6Addr};

use muster_core::{
    networks::slaac_address,
    params::{AllowedAddresses, IpPrefix},
    spec::NicSpec,
};

const LINK_LOCAL: Ipv6Addr = Ipv6Addr::new(0xfe80, 0, 0, 0, 0, 0, 0, 0);
/// IPv4, ARP, RARP and IPv6.
const ETHER_TYPES: &str = "0x0800, 0x0806, 0x8035, 0x86dd";

/// The chains for packets whose source has been verified. Those for IPv6 return the messages that claim a target address.
///
/// - A later fragment is harmless without the first, which must therefore show the transport header. Extension headers
///   behind a fragment header could push it into the next fragment, and the kernel does not look behind AH (51).
/// - The two ports are compared in separate rules, because nft 1.0.6 merges adjacent inequalities into one.
pub(super) const SHARED_CHAINS: &str = "
chain from-ipv4 {
    ip frag-off & 0x1fff != 0 accept
    meta l4proto != { 1, 17 } accept
    udp sport 67 counter drop
    udp dport != 68 accept
    icmp type != { redirect, router-advertisement } accept
    counter drop
}
chain from-ipv6 {
    frag frag-off != 0 accept
    frag nexthdr { 0, 43, 44, 60 } counter drop
    meta l4proto != { 17, 51, 58 } accept
    udp sport 547 counter drop
    udp dport != 546 accept
    exthdr frag exists icmpv6 type 133-137 counter drop
    icmpv6 type nd-neighbor-advert return
    icmpv6 type != { nd-router-advert, nd-redirect } accept
    counter drop
}
chain from-unspecified {
    exthdr frag exists counter drop
    icmpv6 type { mld-listener-report, mld2-listener-report, nd-router-solicit } accept
    icmpv6 type nd-neighbor-solicit return
    counter drop
}
";

/// Returns all source addresses of a NIC.
pub(in crate::network) fn sources(nic: &NicSpec) -> AllowedAddresses {
    let mut all = nic.params.allowed_addresses.clone().unwrap_or_default();
    all.macs.insert(nic.mac);
    all.ips.extend(nic.ip.map(IpPrefix::host));
    let subnet = nic.network_info.as_ref().and_then(|it| it.subnet6).filter(|it| it.prefix() == 64);
    for prefix in subnet.map(|it| it.first()).into_iter().chain([LINK_LOCAL]) {
        all.ips.insert(IpPrefix::host(slaac_address(prefix, nic.mac)));
    }
    all
}

fn set(items: impl IntoIterator<Item = impl ToString>) -> String {
    format!("{{ {} }}", Vec::from_iter(items.into_iter().map(|it| it.to_string())).join(", "))
}

/// Writes a set without the prefixes that another one contains: the intervals of a set must not overlap.
fn prefix_set(prefixes: &[IpPrefix], extra: Option<IpPrefix>) -> String {
    let mut all = Vec::from_iter(prefixes.iter().copied().chain(extra));
    all.sort();
    all.dedup_by(|later, earlier| earlier.contains(later.first()));
    set(all)
}

/// Returns the rules for the frames that a NIC sends; `None` if it has no filter.
pub(super) fn of_nic(nic: &NicSpec) -> Option<String> {
    let AllowedAddresses { ips, macs } = nic.params.is_filtered().then(|| sources(nic))?;
    let (v4, v6): (Vec<IpPrefix>, Vec<IpPrefix>) = ips.iter().partition(|it| it.first().is_ipv4());
    // A tag with the ID 0 carries only a priority.
    let (macs, vlans) = (set(macs), set(nic.params.vlan.iter().flat_map(|it| &it.tagged).chain(&[0])));
    // These read the raw header: the later rules look behind a tag, and in recent kernels also behind a second one or PPPoE.
    let mut rules = vec![
        format!("ether saddr != {macs} counter drop"),
        format!("@ll,96,16 != {{ {ETHER_TYPES}, 0x8100 }} counter drop"),
        format!("@ll,96,16 0x8100 @ll,128,16 != {{ {ETHER_TYPES} }} counter drop"),
        format!("@ll,96,16 0x8100 @ll,112,16 & 0xfff != {vlans} counter drop"),
    ];
    rules.extend((!v4.is_empty()).then(|| format!("ip saddr {} goto from-ipv4", prefix_set(&v4, None))));
    rules.push(format!("ip6 saddr {} jump from-ipv6", prefix_set(&v6, None)));
    rules.push("ip6 saddr :: jump from-unspecified".to_owned());
    rules.push(format!(
        "ip6 saddr != {} counter drop",
        prefix_set(&v6, Some(IpPrefix::host(Ipv6Addr::UNSPECIFIED)))
    ));
    // The target of a neighbour advertisement or of duplicate address detection, for which nft 1.0.6 has no name.
    rules.extend(
        v6.iter()
            .map(|it| format!("meta protocol ip6 @th,64,128 & {:#x} == {:#x} accept", it.mask(), it.bits())),
    );
    // DHCP clients and ARP probes have no address yet.
    let senders = prefix_set(&v4, Some(IpPrefix::host(Ipv4Addr::UNSPECIFIED)));
    rules.extend([
        "ip saddr 0.0.0.0 ip frag-off & 0x3fff == 0 udp sport 68 udp dport 67 accept".to_owned(),
        format!("arp htype 1 arp ptype ip arp hlen 6 arp plen 4 arp saddr ether {macs} arp saddr ip {senders} accept"),
        // QEMU announces a migrated guest to the switches with RARP requests.
        "meta protocol 0x8035 @nh,48,16 3 accept".to_owned(),
        "counter drop".to_owned(),
    ]);
    Some(rules.join("\n"))
}

/// Returns the chain that applies rules to a device.
///
/// Recent kernels attach a chain to the next device that gets the same name, so it first compares the index.
pub(super) fn device_chain(name: &str, index: u32, priority: i32, rules: &str) -> String {
    let hook = format!("type filter hook ingress device \"{name}\" priority {priority}");
    format!("chain {name}-{index} {{\n{hook}\nmeta iif != {index} accept\n{rules}\n}}\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::samples;

    #[test]
    fn only_a_tap_device_with_the_parameter_has_rules() {
        let has_rules =
            |mode, filter| of_nic(&samples::nic(1, &[("mode", mode), ("spoof_filter", filter)])).is_some();
        assert!(has_rules("bridged", "true") && has_rules("routed", "true"));
        assert!(!has_rules("bridged", "false") && !has_rules("user", "true"));
    }

    #[test]
    fn a_set_has_no_overlapping_prefixes() {
        let nic = samples::nic(1, &[("allowed_addresses", "10.0.0.0+10.0.0.0/8+10.1.0.0/16+192.0.2.7")]);
        let all = Vec::from_iter(sources(&nic).ips);
        assert_eq!(prefix_set(&all, None), "{ 10.0.0.0/8, 192.0.2.7, fe80::a800:ff:fe00:1 }");
    }
}
