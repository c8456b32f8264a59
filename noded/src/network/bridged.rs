//! Bridged NICs: the tap device is a port of a bridge, optionally in VLANs. Only VLANs need iproute2.

use std::io;

use muster_core::params::{NicParams, Vlan};
use serde_json::Value;

use super::{
    program::{ProgramError, iproute2, iproute2_json},
    tap::Device,
};

/// An error attaching a tap device to a bridge.
#[derive(Debug, thiserror::Error)]
pub(super) enum BridgeError {
    #[error("cannot join bridge {bridge}")]
    Join {
        bridge: String,
        #[source]
        source: io::Error,
    },
    #[error(
        "it has VLANs, but bridge {0} does not filter them: run `ip link set {0} type bridge vlan_filtering 1` on the node"
    )]
    NoFiltering(String),
    #[error(transparent)]
    Program(#[from] ProgramError),
}

/// Attaches a device to the NIC's bridge, and brings it up.
pub(super) async fn attach(device: &Device, params: &NicParams) -> Result<(), BridgeError> {
    let bridge = params.link_text();
    let failed = |source| BridgeError::Join { bridge: bridge.to_owned(), source };
    device.join(bridge).map_err(failed)?;
    // The port is still down, so it never passes a frame of the bridge's default VLAN.
    if let Some(vlan) = &params.vlan {
        let details = iproute2_json(&format!("ip -json -details link show dev {bridge}")).await?;
        let default = default_vlan(&details).ok_or_else(|| BridgeError::NoFiltering(bridge.to_owned()))?;
        for command in vlan_commands(device.name(), vlan, default) {
            iproute2(&command).await?;
        }
    }
    device.bring_up().map_err(failed)
}

/// Returns the VLAN that a bridge gives to new ports, which is 0 for none. Returns `None` if it does not filter VLANs.
fn default_vlan(details: &Value) -> Option<u64> {
    let bridge = &details[0]["linkinfo"]["info_data"];
    (bridge["vlan_filtering"] == 1).then(|| bridge["vlan_default_pvid"].as_u64().unwrap_or(1))
}

/// Returns the commands that put a new port into exactly these VLANs.
fn vlan_commands(port: &str, vlan: &Vlan, default: u64) -> Vec<String> {
    let leave = (default != 0).then(|| format!("bridge vlan del dev {port} vid {default}"));
    let untagged = vlan.untagged.map(|id| format!("bridge vlan add dev {port} vid {id} pvid untagged"));
    let tagged = vlan.tagged.iter().map(|id| format!("bridge vlan add dev {port} vid {id}"));
    leave.into_iter().chain(untagged).chain(tagged).collect()
}

#[cfg(test)]
mod tests {
    use muster_core::params::ParamValue;
    use serde_json::json;

    use super::*;

    fn check(vlan: &str, default: u64, expected: &[&str]) {
        let commands = vlan_commands("tap3", &Vlan::parse(vlan).unwrap(), default);
        let short: Vec<String> = commands.iter().map(|line| line.replace(" dev tap3 vid", "")).collect();
        assert_eq!(short, expected.iter().map(|end| format!("bridge vlan {end}")).collect::<Vec<_>>());
    }

    #[test]
    fn a_port_is_in_its_own_vlans_only() {
        check("100", 1, &["del 1", "add 100 pvid untagged"]);
        check(":10:20", 1, &["del 1", "add 10", "add 20"]);
        check("100:1", 1, &["del 1", "add 100 pvid untagged", "add 1"]);
        check("100", 7, &["del 7", "add 100 pvid untagged"]);
        check("100", 0, &["add 100 pvid untagged"]);
    }

    #[test]
    fn vlans_need_a_filtering_bridge() {
        let default =
            |data| default_vlan(&json!([{ "linkinfo": { "info_kind": "bridge", "info_data": data } }]));
        assert_eq!(default(json!({ "vlan_filtering": 1, "vlan_default_pvid": 7 })), Some(7));
        assert_eq!(default(json!({ "vlan_filtering": 0, "vlan_default_pvid": 1 })), None);
        assert_eq!(default(json!({})), None);
    }
}
