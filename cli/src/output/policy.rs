//! Instance policies, as YAML and as JSON. Of the size limits, only those that are set appear, because only those are enforced.

use muster_core::{
    ipolicy::{Bounds, InstancePolicy, Specs},
    params::Layer,
};
use serde_json::{Value as Json, json};

use super::{params::inherited, yaml::Yaml};

/// Returns a policy with Ganeti's keys. A group passes the cluster's policy as `parent`.
pub(super) fn yaml(own: &InstancePolicy, parent: Option<&InstancePolicy>) -> Yaml {
    let effective = parent.map_or_else(|| own.clone(), |parent| own.inheriting(parent));
    let value = |is_own: bool, text: &str| match is_own || parent.is_none() {
        true if text.parse::<f64>().is_ok_and(f64::is_finite) => Yaml::Scalar(text.to_owned()),
        true => Yaml::text(text),
        false => inherited(text, Layer::Cluster.as_str()),
    };
    let specs = |specs: &Specs, is_own: bool| {
        Yaml::map(specs.iter().map(|(limit, number)| (limit.as_str(), value(is_own, &number.to_string()))))
    };
    let has_bounds = !own.bounds.is_empty();
    let bounds = effective.bounds.iter().enumerate().map(|(index, bounds)| {
        Yaml::map([
            (format!("max/{index}"), specs(&bounds.max, has_bounds)),
            (format!("min/{index}"), specs(&bounds.min, has_bounds)),
        ])
    });
    let mut entries = vec![("bounds specs", Yaml::list(bounds))];
    entries.extend(parent.is_none().then(|| ("std", specs(&own.std, true))));
    let templates =
        effective.disk_templates.as_ref().map_or_else(|| "all".to_owned(), |words| words.join(", "));
    entries.extend([
        ("allowed disk templates", value(own.disk_templates.is_some(), &templates)),
        ("vcpu-ratio", value(own.vcpu_ratio.is_some(), &format!("{:?}", effective.overcommit().vcpus))),
        (
            "spindle-ratio",
            value(own.spindle_ratio.is_some(), effective.spindle_ratio.as_deref().unwrap_or("None")),
        ),
    ]);
    let (overcommit, enforces) = (effective.overcommit(), effective.enforces_capacity());
    entries.extend([
        ("memory-ratio", value(own.memory_ratio.is_some(), &format!("{:?}", overcommit.memory))),
        ("disk-ratio", value(own.disk_ratio.is_some(), &format!("{:?}", overcommit.disk))),
        ("host-memory", value(own.host_memory_mib.is_some(), &overcommit.host_memory_mib.to_string())),
        ("enforce-capacity", value(own.enforce_capacity.is_some(), if enforces { "True" } else { "False" })),
    ]);
    Yaml::map(entries)
}

/// Returns the parts of a policy that are set, with the keys of Ganeti's remote API.
pub(super) fn json(policy: &InstancePolicy) -> Json {
    let specs =
        |specs: &Specs| -> Json { specs.iter().map(|(limit, number)| (limit.as_str(), *number)).collect() };
    let bounds = |bounds: &Bounds| json!({ "min": specs(&bounds.min), "max": specs(&bounds.max) });
    let ratio =
        |ratio: &Option<String>| ratio.as_ref().and_then(|text| text.parse::<f64>().ok()).map(Json::from);
    let parts = [
        ("minmax", (!policy.bounds.is_empty()).then(|| policy.bounds.iter().map(bounds).collect())),
        ("std", (!policy.std.is_empty()).then(|| specs(&policy.std))),
        ("disk-templates", policy.disk_templates.as_ref().map(|words| json!(words))),
        ("vcpu-ratio", ratio(&policy.vcpu_ratio)),
        ("spindle-ratio", ratio(&policy.spindle_ratio)),
        ("memory-ratio", ratio(&policy.memory_ratio)),
        ("disk-ratio", ratio(&policy.disk_ratio)),
        ("host-memory", policy.host_memory_mib.map(Json::from)),
        ("enforce-capacity", policy.enforce_capacity.map(Json::from)),
    ];
    parts.into_iter().filter_map(|(key, value)| Some((key, value?))).collect()
}
