//! The `network-config` of a seed, in cloud-init's version 2.

use std::net::IpAddr;

use muster_core::{cloud_init::InterfaceNumbers, spec::NicSpec};
use serde_json::{Map, Value, json};

/// The distance between the metrics of two NICs' default routes. The first NIC has the lowest.
const METRIC_STEP: usize = 100;

/// Describes all NICs. They are matched by MAC address, and named `eth0`, `eth1` and so on in every distribution.
pub(super) fn config(nics: &[NicSpec], numbers: &InterfaceNumbers) -> Value {
    let mut ethernets = Map::new();
    for (index, (nic, number)) in nics.iter().zip(numbers.of(nics)).enumerate() {
        let (name, metric) = (format!("eth{number}"), METRIC_STEP * (index + 1));
        let mut entry = fixed(nic, metric).unwrap_or_else(|| dhcp(index, metric));
        entry["match"] = json!({ "macaddress": nic.mac.to_string() });
        entry["set-name"] = json!(name);
        if let Some(network) = nic.network_info.as_ref().filter(|network| !network.dns.is_empty()) {
            entry["nameservers"] = json!({ "addresses": network.dns });
        }
        ethernets.insert(name, entry);
    }
    json!({ "version": 2, "ethernets": ethernets })
}

/// Describes the static address of a NIC. Only a network supplies the prefix length that it needs.
fn fixed(nic: &NicSpec, metric: usize) -> Option<Value> {
    let (ip, network) = (nic.ip?, nic.network_info.as_ref()?);
    let (prefix, gateway, everywhere) = match ip {
        IpAddr::V4(_) => (network.subnet.prefix(), network.gateway.map(IpAddr::from), "0.0.0.0/0"),
        IpAddr::V6(_) => (network.subnet6?.prefix(), network.gateway6.map(IpAddr::from), "::/0"),
    };
    let mut entry = json!({ "addresses": [format!("{ip}/{prefix}")] });
    if let Some(gateway) = gateway {
        entry["routes"] = json!([{ "to": everywhere, "via": gateway, "metric": metric }]);
    }
    Some(entry)
}

/// Describes a NIC that uses DHCP. The boot waits only for the first NIC, because the others may have no server.
fn dhcp(index: usize, metric: usize) -> Value {
    json!({ "dhcp4": true, "dhcp4-overrides": { "route-metric": metric }, "optional": index > 0 })
}

#[cfg(test)]
mod tests {
    use muster_core::spec::NetworkSpec;

    use super::*;
    use crate::samples;

    /// Returns the second of two NICs, without the keys that identify it.
    fn second(ip: Option<&str>, network: Option<Value>) -> Value {
        let network_info =
            network.map(|network| Box::new(serde_json::from_value::<NetworkSpec>(network).unwrap()));
        let nic = NicSpec { ip: ip.map(|ip| ip.parse().unwrap()), network_info, ..samples::nic(2, &[]) };
        let mut entry =
            config(&[samples::nic(1, &[]), nic], &InterfaceNumbers::default())["ethernets"]["eth1"].take();
        let keys = entry.as_object_mut().unwrap();
        assert_eq!(keys.remove("match"), Some(json!({ "macaddress": "aa:00:00:00:00:02" })));
        assert_eq!(keys.remove("set-name"), Some(json!("eth1")));
        entry
    }

    #[test]
    fn a_nic_gets_the_address_gateway_and_name_servers_of_its_network() {
        let lan = json!({
            "name": "lan", "subnet": "192.0.2.0/25", "gateway": "192.0.2.1", "subnet6": "2001:db8::/64",
            "dns": ["192.0.2.53"], "tags": [],
        });
        let nameservers = json!({ "addresses": ["192.0.2.53"] });
        let routes = json!([{ "to": "0.0.0.0/0", "via": "192.0.2.1", "metric": 200 }]);
        assert_eq!(
            second(Some("192.0.2.7"), Some(lan.clone())),
            json!({ "addresses": ["192.0.2.7/25"], "routes": routes, "nameservers": nameservers })
        );
        assert_eq!(
            second(Some("2001:db8::7"), Some(lan.clone())),
            json!({ "addresses": ["2001:db8::7/64"], "nameservers": nameservers })
        );
        assert_eq!(second(None, Some(lan))["dhcp4"], true);
    }

    #[test]
    fn a_nic_outside_a_network_uses_dhcp() {
        let expected = json!({ "dhcp4": true, "dhcp4-overrides": { "route-metric": 200 }, "optional": true });
        assert_eq!(second(Some("192.0.2.7"), None), expected);
    }

    #[test]
    fn a_nic_has_its_lasting_number_in_its_name() {
        let nic = samples::nic(2, &[]);
        let numbers = vec![(nic.slot, 1)].into();
        assert_eq!(config(&[nic], &numbers)["ethernets"]["eth1"]["set-name"], "eth1");
    }
}
