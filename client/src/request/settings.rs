//! Parameters and device settings in a request. They are validated by the tables of `core` before any job is submitted.

use std::collections::{BTreeMap, HashMap};

use muster_core::{
    devices::{DeviceChange, DeviceRef, DeviceSettings, DiskSettings, NicSettings},
    params::{DiskParams, ParamChange, ParamError, ParamSet, RESET, ValueKind},
};
use muster_proto::v1::{self, ClusterInfo};
use serde_json::Value;

use crate::{
    Error,
    request::params::{Params, integer},
};

pub type Texts = HashMap<String, String>;

fn is_flag<T: ParamSet>(name: &str) -> bool {
    T::def(name).is_some_and(|def| def.kind == ValueKind::Bool)
}

/// Validates the members of an object as parameters.
pub fn parameters<T: ParamSet>(members: Params) -> Result<ParamChange<T>, Error> {
    let path = members.path().to_owned();
    let mut pairs = members
        .into_texts(is_flag::<T>, |name, value| ParamChange::<T>::from_pairs([(name, value)]).map(drop))?;
    // Clients send back what they have read, where `memory` is another name of `maxmem`.
    if T::def("maxmem").is_some() && pairs.get("memory") == pairs.get("maxmem") {
        pairs.remove("memory");
    }
    ParamChange::from_pairs(pairs).map_err(|why| Error::Usage(format!("{path}: {why}")))
}

/// Takes an object of an instance's parameters, such as `hvparams`.
pub fn take<T: ParamSet>(params: &mut Params, key: &str) -> Result<Texts, Error> {
    let change = parameters::<T>(params.object(key)?)?;
    change.refuse_cluster_only().map_err(|why| Error::Usage(format!("{key}: {why}")))?;
    Ok(change.to_map().into_iter().collect())
}

fn device<S: DeviceSettings>(members: Params) -> Result<BTreeMap<String, String>, Error> {
    members.into_texts(is_flag::<S::Params>, |key, value| match (key, value) {
        ("mode", "auto") => Ok(()),
        _ => S::from_pairs([(key.to_owned(), value.to_owned())].into()).map(drop),
    })
}

fn invalid(why: ParamError) -> Error {
    Error::Usage(why.to_string())
}

pub fn disk(members: Params) -> Result<DiskSettings, Error> {
    // A provider's parameters are valid only together with the key that selects it.
    let pairs = match members.has("provider") || members.has("pool") {
        true => members.into_texts(is_flag::<DiskParams>, |_, _| Ok::<_, ParamError>(()))?,
        false => device::<DiskSettings>(members)?,
    };
    DiskSettings::from_pairs(pairs).map_err(invalid)
}

pub fn nic(mut members: Params, cluster: &ClusterInfo) -> Result<NicSettings, Error> {
    members.alias("link", "bridge");
    let mut pairs = device::<NicSettings>(members)?;
    let is_in_network = pairs.get("network").is_some_and(|name| !name.eq_ignore_ascii_case("none"));
    // Clients fill in every key, with these values for "as usual". They are accepted on any cluster.
    let has_link = pairs.get("link").is_some_and(|link| !link.is_empty());
    let has_no_bridge = is_in_network || !has_link && matches!(cluster.nic.as_str(), "user" | "none");
    pairs.retain(|key, value| match (key.as_str(), value.as_str()) {
        ("mode", "auto") => false,
        ("mode", "bridged") => !has_no_bridge,
        ("link" | "vlan", "") => !is_in_network,
        _ => true,
    });
    if let Some(link) = pairs.get_mut("link").filter(|link| link.is_empty()) {
        RESET.clone_into(link);
    }
    NicSettings::from_pairs(pairs).map_err(invalid)
}

pub fn to_wire(settings: &impl DeviceSettings) -> v1::DeviceSettings {
    v1::DeviceSettings { values: settings.to_pairs().into_iter().collect() }
}

/// Reads a disk or a NIC, given by its index, name or UUID.
pub fn device_ref(value: &Value) -> Option<DeviceRef> {
    let index = integer::<i64>(value).map(|index| index.to_string());
    DeviceRef::parse(index.as_deref().or(value.as_str())?).ok()
}

/// Splits `[ACTION, DEVICE, SETTINGS]`, or the older `[DEVICE, SETTINGS]` and `[ACTION, SETTINGS]`.
fn change_parts(change: &Value) -> Option<(&str, DeviceRef, &Value)> {
    match change.as_array()?.as_slice() {
        [action, device, settings] => Some((action.as_str()?, device_ref(device)?, settings)),
        [action, settings] if action == "add" || action == "remove" => {
            Some((action.as_str()?, DeviceRef::Last, settings))
        }
        [device, settings] => Some(("modify", device_ref(device)?, settings)),
        _ => None,
    }
}

/// Takes the list of changes `disks` or `nics`.
pub fn take_changes<S: DeviceSettings>(
    params: &mut Params,
    key: &str,
    read: impl Fn(Params) -> Result<S, Error>,
) -> Result<Vec<v1::DeviceChange>, Error> {
    let mut changes = Vec::new();
    for (index, change) in params.list(key)?.unwrap_or_default().iter().enumerate() {
        let path = format!("{key}[{index}]");
        let (action, device, members) = change_parts(change).ok_or_else(|| {
            Error::Usage(format!(
                r#"{path} is {:.200}; it must be ["add", "modify" or "remove", INDEX, {{...}}]"#,
                change.to_string()
            ))
        })?;
        let settings = read(Params::nested(&path, members)?)?;
        if action == "modify" && settings == S::default() {
            continue;
        }
        let values = to_wire(&settings).values;
        let wire = v1::DeviceChange { action: action.to_owned(), device: device.to_string(), values };
        DeviceChange::new(action, device, settings).map_err(|why| Error::Usage(format!("{path}: {why}")))?;
        changes.push(wire);
    }
    Ok(changes)
}

/// Takes the parameters that a new and a modified instance share and that Muster cannot honour.
pub fn take_unsupported(params: &mut Params) -> Result<(), Error> {
    // A conflicting address always fails the job.
    params.without_effect(&["conflicts_check"])?;
    params.only_text("file_driver", &["loop"], "the file driver is not configurable")?;
    params.only_flag("instance_communication", false, "Muster has no instance communication network")
}

#[cfg(test)]
mod tests {
    use muster_core::params::BeParams;
    use serde_json::json;

    use super::*;

    #[test]
    fn placeholders_of_clients_set_nothing_on_a_nic() {
        for (cluster_nic, given, expected) in [
            ("user", json!({ "mode": "bridged", "link": "" }), json!({ "link": "default" })),
            (
                "user",
                json!({ "mode": "bridged", "bridge": "br1" }),
                json!({ "mode": "bridged", "link": "br1" }),
            ),
            ("bridge:br0", json!({ "mode": "auto", "vlan": 42 }), json!({ "vlan": ".42" })),
            (
                "bridge:br0",
                json!({ "mode": "bridged", "vlan": "", "network": "lan" }),
                json!({ "network": "lan" }),
            ),
        ] {
            let cluster = ClusterInfo { nic: cluster_nic.to_owned(), ..ClusterInfo::default() };
            let settings = nic(Params::nested("nics[0]", &given).unwrap(), &cluster).unwrap();
            assert_eq!(json!(settings.to_pairs()), expected, "{given}");
        }
    }

    #[test]
    fn a_disk_takes_the_parameters_of_its_provider() {
        let read = |given| disk(Params::nested("disks[0]", &given).unwrap());
        let settings = read(json!({ "size": 16, "provider": "san", "tier": 2 })).unwrap();
        assert_eq!(json!(settings.to_pairs()), json!({ "size": "16", "provider": "san", "tier": "2" }));
        assert!(read(json!({ "size": 16, "tier": 2 })).is_err());
    }

    #[test]
    fn backend_parameters_can_be_sent_back_as_they_were_read() {
        let read = json!({ "beparams": { "memory": 512, "maxmem": 512, "minmem": 256, "auto_balance": 1 } });
        let taken = take::<BeParams>(&mut Params::new(&[], &read), "beparams").unwrap();
        assert_eq!(json!(taken), json!({ "maxmem": "512", "minmem": "256", "auto_balance": "True" }));
    }
}
