//! Translates Ganeti's networks, under the rules of `gnt-network add`.

use std::collections::{BTreeMap, BTreeSet};

use uuid::Uuid;

use super::{Assessment, GanetiConfig, params};
use crate::{
    names::NetworkName,
    networks::{Connection, LinkMode, MacPrefix, Network, RESERVED_MAX, Subnet, Subnet6},
    params::{NicParams, Overrides, ParamValue, resolve},
};

/// Each network, or the reason why it cannot be imported.
#[derive(Default)]
pub(super) struct Networks {
    all: BTreeMap<Uuid, Result<Network, String>>,
    notes: Assessment,
}

impl GanetiConfig {
    /// Translates all networks. Of two that overlap, as Ganeti allows, the first is kept.
    pub(super) fn translate_networks(&self) -> Networks {
        let Networks { mut all, mut notes } = Networks::default();
        for (uuid, source) in &self.networks {
            let network = self
                .translate_network(*uuid, &mut notes)
                .map_err(|why| why.to_string())
                .and_then(|network| network.check_overlap(all.values().flatten()).map(|()| network));
            if let Err(why) = &network {
                notes.note(format!("network {} is not imported: {why}", source.name), "change it in Ganeti");
            }
            all.insert(*uuid, network);
        }
        Networks { all, notes }
    }

    pub(super) fn importable_networks(&self, notes: &mut Assessment) -> Vec<Network> {
        notes.0.extend(self.translated_networks.notes.0.iter().cloned());
        self.translated_networks.all.values().flatten().cloned().collect()
    }

    pub(super) fn network(&self, uuid: Uuid) -> Result<&Network, &str> {
        let found = self.translated_networks.all.get(&uuid).ok_or("it is not in the configuration")?;
        found.as_ref().map_err(String::as_str)
    }

    fn translate_network(
        &self,
        uuid: Uuid,
        notes: &mut Assessment,
    ) -> Result<Network, Box<dyn std::error::Error>> {
        let source = &self.networks[&uuid];
        if crate::names::is_none(&source.name) {
            return Err("its name means no network".into());
        }
        let mut network = Network {
            uuid,
            serial: None,
            name: NetworkName::parse(&source.name)?,
            subnet: Subnet::parse(&source.network)?,
            gateway: source.gateway,
            subnet6: source.network6.as_deref().map(Subnet6::parse).transpose()?,
            gateway6: source.gateway6,
            mac_prefix: source.mac_prefix.as_deref().map(MacPrefix::parse).transpose()?,
            reserved: BTreeSet::new(),
            groups: BTreeMap::new(),
            dns: Vec::new(),
            spoof_filter: false,
            security_groups: Default::default(),
            tags: notes.tags(&source.tags),
        };
        let without_ipv6 = Network { gateway6: None, ..network.clone() };
        if let Err(why) = without_ipv6.check() {
            notes.note(format!("not imported: {why}"), "set another one with gnt network modify");
            network.gateway = None;
        }
        if let Err(why) = network.check() {
            notes.note(format!("not imported: {why}"), "set another one with gnt network modify");
            network.gateway6 = None;
        }
        let marks = (network.subnet.first()..=network.subnet.last())
            .zip(source.ext_reservations.iter().flat_map(|it| it.bytes()));
        network.reserved = marks
            .filter(|(ip, mark)| *mark == b'1' && network.withheld((*ip).into()).is_none())
            .map(|(ip, _)| ip)
            .collect();
        if network.reserved.len() > RESERVED_MAX {
            return Err(format!("it has more than {RESERVED_MAX} reserved addresses").into());
        }
        for (group, values) in
            self.nodegroups.iter().filter_map(|(id, it)| Some((id, it.networks.get(&uuid)?)))
        {
            let nic: NicParams = resolve(&[&Overrides::from_pairs(params::merge([values]))?]);
            nic.check()?;
            let mode = LinkMode::parse(nic.mode.as_str()).ok_or("it is neither bridged nor routed")?;
            network
                .groups
                .insert(*group, Connection { mode, link: nic.link_text().to_owned(), vlan: nic.vlan.show() });
        }
        Ok(network)
    }
}
