//! Adds, changes and removes the NICs of an instance, and names the locks that their addresses need.

use std::net::IpAddr;

use super::draft::{self, Draft};
use crate::{
    devices::{DeviceChange, Mac, MacRequest, NICS_MAX, NicSettings},
    locks::{LockName, Locks},
    model::{ExportedNic, Nic},
    names::NetworkName,
    networks::Network,
    ops::{
        Change, IpChange, Refusal,
        common::{allocation, lookup},
        network::spoof_filter,
    },
    params::{NicParams, Overrides, ParamError, Params, RESET, resolve},
};

/// The parameters of a NIC that a confined caller sets up outside of a network. They override every default.
pub(in crate::ops) const CONFINED_NIC: [(&str, &str); 5] =
    [("mode", "user"), ("restrict", "true"), ("link", ""), ("vlan", ""), ("ssh_port", "")];

/// Returns the network into which the settings put a NIC.
pub(crate) fn named_network(settings: &NicSettings) -> Option<&NetworkName> {
    match &settings.network {
        Some(Change::Set(name)) => Some(name),
        Some(Change::Clear) | None => None,
    }
}

/// Whether the settings give a NIC an address in whichever network it is in.
pub(crate) fn inherits_network(settings: &NicSettings) -> bool {
    settings.network.is_none() && matches!(settings.ip, Some(IpChange::Set(_) | IpChange::Pool))
}

/// Adds the locks that settings need. `inherited` are the networks that a NIC may be in already.
pub(crate) fn lock<'a>(
    mut locks: Locks,
    all: impl IntoIterator<Item = &'a NicSettings>,
    inherited: &[&NetworkName],
) -> Locks {
    for settings in all {
        locks = allocation::lock(locks, named_network(settings), settings.ip);
        for network in inherited.iter().filter(|_| inherits_network(settings)) {
            locks = allocation::lock(locks, Some(network), settings.ip);
        }
        if let Some(MacRequest::Address(mac)) = settings.mac {
            locks = locks.exclusive(LockName::Mac(mac));
        }
    }
    locks
}

impl<'a> Draft<'a> {
    /// Keeps `ip=pool` from taking an address that another NIC of the job asks for.
    pub(crate) fn reserve_addresses<'s>(&mut self, all: impl IntoIterator<Item = &'s NicSettings>) {
        for settings in all {
            if let Some(IpChange::Set(ip)) = settings.ip {
                self.reserved.push(ip);
            }
        }
    }

    /// Inserts a default NIC at an index or at the end, and returns its index.
    pub(crate) fn insert_nic(&mut self, index: Option<usize>) -> Result<usize, Refusal> {
        let (index, slot) = draft::place(&self.instance.nics, &self.instance.disks, index, NICS_MAX)?;
        let (id, mac) = (self.fresh_uuid(), self.fresh_mac());
        let nic = Nic { id, name: None, slot, mac, ip: None, network: None, params: Overrides::default() };
        self.instance.nics.insert(index, nic);
        self.instance.nics[index].mac = self.free_mac(index, None, mac)?;
        Ok(index)
    }

    pub(crate) fn add_nic(&mut self, index: Option<usize>, settings: &NicSettings) -> Result<(), Refusal> {
        let index = self.insert_nic(index)?;
        self.set_nic(index, settings)
    }

    /// Applies one `--net` of a modification. `locked` are the networks in which the job may assign addresses.
    pub(crate) fn change_nic(
        &mut self,
        change: &DeviceChange<NicSettings>,
        locked: &[&NetworkName],
    ) -> Result<(), Refusal> {
        let name = &self.instance.name;
        match change {
            DeviceChange::Add { index, settings } => self.add_nic(*index, settings),
            DeviceChange::Modify { device, settings } => {
                let index = lookup::device(name, &self.instance.nics, device)?;
                let network = self.cluster.network_of(&self.instance.nics[index]);
                if inherits_network(settings)
                    && network.is_some_and(|network| !locked.contains(&&network.name))
                {
                    return Err(Refusal::conflict(format!(
                        "the network of NIC {index} changed after this job was submitted: submit it again"
                    )));
                }
                self.set_nic(index, settings)
            }
            DeviceChange::Remove { device } => {
                let index = lookup::device(name, &self.instance.nics, device)?;
                self.instance.nics.remove(index);
                Ok(())
            }
        }
    }

    /// Warns if the copy of a NIC lacks a security group that its source had.
    pub(crate) fn warn_of_lost_groups(&mut self, index: usize, saved: &ExportedNic) {
        let lost = saved
            .inherited_groups
            .without(&self.cluster.groups_of(&self.instance, &self.instance.nics[index]));
        if !lost.is_empty() {
            self.warn(format!(
                "NIC {index} does not get the security groups {lost}, which its source had from its network"
            ));
        }
    }

    /// Applies settings to a NIC. A refusal names the NIC if there are several.
    pub(crate) fn set_nic(&mut self, index: usize, settings: &NicSettings) -> Result<(), Refusal> {
        self.instance.nics[index] = self.changed_nic(index, settings).map_err(|why| {
            if self.instance.nics.len() > 1 { why.reworded(format!("NIC {index}: {why}")) } else { why }
        })?;
        Ok(())
    }

    fn changed_nic(&mut self, index: usize, settings: &NicSettings) -> Result<Nic, Refusal> {
        let before = self.instance.nics[index].clone();
        let name = Change::apply(&settings.name, &before.name);
        draft::name_free(&self.instance.nics, index, name.as_ref())?;
        let network = match &settings.network {
            Some(Change::Set(name)) => Some(self.reachable_network(name)?),
            Some(Change::Clear) => None,
            None => self.cluster.network_of(&before),
        };
        let joined = network.filter(|network| before.network != Some(network.uuid));
        if let Some(network) = joined {
            self.warn_of_unused_link(network);
        }
        let mac = match settings.mac {
            Some(MacRequest::Address(mac)) => self.explicit_mac(mac)?,
            Some(MacRequest::Generate) => {
                let mac = self.fresh_mac();
                self.free_mac(index, network, mac)?
            }
            None if joined.is_some() => self.free_mac(index, network, before.mac)?,
            None => before.mac,
        };
        let params = self.nic_params(&before, settings, network)?;
        let ip = self.address(&before, settings, network)?;
        let mut nic = Nic { name, mac, ip, network: network.map(|network| network.uuid), params, ..before };
        if self.context.is_confined {
            spoof_filter::confine(self.cluster, &self.instance, &mut nic);
        }
        if joined.is_some() || settings.ip.is_some() || !settings.params.is_empty() {
            for warning in spoof_filter::nic_warnings(self.cluster, &self.instance, &nic) {
                self.warn(format!("NIC {index} {warning}"));
            }
        }
        Ok(nic)
    }

    /// Returns a network that is connected to all nodes of the instance.
    fn reachable_network(&self, name: &NetworkName) -> Result<&'a Network, Refusal> {
        let network = allocation::network(self.cluster, name)?;
        for node in std::iter::once(&self.instance.primary).chain(&self.secondary) {
            allocation::reaches(self.cluster, network, node)?;
        }
        Ok(network)
    }

    fn warn_of_unused_link(&mut self, network: &Network) {
        let default: NicParams = resolve(&[&self.cluster.defaults.nic]);
        if !default.mode.has_tap() && self.instance.cloud_init.is_none() {
            let (network, mode) = (&network.name, default.mode.as_str());
            self.warn(format!(
                "guests do not use the link of network {network} while the cluster's NIC mode is {mode}; \
                 to connect them: gnt-cluster modify -N mode=bridged,link=BRIDGE"
            ));
        }
    }

    fn nic_params(
        &self,
        before: &Nic,
        settings: &NicSettings,
        network: Option<&Network>,
    ) -> Result<Overrides<NicParams>, ParamError> {
        let Some(network) = network else {
            let committed =
                self.cluster.instances.get(&self.instance.name).into_iter().flat_map(|it| &it.nics);
            let is_kept = committed.filter(|nic| nic.network.is_none()).any(|nic| nic.id == before.id);
            let keeps_link = is_kept && settings.params.iter().all(|(name, _)| name == "security_groups");
            let own = match self.context.is_confined && !keeps_link {
                true => &Overrides::from_pairs(CONFINED_NIC)?.with_groups(&before.own_groups()),
                false => &before.params,
            };
            return settings.params.apply(&self.cluster.defaults.nic, own);
        };
        match settings.params.iter().find(|(name, value)| *value != RESET && !NicParams::is_of_filter(name)) {
            Some((name, value)) => {
                let accepted = format!(
                    "no {name} for a NIC in network {}, whose connection supplies it; network=none leaves the network",
                    network.name
                );
                Err(ParamError::value(NicParams::NAME, name, value, &accepted))
            }
            None => before.params.filter_only().changed(&settings.params),
        }
    }

    /// Returns the NIC's address in its new network. A NIC that leaves a network loses the address that it had there.
    fn address(
        &self,
        before: &Nic,
        settings: &NicSettings,
        network: Option<&Network>,
    ) -> Result<Option<IpAddr>, Refusal> {
        match (settings.ip, before.ip, network) {
            (Some(IpChange::Clear), _, _) | (None, None, _) => Ok(None),
            (Some(IpChange::Set(ip)), _, _) => {
                allocation::check_address(self.cluster, network, ip, &self.instance).map(|()| Some(ip))
            }
            (Some(IpChange::Pool), _, _) => {
                let nics = &self.instance.nics;
                let shared =
                    network.map(|it| spoof_filter::shared_addresses(self.cluster, it)).unwrap_or_default();
                let taken = |ip| {
                    self.reserved.contains(&ip)
                        || shared.iter().any(|prefix| prefix.contains(ip))
                        || self.context.pending_addresses.reserves(ip)
                        || nics.iter().any(|nic| nic.ip == Some(ip))
                };
                allocation::from_pool(self.cluster, network, taken).map(Some)
            }
            (None, Some(ip), Some(network)) if settings.network.is_some() => {
                let advice = "also specify --ip ADDRESS, --ip pool or --ip none (with --net: ip=...)";
                allocation::fits(network, ip).map_err(|why| why.reworded(format!("{why}; {advice}")))?;
                Ok(Some(ip))
            }
            (None, Some(_), None) if before.network.is_some() => Ok(None),
            (None, Some(ip), Some(_) | None) => Ok(Some(ip)),
        }
    }

    fn explicit_mac(&self, mac: Mac) -> Result<Mac, Refusal> {
        match self.cluster.instances.with_mac(mac) {
            Some(other) if other.uuid != self.instance.uuid => Err(Refusal::in_use(format!(
                "{} already has the MAC address {mac}",
                other.named_for(self.instance.project)
            ))),
            Some(_) | None => Ok(mac),
        }
    }

    /// Returns the first MAC address from `start` that no NIC has but the one at `index`.
    fn free_mac(&self, index: usize, network: Option<&Network>, start: Mac) -> Result<Mac, Refusal> {
        let others = || self.instance.nics.iter().enumerate().filter(|(other, _)| *other != index);
        let in_ganeti = |mac| self.cluster.in_ganeti().any(|it| it.macs.contains(&mac));
        let taken = |mac| {
            self.explicit_mac(mac).is_err()
                || in_ganeti(mac)
                || self.context.pending_addresses.check_mac(mac).is_err()
                || others().any(|(_, nic)| nic.mac == mac)
        };
        allocation::free_mac(network, start, taken)
    }
}
