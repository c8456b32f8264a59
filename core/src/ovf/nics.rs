//! The NICs of a machine.

use super::{
    error::OvfError,
    system::{System, kind},
    xml::is_true,
};
use crate::devices::{Mac, NICS_MAX};

pub(super) struct Nic<'a> {
    /// In lower case; empty if the descriptor states none.
    pub(super) model: String,
    /// The descriptor's name for its network.
    pub(super) network: Option<&'a str>,
    pub(super) mac: Option<Mac>,
    pub(super) is_connected: bool,
}

/// Parses a MAC address with colons, with hyphens or without separators.
fn mac(text: &str) -> Option<Mac> {
    let digits = Vec::from_iter(text.chars().filter(|c| !matches!(c, ':' | '-')));
    Mac::parse(&Vec::from_iter(digits.chunks(2).map(String::from_iter)).join(":"))
}

pub(super) fn read<'a>(system: &System<'a>) -> Vec<Nic<'a>> {
    // VirtualBox has the exact models and the addresses only in its own section.
    let adapters = system.virtualbox("Network").into_iter().flat_map(|it| it.all("Adapter"));
    let mut adapters = adapters.filter(|it| it.attribute("enabled").is_some_and(is_true));
    let mut of_ganeti = system.ganeti("Network").into_iter().flat_map(|it| it.all("Nic"));
    let ganeti_model =
        system.ganeti("Hypervisor").map(|_| system.ganeti_parameter("nic_type").unwrap_or("paravirtual"));
    let nics = system.items_of(kind::NIC).map(|item| {
        let (adapter, ganeti) = (adapters.next(), of_ganeti.next());
        let address = item.field("Address").or_else(|| adapter?.attribute("MACAddress"));
        let model = ganeti_model.or_else(|| adapter?.attribute("type"));
        Nic {
            model: model.map_or_else(|| item.model(), str::to_ascii_lowercase),
            network: item.field("Connection"),
            mac: address.or_else(|| ganeti?.field("MACAddress")).and_then(mac),
            is_connected: item.field("AutomaticAllocation").is_none_or(is_true),
        }
    });
    nics.collect()
}

pub(super) fn check_count(nics: &[Nic<'_>]) -> Result<(), OvfError> {
    if nics.len() > NICS_MAX {
        return Err(OvfError(format!(
            "the machine has {} NICs, but an instance can have {NICS_MAX}: use --no-nics, and add those that it needs",
            nics.len()
        )));
    }
    Ok(())
}
