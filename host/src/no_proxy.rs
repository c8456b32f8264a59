//! Matches hosts against the environment variable `no_proxy`.

use std::net::IpAddr;

/// Whether a list in the format of curl's `no_proxy` has a host: by its name, a domain above it, or a range of addresses.
pub fn bypasses_proxy(list: &str, host: &str) -> bool {
    let plain = |name: &str| name.trim_matches(['[', ']', '.']).to_ascii_lowercase();
    let bits = |text: &str| match text.parse().ok()? {
        IpAddr::V4(address) => Some((u128::from(address.to_bits()), 32_u32)),
        IpAddr::V6(address) => Some((address.to_bits(), 128)),
    };
    let host = plain(host);
    let in_range = |(address, width): (u128, u32), entry: &str| {
        let (network, prefix) =
            entry.split_once('/').map_or((entry, Ok(width)), |(it, bits)| (it, bits.parse()));
        let (network, _) = bits(&plain(network)).filter(|(_, own)| *own == width)?;
        Some((address ^ network).checked_shr(width.checked_sub(prefix.ok()?)?).unwrap_or(0) == 0)
    };
    let has = |entry: &str| match bits(&host) {
        Some(address) => in_range(address, entry) == Some(true),
        None => host.strip_suffix(&plain(entry)).is_some_and(|rest| rest.is_empty() || rest.ends_with('.')),
    };
    list.trim() == "*" || list.split([',', ' ', '\t']).any(has)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_proxy_matches_as_in_curl() {
        let list = "Site.test, .example.org.,127.0.0.0/8 192.0.2.7,fd00::/8,10.0.0.0/33";
        for host in ["site.test", "img.site.test.", "example.org", "127.3.2.1", "192.0.2.7", "[fd00::1]"] {
            assert!(bypasses_proxy(list, host), "{host}");
        }
        for host in ["website.test", "test", "128.0.0.1", "192.0.2.70", "[fe80::1]", "10.0.0.0"] {
            assert!(!bypasses_proxy(list, host), "{host}");
        }
        assert!(
            bypasses_proxy("*", "a.test")
                && !bypasses_proxy("*,b.test,", "a.test")
                && bypasses_proxy("::/0", "[::1]")
        );
    }
}
