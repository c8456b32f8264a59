//! Formats the parameters of an operation that its title does not show: `memory 512M, vcpus 2`.

use muster_core::{
    ops::Op,
    text::{duration, size},
};
use serde_json::Value;

/// What is shown of a value, for example of a list of nodes.
const VALUE_CHARS_MAX: usize = 200;

/// All parameters that were given, but not the object that the title names.
pub(super) fn parameters(op: &Op) -> String {
    let Ok(Value::Object(mut fields)) = serde_json::to_value(op) else { return String::new() };
    if let Some(Value::Object(source)) = fields.get_mut("source") {
        // The master adds these for the locks; nobody asked for them.
        source.remove("expected_nics");
        if let Some(Value::Object(omitted)) = source.remove("omitted") {
            fields.extend(omitted.into_iter().map(|(name, value)| (format!("omit_{name}"), value)));
        }
    }
    // What a change does not name stays as it is; elsewhere `no` is the same as nothing.
    let is_change = op.row().title.starts_with("change of");
    let target = op.target();
    let mut told = Vec::new();
    for (name, value) in fields.iter().filter(|(name, _)| *name != "operation") {
        // The parts of a change that have parts themselves.
        if let Value::Object(parts) = value
            && is_change
            && !parts.contains_key("set")
        {
            told.extend(parts.iter().filter_map(|(name, value)| one(name, value, is_change)));
        } else if target.is_empty() || value.as_str() != Some(&target) {
            told.extend(one(name, value, is_change));
        }
    }
    told.join(", ")
}

/// A parameter with its value; `None` for one that was not given.
fn one(name: &str, value: &Value, is_change: bool) -> Option<String> {
    let is_no_size = (name.ends_with("_mib") || name == "vcpus") && value.as_u64() == Some(0);
    if !is_change && (*value == Value::Bool(false) || is_no_size) {
        return None;
    }
    let is_cleared = is_change && value.as_str().is_some_and(|text| text == "clear" || text.is_empty());
    let (name, value) = if is_cleared { (name, "none".to_owned()) } else { in_units(name, value) };
    // A request for a certificate says nothing to people.
    if value.is_empty() || name.ends_with("_hex") {
        return None;
    }
    let more = if value.chars().nth(VALUE_CHARS_MAX).is_some() { "…" } else { "" };
    let value: String = value.chars().take(VALUE_CHARS_MAX).collect();
    Some(format!("{} {value}{more}", name.replace('_', " ")))
}

/// A field without the unit in its name, and its value with that unit.
fn in_units<'a>(name: &'a str, value: &Value) -> (&'a str, String) {
    if let Some(number) = value.as_u64() {
        if let Some(name) = name.strip_suffix("_mib") {
            return (name, size(number));
        }
        for (suffix, ms) in [("_ms", 1), ("_s", 1000)] {
            if let Some(name) = name.strip_suffix(suffix) {
                return (name, duration(number.saturating_mul(ms)));
            }
        }
    }
    (name, plain(value))
}

fn plain(value: &Value) -> String {
    let all = |values: &mut dyn Iterator<Item = &Value>| {
        let words = values.map(plain).filter(|word| !word.is_empty());
        words.collect::<Vec<_>>().join(" ")
    };
    match value {
        Value::Null => String::new(),
        Value::Bool(true) => "yes".to_owned(),
        Value::Bool(false) => "no".to_owned(),
        Value::Number(number) => number.to_string(),
        Value::String(text) => text.clone(),
        Value::Array(values) => all(&mut values.iter()),
        Value::Object(fields) => all(&mut fields.values()),
    }
}

#[cfg(test)]
mod tests {
    use muster_core::{
        names::{InstanceName, NodeName},
        node_access::NodeAccessChange,
        ops::{
            ClusterModify, InstanceModify, InstanceShutdown, InstanceStart, IpChange, NodeModify,
            all_examples,
        },
    };

    use super::*;

    #[test]
    fn a_change_says_what_it_changes() {
        let instance = InstanceName::parse("web1").unwrap();
        let change = InstanceModify {
            instance: instance.clone(),
            memory_mib: Some(2048),
            vcpus: None,
            ip: Some(IpChange::Clear),
            network: None,
        };
        assert_eq!(parameters(&change.into()), "ip none, memory 2.0G");
        let node = NodeModify {
            name: NodeName::parse("node2").unwrap(),
            offline: None,
            drained: Some(false),
            master_candidate: None,
            primary_ip: None,
            secondary_ip: None,
        };
        assert_eq!(parameters(&node.into()), "drained no");
        let start = InstanceStart { instance: instance.clone(), force: false };
        assert_eq!(parameters(&start.into()), "", "the title says it all");
        let off = InstanceShutdown { instance, timeout_s: Some(0), fenced: false };
        assert_eq!(parameters(&off.into()), "timeout 0 ms");
        let allowed = NodeAccessChange {
            disallow_files: vec!["/etc/motd".parse().unwrap()],
            ..NodeAccessChange::default()
        };
        let cluster =
            ClusterModify { allowed, fence_command: Some(String::new()), ..ClusterModify::default() };
        assert_eq!(parameters(&cluster.into()), "disallow files /etc/motd, fence command none");
    }

    #[test]
    fn parameters_of_all_operations_are_words() {
        for (_, _, op) in all_examples() {
            let text = parameters(&op);
            println!("{}: {text}", op.title());
            assert!(!text.contains(['{', '"']), "{}: {text}", op.title());
        }
    }
}
