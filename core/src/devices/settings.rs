//! The settings that users give for a disk or a NIC. Every interface passes them as names and texts.

use std::{collections::BTreeMap, net::IpAddr};

use serde::{Deserialize, Serialize};

use super::{DISKS_MAX, DeviceName, Mac, NICS_MAX};
use crate::{
    amounts,
    change::{Change, IpChange},
    names::{NetworkName, is_none},
    params::{DiskParams, NicParams, ParamChange, ParamError, ParamSet, Params, RESET},
    storage::VolumeRequest,
};

type Pairs = BTreeMap<String, String>;

/// The requested settings of a device. Those that are absent keep their value, or get their default.
pub trait DeviceSettings: Sized + Default + PartialEq {
    type Params: Params;
    /// Most devices of this kind in an instance.
    const COUNT_MAX: usize;
    /// The keys that are not parameters, each with its description.
    const KEYS: &'static [(&'static str, &'static str)];

    /// Validates names and values.
    fn from_pairs(pairs: Pairs) -> Result<Self, ParamError>;
    /// Returns the form that [`DeviceSettings::from_pairs`] reads.
    fn to_pairs(&self) -> Pairs;

    /// Combines settings that were given in two ways, and refuses a key that both have.
    fn and(&self, other: &Self) -> Result<Self, ParamError> {
        let (mut pairs, other) = (self.to_pairs(), other.to_pairs());
        if let Some(key) = other.keys().find(|key| pairs.contains_key(*key)) {
            return Err(ParamError(format!("{} parameter {key} is given twice", Self::Params::KIND)));
        }
        pairs.extend(other);
        Self::from_pairs(pairs)
    }
}

/// Removes a key from `pairs` and parses its value.
fn take<S: DeviceSettings, T>(
    pairs: &mut Pairs,
    key: &str,
    accepted: &str,
    parse: impl Fn(&str) -> Option<T>,
) -> Result<Option<T>, ParamError> {
    let wrong = |value: &str| ParamError::value(S::Params::KIND, key, value, accepted);
    pairs.remove(key).map(|value| parse(&value).ok_or_else(|| wrong(&value))).transpose()
}

/// Parses what is left of `pairs` as parameters.
fn rest<S: DeviceSettings>(pairs: Pairs) -> Result<ParamChange<S::Params>, ParamError> {
    let kind = S::Params::KIND;
    for (key, value) in &pairs {
        match S::Params::def(key) {
            Some(def) if def.is_cluster_only => {
                return Err(ParamError::value(
                    kind,
                    key,
                    value,
                    &format!("no {key} on a {kind}: {}", def.doc),
                ));
            }
            Some(_) => {}
            None => {
                let known =
                    S::KEYS.iter().map(|(key, _)| *key).chain(S::Params::TABLE.iter().map(|def| def.name));
                return Err(ParamError::unknown(kind, key, &known.collect::<Vec<_>>()));
            }
        }
    }
    ParamChange::from_pairs(pairs)
}

/// Parses a value, or one of the words that remove it.
fn change<T>(text: &str, parse: impl Fn(&str) -> Option<T>) -> Option<Change<T>> {
    if is_none(text) || text == RESET || text.is_empty() {
        Some(Change::Clear)
    } else {
        parse(text).map(Change::Set)
    }
}

fn change_text<T: ToString>(change: &Change<T>) -> String {
    match change {
        Change::Set(value) => value.to_string(),
        Change::Clear => "none".to_owned(),
    }
}

fn pairs_of<T, const N: usize>(params: &ParamChange<T>, own: [(&str, Option<String>); N]) -> Pairs {
    let mut pairs = params.to_map();
    pairs.extend(own.into_iter().filter_map(|(key, value)| Some((key.to_owned(), value?))));
    pairs
}

/// The requested settings of a disk.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Pairs", into = "Pairs")]
pub struct DiskSettings {
    pub size_mib: Option<u64>,
    pub name: Option<Change<DeviceName>>,
    pub params: ParamChange<DiskParams>,
    pub volume: VolumeRequest,
}

impl DiskSettings {
    /// Describes a disk that has nothing but a size.
    pub fn sized(size_mib: u64) -> Self {
        DiskSettings { size_mib: Some(size_mib), ..DiskSettings::default() }
    }

    /// Expands the short forms `-s` and `--swap-size`, which describe the disks `sda` and `sdb`.
    pub fn from_short_form(sda_mib: Option<u64>, sdb_mib: Option<u64>) -> Vec<Self> {
        let count = if sdb_mib.is_some() { 2 } else { usize::from(sda_mib.is_some()) };
        let disk = |(name, size_mib)| DiskSettings {
            size_mib,
            name: DeviceName::parse(name).map(Change::Set),
            ..DiskSettings::default()
        };
        [("sda", sda_mib), ("sdb", sdb_mib)].into_iter().take(count).map(disk).collect()
    }
}

impl DeviceSettings for DiskSettings {
    type Params = DiskParams;
    const COUNT_MAX: usize = DISKS_MAX;
    const KEYS: &'static [(&'static str, &'static str)] = &[
        ("size", "Size of a new disk, such as `10G`. Only `gnt-instance grow-disk` changes it."),
        ("name", "Name that is unique among the instance's disks, or `none`."),
        ("pool", "Storage pool. Changing it moves the disk."),
        ("vg", "Selects the pool on this LVM volume group."),
        (
            "provider",
            "Selects the pool of this ExtStorage provider, which gets all unknown keys as parameters.",
        ),
        ("adopt", "Name of an existing volume to use for a new disk. Only for admins."),
    ];

    fn from_pairs(mut pairs: Pairs) -> Result<Self, ParamError> {
        let sizes = "a size from 1M to 1024T, such as 512M or 1.5G (without a unit: MiB)";
        Ok(DiskSettings {
            size_mib: take::<Self, _>(&mut pairs, "size", sizes, |text| amounts::size(text).ok())?,
            name: take::<Self, _>(&mut pairs, "name", DeviceName::ACCEPTED, |text| {
                change(text, DeviceName::parse)
            })?,
            volume: VolumeRequest::take(&mut pairs, |key| {
                DiskParams::def(key).is_some_and(|def| !def.is_cluster_only)
            })?,
            params: rest::<Self>(pairs)?,
        })
    }

    fn to_pairs(&self) -> Pairs {
        let size = self.size_mib.map(|mib| mib.to_string());
        let mut pairs =
            pairs_of(&self.params, [("size", size), ("name", self.name.as_ref().map(change_text))]);
        pairs.extend(self.volume.to_pairs());
        pairs
    }
}

/// The requested MAC address of a NIC.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MacRequest {
    Generate,
    Address(Mac),
}

/// The requested settings of a NIC.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(try_from = "Pairs", into = "Pairs")]
pub struct NicSettings {
    pub mac: Option<MacRequest>,
    pub ip: Option<IpChange>,
    pub network: Option<Change<NetworkName>>,
    pub name: Option<Change<DeviceName>>,
    pub params: ParamChange<NicParams>,
}

fn parse_mac(text: &str) -> Option<MacRequest> {
    match text {
        "auto" | "generate" => Some(MacRequest::Generate),
        _ => Mac::parse(text).map(MacRequest::Address),
    }
}

fn parse_ip(text: &str) -> Option<IpChange> {
    if text.eq_ignore_ascii_case("pool") {
        return Some(IpChange::Pool);
    }
    Some(match change(text, |text| text.parse::<IpAddr>().ok())? {
        Change::Set(ip) => IpChange::Set(ip.to_canonical()),
        Change::Clear => IpChange::Clear,
    })
}

impl DeviceSettings for NicSettings {
    type Params = NicParams;
    const COUNT_MAX: usize = NICS_MAX;
    const KEYS: &'static [(&'static str, &'static str)] = &[
        ("mac", "MAC address, or `auto` or `generate` for a new one."),
        ("ip", "IP address, `none`, or `pool` for the first free address of the network."),
        (
            "network",
            "Network, or `none`. Its connection to the node group supplies `mode`, `link` and `vlan`.",
        ),
        ("name", "Name that is unique among the instance's NICs, or `none`."),
    ];

    fn from_pairs(mut pairs: Pairs) -> Result<Self, ParamError> {
        let macs = "a unicast MAC address such as aa:00:00:12:34:56, auto or generate";
        // A network may be called `default`.
        let network = |text: &str| match text {
            RESET => NetworkName::parse(text).ok().map(Change::Set),
            _ => change(text, |text| NetworkName::parse(text).ok()),
        };
        Ok(NicSettings {
            mac: take::<Self, _>(&mut pairs, "mac", macs, parse_mac)?,
            ip: take::<Self, _>(&mut pairs, "ip", "an IP address, none or pool", parse_ip)?,
            network: take::<Self, _>(&mut pairs, "network", "the name of a network, or none", network)?,
            name: take::<Self, _>(&mut pairs, "name", DeviceName::ACCEPTED, |text| {
                change(text, DeviceName::parse)
            })?,
            params: rest::<Self>(pairs)?,
        })
    }

    fn to_pairs(&self) -> Pairs {
        let mac = self.mac.map(|mac| match mac {
            MacRequest::Generate => "generate".to_owned(),
            MacRequest::Address(mac) => mac.to_string(),
        });
        let ip = self.ip.map(|ip| match ip {
            IpChange::Set(ip) => ip.to_string(),
            IpChange::Clear => "none".to_owned(),
            IpChange::Pool => "pool".to_owned(),
        });
        let (network, name) = (self.network.as_ref().map(change_text), self.name.as_ref().map(change_text));
        pairs_of(&self.params, [("mac", mac), ("ip", ip), ("network", network), ("name", name)])
    }
}

impl TryFrom<Pairs> for DiskSettings {
    type Error = ParamError;
    fn try_from(pairs: Pairs) -> Result<Self, ParamError> {
        Self::from_pairs(pairs)
    }
}

impl From<DiskSettings> for Pairs {
    fn from(settings: DiskSettings) -> Pairs {
        settings.to_pairs()
    }
}

impl TryFrom<Pairs> for NicSettings {
    type Error = ParamError;
    fn try_from(pairs: Pairs) -> Result<Self, ParamError> {
        Self::from_pairs(pairs)
    }
}

impl From<NicSettings> for Pairs {
    fn from(settings: NicSettings) -> Pairs {
        settings.to_pairs()
    }
}
