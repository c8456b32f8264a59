//! Formats the parameters of an operation that its title does not show: `be maxmem=512, disks 0:size=1024`.

use muster_core::{
    devices::DeviceSettings,
    ops::Op,
    params::syntax,
    text::{counted, duration, size},
};
use serde_json::{Map, Value};

/// What is shown of a value, for example of a list of nodes.
const VALUE_CHARS_MAX: usize = 200;

/// All parameters that were given, but not the object that the title names.
pub fn parameters(op: &Op) -> String {
    let Ok(Value::Object(mut fields)) = serde_json::to_value(op) else { return String::new() };
    as_typed(op, &mut fields);
    if let Some(Value::Object(mut source)) = fields.remove("clone_of") {
        fields.extend(source.remove("instance").map(|name| ("clone_of".to_owned(), name)));
        fields.extend(source.remove("omitted").map(omissions).unwrap_or_default());
        // It follows from the template that was named.
        source.remove("keeps_storage");
        fields.extend(source);
    }
    // The master adds these for the locks; nobody asked for them.
    fields.retain(|name, _| !name.starts_with("expected_"));
    if let Some(Value::Object(source)) = fields.get_mut("source") {
        source.retain(|name, _| !name.starts_with("expected_"));
        let omitted = source.remove("omitted").map(omissions).unwrap_or_default();
        fields.extend(omitted);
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

/// Names the parts that an import or a clone does not take from its source.
fn omissions(omitted: Value) -> Vec<(String, Value)> {
    let Value::Object(parts) = omitted else { return Vec::new() };
    parts.into_iter().map(|(name, value)| (format!("omit_{name}"), value)).collect()
}

/// Replaces parameters and devices by their form on the command line.
fn as_typed(op: &Op, fields: &mut Map<String, Value>) {
    // It is the target.
    fields.remove("subject");
    // They describe the instance before the job.
    fields.retain(|name, _| name != "previous_disks" && name != "previous_nics");
    fields.retain(|name, value| name != "secret_sha256" && (name != "lifetime_ms" || value != 0));
    if let Some(Value::Object(provider)) = fields.get_mut("provider") {
        provider.remove("ca_pem");
    }
    for name in ["defaults", "reinstall"].into_iter().chain(op.described_name().map(|_| "description")) {
        if let Some(Value::Object(nested)) = fields.remove(name) {
            fields.extend(nested);
        }
    }
    if let Some(Value::Object(mut seed)) = fields.remove("cloud_init") {
        fields.extend(seed.remove("enabled").map(|enabled| ("cloud_init".to_owned(), enabled)));
        fields.extend(seed);
    }
    for name in ["ssh_keys", "steps"] {
        if let Some(Value::Array(items)) = fields.get(name) {
            fields.insert(name.to_owned(), items.len().into());
        }
    }
    // The audit trail keeps this text long after the notes were removed.
    if let Some(Value::String(notes)) = fields.get_mut("notes").filter(|notes| *notes != "") {
        *notes = format!("({})", counted(notes.lines().count(), "line"));
    }
    if fields.get("dns").and_then(Value::as_array).is_some_and(Vec::is_empty) {
        fields.insert("dns".to_owned(), "".into());
    }
    if let Some(Value::Object(content)) = fields.remove("content") {
        fields.retain(|name, _| name != "upload");
        fields.extend(content);
    }
    for name in ["hv", "be", "nic", "disk", "os_params", "os_params_private", "os_params_secret", "ipolicy"] {
        if let Some(Value::Object(map)) = fields.get(name) {
            let list = syntax::join(
                map.iter().map(|(key, value)| (key.as_str(), value.as_str().unwrap_or_default())),
            );
            fields.insert(name.to_owned(), list.into());
        }
    }
    if let Op::InstanceMultiAlloc(batch) = op {
        fields.insert("instances".to_owned(), batch.instances.iter().map(|add| add.name.as_str()).collect());
    }
    let (disks, nics) = if let Op::InstanceAdd(add) = op {
        (indexed(&add.disks), indexed(&add.nics))
    } else if let Op::InstanceApply(apply) = op {
        let described = &apply.description;
        (
            indexed(described.disks.as_deref().unwrap_or_default()),
            indexed(described.nics.as_deref().unwrap_or_default()),
        )
    } else if let Op::InstanceModify(modify) = op {
        (
            modify.disks.iter().map(ToString::to_string).collect(),
            modify.nics.iter().map(ToString::to_string).collect(),
        )
    } else {
        return;
    };
    fields.extend([("disks".to_owned(), disks.into()), ("nics".to_owned(), nics.into())]);
}

/// Writes each device as `INDEX:LIST`, with its own keys before its parameters.
fn indexed<S: DeviceSettings>(devices: &[S]) -> Vec<String> {
    let one = |(index, device): (usize, &S)| {
        let mut pairs = Vec::from_iter(device.to_pairs());
        pairs.sort_by_key(|(name, _)| S::KEYS.iter().position(|(key, _)| key == name).unwrap_or(usize::MAX));
        let list = syntax::join(pairs.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        format!("{index}{}{list}", if list.is_empty() { "" } else { ":" })
    };
    devices.iter().enumerate().map(one).collect()
}

/// A parameter with its value; `None` for one that was not given.
fn one(name: &str, value: &Value, is_change: bool) -> Option<String> {
    if !is_change && *value == Value::Bool(false) {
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
        devices::{DeviceChange, parse_indexed},
        names::{InstanceName, NetworkName, NodeName},
        node_access::NodeAccessChange,
        ops::{
            ClusterModify, DefaultsChange, InstanceAdd, InstanceModify, InstanceShutdown, InstanceStart,
            NodeModify, all_examples,
        },
        params::ParamChange,
    };

    use super::*;

    #[test]
    fn a_change_says_what_it_changes() {
        let instance = InstanceName::parse("web1").unwrap();
        let change = InstanceModify {
            be: ParamChange::parse("maxmem=2G").unwrap(),
            os_params: ParamChange::parse("set=a\\,b").unwrap(),
            nics: ["0:ip=none", "remove"].map(|text| DeviceChange::parse(text).unwrap()).into(),
            expected_networks: vec![NetworkName::parse("lan").unwrap()],
            ..InstanceModify::new(instance.clone())
        };
        assert_eq!(
            parameters(&change.into()),
            "be maxmem=2048, nics 0:modify,ip=none -1:remove, os params set=a\\,b"
        );
        let node = NodeModify {
            name: NodeName::parse("node2").unwrap(),
            offline: None,
            drained: Some(false),
            master_candidate: None,
            primary_ip: None,
            secondary_ip: None,
        };
        assert_eq!(parameters(&node.into()), "drained no");
        let start = InstanceStart::new(instance.clone());
        assert_eq!(parameters(&start.into()), "", "the title says it all");
        let clone = parameters(&muster_core::ops::examples::clones().remove(0).1.into());
        assert!(
            clone.contains("clone of ") && !clone.contains("yes no") && !clone.contains("no no"),
            "{clone}"
        );
        let off = InstanceShutdown { instance, timeout_s: Some(0), fenced: false, force: false };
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
    fn devices_and_defaults_read_like_the_command_line() {
        let is_add = |(_, _, op)| if let Op::InstanceAdd(add) = op { Some(add) } else { None };
        let add = all_examples().into_iter().find_map(is_add).unwrap();
        let disks = parse_indexed(&["0:name=data,size=1G", "1:size=8"]).unwrap();
        let text = parameters(&InstanceAdd { disks, ..add }.into());
        assert!(text.contains("disks 0:size=1024,name=data 1:size=8, "), "{text}");
        let defaults =
            DefaultsChange { hv: ParamChange::parse("accel=tcg").unwrap(), ..DefaultsChange::default() };
        assert_eq!(
            parameters(&ClusterModify { defaults, ..ClusterModify::default() }.into()),
            "hv accel=tcg"
        );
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
