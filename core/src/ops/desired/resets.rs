//! Returns the keys that were deleted from a described device to the values that a new device would get.
//!
//! A size, a pool and a MAC address have no such value, so they stay.

use crate::{
    change::{Change, IpChange},
    devices::{DiskSettings, NicSettings},
    ops::{CheckInput, instance::parts::nics::CONFINED_NIC},
    params::{Overrides, ParamChange, ParamSet, RESET},
};

/// Returns the entry of a disk, with the default of each key that only `previous` has.
pub(super) fn disk(previous: &DiskSettings, desired: &DiskSettings) -> DiskSettings {
    DiskSettings {
        name: or_clear(&previous.name, &desired.name),
        params: params(previous.params.iter().map(|(name, _)| name), &Overrides::default(), &desired.params),
        ..desired.clone()
    }
}

/// Returns the entry of a NIC, with the default of each key that only `previous` has.
pub(super) fn nic(given: CheckInput<'_>, previous: &NicSettings, desired: &NicSettings) -> NicSettings {
    let inherited = &given.cluster.defaults.nic;
    let is_isolated = given.context.is_confined && !matches!(desired.network, Some(Change::Set(_)));
    let initial = Overrides::from_pairs(CONFINED_NIC.into_iter().filter(|_| is_isolated))
        .expect("they are valid parameters");
    // The modification reports invalid parameters.
    let of_new_nic = desired.params.apply(inherited, &initial).unwrap_or_default();
    // A link implies a mode, which goes with it.
    let loses_link = previous.params.get("link").is_some() && desired.params.get("link").is_none();
    let names = previous.params.iter().map(|(name, _)| name).chain(loses_link.then_some("mode"));
    NicSettings {
        mac: desired.mac,
        ip: desired.ip.or(previous.ip.map(|_| IpChange::Clear)),
        network: or_clear(&previous.network, &desired.network),
        name: or_clear(&previous.name, &desired.name),
        params: params(names, &of_new_nic, &desired.params),
    }
}

fn or_clear<T: Clone>(previous: &Option<Change<T>>, desired: &Option<Change<T>>) -> Option<Change<T>> {
    desired.clone().or(previous.as_ref().map(|_| Change::Clear))
}

fn params<'a, T: ParamSet>(
    previous: impl Iterator<Item = &'a str>,
    defaults: &Overrides<T>,
    desired: &ParamChange<T>,
) -> ParamChange<T> {
    let mut all = desired.to_map();
    for name in previous {
        all.entry(name.to_owned()).or_insert_with(|| defaults.get(name).unwrap_or(RESET).to_owned());
    }
    ParamChange::from_pairs(all).expect("each value has been validated")
}
