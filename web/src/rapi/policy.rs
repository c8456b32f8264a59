//! Instance policies in Ganeti's JSON form.

use std::collections::HashMap;

use muster_core::{
    ipolicy::{InstancePolicy, PolicyChange},
    params::RESET,
};
use muster_proto::convert::params::policy as from_wire;
use serde_json::{Map, Value, json};

use super::params::Params;
use crate::answer::Refusal;

/// The ratios of a policy that sets none and is not enforced. They are high, because Muster accepts such overcommitment.
const VCPU_RATIO: u32 = 64;
const SPINDLE_RATIO: u32 = 1024;

fn templates() -> Value {
    json!(["diskless", "drbd", "file", "sharedfile", "plain", "rbd", "ext"])
}

/// Returns the parts that a policy sets.
fn parts(policy: &InstancePolicy) -> Map<String, Value> {
    let ratio = |text: &Option<String>| text.as_ref()?.parse::<f64>().ok().map(Value::from);
    let ganetis = |name: &String| if name == "mirror" { "drbd".to_owned() } else { name.clone() };
    let parts = [
        ("minmax", (!policy.bounds.is_empty()).then(|| json!(policy.bounds))),
        ("std", (!policy.std.is_empty()).then(|| json!(policy.std))),
        ("disk-templates", policy.disk_templates.as_ref().map(|names| names.iter().map(ganetis).collect())),
        ("vcpu-ratio", ratio(&policy.vcpu_ratio)),
        ("spindle-ratio", ratio(&policy.spindle_ratio)),
    ];
    parts.into_iter().filter_map(|(name, value)| Some((name.to_owned(), value?))).collect()
}

/// Returns the parts that a group sets itself.
pub(super) fn own(group: &HashMap<String, String>) -> Value {
    parts(&from_wire(group)).into()
}

/// Returns a complete policy, as Ganeti's tools need it: a group's own parts over the cluster's.
pub(super) fn complete(cluster: &HashMap<String, String>, group: &HashMap<String, String>) -> Value {
    let policy = from_wire(group).inheriting(&from_wire(cluster));
    let InstancePolicy { bounds, std, .. } = policy.filled();
    let vcpu_ratio =
        if policy.enforces_capacity() { policy.overcommit().vcpus.into() } else { Value::from(VCPU_RATIO) };
    let mut all = parts(&InstancePolicy { bounds, std, ..policy });
    all.entry("disk-templates").or_insert_with(templates);
    all.entry("vcpu-ratio").or_insert(vcpu_ratio);
    all.entry("spindle-ratio").or_insert(SPINDLE_RATIO.into());
    all.into()
}

fn specs(value: &Value) -> Option<String> {
    let spec = |(name, value): (&String, &Value)| Some(format!("{name}={}", value.as_u64()?));
    Some(value.as_object()?.iter().map(spec).collect::<Option<Vec<_>>>()?.join(","))
}

/// Returns the option of `gnt-cluster modify` that sets a part, with its value.
fn option(part: &str, value: &Value) -> Option<(&'static str, String)> {
    let list = |item: fn(&Value) -> Option<String>, separator| {
        Some(value.as_array()?.iter().map(item).collect::<Option<Vec<_>>>()?.join(separator))
    };
    let range = |range: &Value| Some(format!("min:{}/max:{}", specs(&range["min"])?, specs(&range["max"])?));
    let ratio = || value.as_f64().map(|ratio| ratio.to_string());
    let (name, text) = match part {
        "minmax" => ("ipolicy-bounds-specs", list(range, "//")),
        "std" => ("ipolicy-std-specs", specs(value)),
        "disk-templates" => ("ipolicy-disk-templates", list(|name| name.as_str().map(str::to_owned), ",")),
        "vcpu-ratio" => ("ipolicy-vcpu-ratio", ratio()),
        "spindle-ratio" => ("ipolicy-spindle-ratio", ratio()),
        _ => return None,
    };
    Some((name, if value == RESET || *value == json!([RESET]) { RESET.to_owned() } else { text? }))
}

/// Takes `ipolicy`, and returns the options for the parts that differ from `present`.
pub(super) fn take_change(params: &mut Params, present: &Value) -> Result<HashMap<String, String>, Refusal> {
    let given = params.parsed("ipolicy", "it must be an object", |value| value.as_object().cloned())?;
    let mut options = HashMap::new();
    for (part, value) in given.unwrap_or_default() {
        let refuse = |why: &str| Refusal::bad(format!("ipolicy.{part} is {:.200}; {why}", value.to_string()));
        let (name, text) = option(&part, &value).ok_or_else(|| {
            refuse("expected minmax, std, disk-templates, vcpu-ratio or spindle-ratio, in the form that is reported")
        })?;
        PolicyChange::from_pairs([(name.to_owned(), text.clone())].into()).map_err(|why| refuse(&why.0))?;
        if option(&part, &present[&part]).is_none_or(|(_, present)| present != text) {
            options.insert(name.to_owned(), text);
        }
    }
    Ok(options)
}
