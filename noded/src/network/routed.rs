//! Routed NICs: a host route to the guest's address, with proxy ARP or NDP on the tap device, as in Ganeti.
//!
//! A guest that arrives by migration gets its route only when it resumes: until then the route would draw its traffic
//! away from the source. Its device is found again by its alias, which survives a restart of the daemon.
//!
//! A NIC with a routing table also gets a rule that looks up the guest's packets in that table. Unlike routes, rules
//! outlive their device, and apply to the next one with its name. They are removed when the device is gone, and those
//! that an earlier daemon left are removed at the next start of a routed NIC.

use std::{fs, io, net::IpAddr, time::Duration};

use muster_core::{params::Link, spec::NicSpec};
use serde_json::Value;
use tokio::{sync::Mutex, time::sleep};

use super::{
    program::{ProgramError, iproute2, iproute2_json},
    tap::Device,
};

/// Marks the rules of this daemon. iproute2's `rt_protos` does not assign the number.
const RULE_PROTOCOL: &str = "181";
/// Interval between checks whether a device with a rule still exists.
const WATCH_PERIOD: Duration = Duration::from_secs(1);
/// The settings that are turned on for the device, by address family.
const SYSCTLS: [(&str, &str); 4] =
    [("ipv4", "proxy_arp"), ("ipv4", "forwarding"), ("ipv6", "proxy_ndp"), ("ipv6", "forwarding")];

/// Keeps the removal of an old device's rule from hitting the rule of a new device with the same name.
static RULES: Mutex<()> = Mutex::const_new(());

/// The moment at which a routed NIC gets its route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Routing {
    Now,
    /// When [`super::add_deferred_routes`] is called.
    Deferred,
}

/// An error routing an address to a tap device.
#[derive(Debug, thiserror::Error)]
pub(super) enum RouteError {
    #[error("it is routed, but has no IP address")]
    NoAddress,
    #[error("cannot bring up its tap device")]
    Up(#[source] io::Error),
    #[error("cannot write {path}")]
    Sysctl {
        path: String,
        #[source]
        source: io::Error,
    },
    #[error(transparent)]
    Program(#[from] ProgramError),
}

/// Routes the NIC's address to a device, and brings it up.
pub(super) async fn attach(device: Device, nic: &NicSpec, routing: Routing) -> Result<(), RouteError> {
    let ip = nic.ip.ok_or(RouteError::NoAddress)?;
    let (family, name) = (family(ip), device.name().to_owned());
    set_proxying(&name, "1")?;
    device.bring_up().map_err(RouteError::Up)?;
    let _rules = RULES.lock().await;
    remove_stale_rules(family, Some(&name)).await?;
    match routing {
        Routing::Now => add_route(&name, nic).await?,
        Routing::Deferred => drop(iproute2(&format!("ip link set dev {name} alias {}", alias(nic))).await?),
    }
    if let Some(table) = nic.params.link.as_ref().map(Link::as_str) {
        iproute2(&format!("ip {family} rule add iif {name} table {table} protocol {RULE_PROTOCOL}")).await?;
        tokio::spawn(remove_rule_after(device, family));
    }
    Ok(())
}

/// Removes the rule and the settings of a device that is down, and so has lost its routes.
pub(super) async fn detach(device: &Device, nic: &NicSpec) -> Result<(), RouteError> {
    set_proxying(device.name(), "0")?;
    let Some(ip) = nic.ip else { return Ok(()) };
    let _rules = RULES.lock().await;
    Ok(remove_stale_rules(family(ip), Some(device.name())).await?)
}

/// Adds the route of a NIC if it was deferred.
pub(super) async fn add_deferred_route(nic: &NicSpec) -> Result<(), RouteError> {
    let devices: Vec<Value> = iproute2_json("ip -json link show type tun").await?;
    let alias = alias(nic);
    match devices
        .iter()
        .rfind(|device| device["ifalias"] == alias)
        .and_then(|device| device["ifname"].as_str())
    {
        Some(device) => add_route(device, nic).await,
        None => Ok(()),
    }
}

fn alias(nic: &NicSpec) -> String {
    format!("muster-nic-{}", nic.id)
}

async fn add_route(device: &str, nic: &NicSpec) -> Result<(), RouteError> {
    let ip = nic.ip.ok_or(RouteError::NoAddress)?;
    let table = nic.params.link.as_ref().map_or("main", Link::as_str);
    iproute2(&format!("ip {} route replace {ip} dev {device} table {table} proto static", family(ip)))
        .await?;
    Ok(())
}

/// Returns the option of `ip` for an address's family.
fn family(ip: IpAddr) -> &'static str {
    if ip.is_ipv4() { "-4" } else { "-6" }
}

fn set_proxying(device: &str, value: &str) -> Result<(), RouteError> {
    for (family, setting) in SYSCTLS {
        let path = format!("/proc/sys/net/{family}/conf/{device}/{setting}");
        match fs::write(&path, value) {
            // A node may have IPv6 turned off.
            Err(error) if family == "ipv6" && error.kind() == io::ErrorKind::NotFound => {}
            written => written.map_err(|source| RouteError::Sysctl { path, source })?,
        }
    }
    Ok(())
}

async fn remove_rule_after(device: Device, family: &'static str) {
    while !device.is_gone() {
        sleep(WATCH_PERIOD).await;
    }
    let _rules = RULES.lock().await;
    if let Err(error) = remove_stale_rules(family, None).await {
        tracing::warn!(%error, device = device.name(), "cannot remove the routing rule of a tap device");
    }
}

/// Removes this daemon's rules whose device is gone, and those that name a device which is being set up.
async fn remove_stale_rules(family: &str, new_device: Option<&str>) -> Result<(), ProgramError> {
    let rules: Vec<Value> = iproute2_json(&format!("ip {family} -json -Numeric rule show")).await?;
    for selector in rules.iter().filter_map(|rule| stale_selector(rule, new_device)) {
        iproute2(&format!("ip {family} rule del {selector}")).await?;
    }
    Ok(())
}

/// Returns the arguments that select a rule, if it is stale.
fn stale_selector(rule: &Value, new_device: Option<&str>) -> Option<String> {
    let (priority, device) = (rule["priority"].as_u64()?, rule["iif"].as_str()?);
    let is_stale = rule.get("iif_detached").is_some() || new_device == Some(device);
    (is_stale && rule["protocol"] == RULE_PROTOCOL)
        .then(|| format!("priority {priority} iif {device} protocol {RULE_PROTOCOL}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_own_rules_of_removed_devices_are_stale() {
        let rules = r#"[{"priority":0,"src":"all","table":"255"},
            {"priority":32762,"src":"all","iif":"tap3","iif_detached":null,"table":"100"},
            {"priority":32763,"src":"all","iif":"tap2","iif_detached":null,"table":"100","protocol":"181"},
            {"priority":32764,"src":"all","iif":"tap1","table":"100","protocol":"181"},
            {"priority":32765,"src":"all","iif":"tap0","table":"100","protocol":"181"}]"#;
        let rules: Vec<Value> = serde_json::from_str(rules).unwrap();
        let stale: Vec<String> = rules.iter().filter_map(|rule| stale_selector(rule, Some("tap0"))).collect();
        assert_eq!(stale, ["priority 32763 iif tap2 protocol 181", "priority 32765 iif tap0 protocol 181"]);
    }
}
