//! The part of `gnt-cluster info` that has Ganeti's keys: the defaults of parameters, and the instance policy.

use std::collections::HashMap;

use muster_client::fields::hypervisor;
use muster_core::params::{BeParams, DiskParams, HvParams, Layer, NicParams, Params, REDACTED, UpkeepParams};
use muster_proto::{
    convert::params::policy as parse_policy,
    v1::{ClusterInfo, OsDefaults, Parameter},
};
use serde_json::{Value as Json, json};

use super::{params, policy, yaml::Yaml};

/// Nests defaults under a key, as Ganeti does: the hypervisor, or `default`.
fn under<T: Params>(key: &str, values: &[Parameter]) -> Yaml {
    Yaml::map([(key, Yaml::map(params::plain::<T>(values, Layer::Cluster)))])
}

/// Returns the private parameters of an OS, whose values the master does not send.
fn redacted(os: &OsDefaults) -> HashMap<String, String> {
    os.os_params_private.iter().map(|name| (name.clone(), REDACTED.to_owned())).collect()
}

pub(super) fn yaml(cluster: &ClusterInfo) -> Yaml {
    let hypervisor = hypervisor(&cluster.hypervisor);
    let by_os = |part: fn(&OsDefaults) -> &HashMap<String, String>| {
        let set = cluster.os_defaults.iter().filter(move |os| !part(os).is_empty());
        set.map(move |os| (os.os.as_str(), params::overrides(part(os))))
    };
    let os_hv = by_os(|os| &os.hv_params).map(|(os, values)| (os, Yaml::map([(hypervisor, values)])));
    let private = cluster.os_defaults.iter().filter(|os| !os.os_params_private.is_empty());
    let private = private.map(|os| (os.os.as_str(), params::overrides(&redacted(os))));
    let upkeep = Yaml::map(params::plain::<UpkeepParams>(&cluster.upkeep, Layer::Cluster));
    let upkeep = (!cluster.upkeep.is_empty()).then_some(("Upkeep", upkeep));
    let of_ganeti = [
        ("Cluster name", Yaml::text(&cluster.name)),
        ("Cluster UUID", Yaml::text(&cluster.uuid)),
        ("Master node", Yaml::text(&cluster.master)),
        ("Default hypervisor", Yaml::text(hypervisor)),
        ("Enabled hypervisors", Yaml::text(hypervisor)),
        ("Hypervisor parameters", under::<HvParams>(hypervisor, &cluster.hv_params)),
        ("OS-specific hypervisor parameters", Yaml::map(os_hv)),
        ("OS parameters", Yaml::map(by_os(|os| &os.os_params))),
        ("Private OS parameters", Yaml::map(private)),
        ("Default SSH keys", Yaml::texts(&cluster.ssh_keys)),
        ("Default instance parameters", under::<BeParams>("default", &cluster.be_params)),
        ("Default nic parameters", under::<NicParams>("default", &cluster.nic_params)),
        ("Default disk parameters", under::<DiskParams>("default", &cluster.disk_params)),
        ("Instance policy - limits for instances", policy::yaml(&parse_policy(&cluster.ipolicy), None)),
    ];
    Yaml::map(of_ganeti.into_iter().chain(upkeep))
}

pub(super) fn json(cluster: &ClusterInfo) -> Json {
    let of_os = |os: &OsDefaults| {
        (os.os.clone(), json!({ "hv": os.hv_params, "os": os.os_params, "os_private": redacted(os) }))
    };
    json!({
        "hv": params::json::<HvParams>(&cluster.hv_params),
        "be": params::json::<BeParams>(&cluster.be_params),
        "nic": params::json::<NicParams>(&cluster.nic_params),
        "disk": params::json::<DiskParams>(&cluster.disk_params),
        "os": cluster.os_defaults.iter().map(of_os).collect::<Json>(),
        "upkeep": params::json::<UpkeepParams>(&cluster.upkeep),
        "ssh_keys": cluster.ssh_keys,
        "ipolicy": policy::json(&parse_policy(&cluster.ipolicy)),
    })
}
