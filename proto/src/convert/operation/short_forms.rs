//! Fields of a request that are short for a parameter or a device setting. They are read together with the long form, which
//! is the only one that is written.

use std::collections::HashMap;

use muster_core::{
    devices::{DeviceChange, DeviceRef, DeviceSettings},
    ops::DefaultsChange,
    params::{ParamChange, ParamError, ParamSet},
};

use super::super::{cloud_init::read_keys, message::write_list};
use super::{Field, WireError, fields};
use crate::{convert::params::bounded, v1};

/// Refuses a value that is given in its short form, `field`, and in the long one.
pub(super) fn given_twice(field: &'static str, long_field: &str, name: &str) -> WireError {
    let source = ParamError(format!("{name} is also given in {long_field}: use only one of the two forms"));
    WireError::Params { field, source }
}

/// Adds the parameters of the short form `field` to those of `long_field`.
pub(super) fn merge<T: ParamSet>(
    (long_field, long): (&str, ParamChange<T>),
    (field, short): (&'static str, ParamChange<T>),
) -> Result<ParamChange<T>, WireError> {
    match short.iter().find(|(name, _)| long.get(name).is_some()) {
        Some((name, _)) => Err(given_twice(field, long_field, name)),
        None => fields::params(field, long.and(&short)),
    }
}

/// Reads the short form `field` of the parameter `name`.
pub(super) fn single<T: ParamSet>(
    field: &'static str,
    name: &str,
    value: Option<impl ToString>,
) -> Result<(&'static str, ParamChange<T>), WireError> {
    let change = ParamChange::from_pairs(value.map(|value| (name, value.to_string())));
    Ok((field, fields::params(field, change)?))
}

impl Field for DefaultsChange {
    type Wire = Option<v1::DefaultsChange>;
    fn read(_field: &'static str, wire: Self::Wire) -> Result<Self, WireError> {
        let v1::DefaultsChange {
            hv_params,
            be_params,
            nic_params,
            disk_params,
            ipolicy,
            ssh_keys,
            copy_bandwidth,
            upkeep,
        } = wire.unwrap_or_default();
        Ok(DefaultsChange {
            hv: Field::read("defaults.hv_params", hv_params)?,
            be: Field::read("defaults.be_params", be_params)?,
            nic: Field::read("defaults.nic_params", nic_params)?,
            disk: Field::read("defaults.disk_params", disk_params)?,
            ipolicy: Field::read("defaults.ipolicy", ipolicy)?,
            ssh_keys: read_keys("defaults.ssh_keys", ssh_keys)?,
            copy_bandwidth,
            upkeep: Field::read("defaults.upkeep", upkeep)?,
        })
    }
    fn write(self) -> Self::Wire {
        let DefaultsChange { hv, be, nic, disk, ipolicy, ssh_keys, copy_bandwidth, upkeep } = self;
        let wire = v1::DefaultsChange {
            hv_params: hv.write(),
            be_params: be.write(),
            nic_params: nic.write(),
            disk_params: disk.write(),
            ipolicy: ipolicy.write(),
            ssh_keys: write_list(ssh_keys),
            copy_bandwidth,
            upkeep: upkeep.write(),
        };
        Some(wire).filter(|wire| *wire != v1::DefaultsChange::default())
    }
}

fn settings<S: DeviceSettings>(field: &'static str, values: HashMap<String, String>) -> Result<S, WireError> {
    fields::params(field, S::from_pairs(bounded(field, values)?))
}

/// Reads the devices of a new instance. Each item of `short` is combined with the device at its index.
pub(super) fn read_devices<S: DeviceSettings>(
    field: &'static str,
    wire: Vec<v1::DeviceSettings>,
    (short_field, short): (&'static str, Vec<S>),
) -> Result<Vec<S>, WireError> {
    if wire.len() > S::COUNT_MAX {
        let why =
            format!("an instance has at most {} {}s, not {}", S::COUNT_MAX, S::Params::KIND, wire.len());
        return Err(WireError::Params { field, source: ParamError(why) });
    }
    let mut all: Vec<S> =
        wire.into_iter().map(|one| settings(field, one.values)).collect::<Result<_, _>>()?;
    all.resize_with(all.len().max(short.len()), S::default);
    for (long, short) in all.iter_mut().zip(short) {
        refuse_overlap((field, long), (short_field, &short))?;
        *long = fields::params(short_field, long.and(&short))?;
    }
    Ok(all)
}

/// Refuses a setting that both forms give.
pub(super) fn refuse_overlap<S: DeviceSettings>(
    (long_field, long): (&str, &S),
    (field, short): (&'static str, &S),
) -> Result<(), WireError> {
    let long = long.to_pairs();
    let twice = short.to_pairs().into_keys().rev().find(|key| long.contains_key(key));
    twice.map_or(Ok(()), |key| Err(given_twice(field, long_field, &key)))
}

pub(super) fn write_devices<S: DeviceSettings>(devices: &[S]) -> Vec<v1::DeviceSettings> {
    devices
        .iter()
        .map(|device| v1::DeviceSettings { values: device.to_pairs().into_iter().collect() })
        .collect()
}

/// Reads the changes to the disks or NICs of an instance.
pub(super) fn read_changes<S: DeviceSettings>(
    field: &'static str,
    wire: Vec<v1::DeviceChange>,
) -> Result<Vec<DeviceChange<S>>, WireError> {
    // Enough to remove, add and modify every disk.
    fields::count(field, wire.len(), 64, "expected at most 64")?;
    let read = |v1::DeviceChange { action, device, values }| {
        let device = if device.is_empty() { DeviceRef::Last } else { Field::read(field, device)? };
        fields::params(field, DeviceChange::new(&action, device, settings(field, values)?))
    };
    wire.into_iter().map(read).collect()
}

pub(super) fn write_changes<S: DeviceSettings>(changes: &[DeviceChange<S>]) -> Vec<v1::DeviceChange> {
    let write = |change: &DeviceChange<S>| {
        let (action, device, settings) = change.parts();
        let values = settings.map(S::to_pairs).unwrap_or_default().into_iter().collect();
        v1::DeviceChange { action: action.to_owned(), device: device.write(), values }
    };
    changes.iter().map(write).collect()
}
