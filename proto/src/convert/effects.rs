//! Converts the `effects` of an operation file for clients, without what the caller may not read.
//!
//! The file is written for the site's guards, which see everything. Its objects pass through as JSON text, so a new key of an
//! object reaches every caller who may read that object. A new key of an effect reaches nobody until it is added here.

use std::collections::BTreeSet;

use prost::Message;
use serde::Deserialize;
use serde_json::{Map, Value, value::RawValue};

use crate::v1;

/// The effects within so many bytes are whole, and further ones abridged. The job's logs and reports need the rest of 4 MiB.
const WHOLE_BYTES_MAX: usize = 128 * 1024;
const BYTES_MAX: usize = 256 * 1024;

/// The role of the caller who gets the effects.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Audience {
    Admin,
    Operator,
    Reader,
    /// A caller without a role on the cluster, with the names of its projects.
    Member(BTreeSet<String>),
}

#[derive(Debug, Default)]
pub struct EffectDetails {
    pub list: Vec<v1::Effect>,
    /// The number of effects that did not fit.
    pub omitted: u32,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct OperationFile<'a> {
    #[serde(borrow)]
    effects: Vec<Entry<'a>>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Entry<'a> {
    kind: String,
    text: String,
    instance: Option<String>,
    #[serde(borrow)]
    before: Option<&'a RawValue>,
    #[serde(borrow)]
    after: Option<&'a RawValue>,
    others: Vec<OtherInstance>,
    source: Option<Location>,
    destination: Option<Location>,
    opens: Vec<Rule>,
    #[serde(borrow)]
    object: Option<Object<'a>>,
    #[serde(borrow)]
    installs: Option<&'a RawValue>,
    widens_access: bool,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct OtherInstance {
    name: String,
}

/// The key of an instance's state that decides who may read it.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Ownership {
    project: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Object<'a> {
    #[serde(rename = "type")]
    object_type: String,
    name: Option<String>,
    #[serde(borrow)]
    before: Option<&'a RawValue>,
    #[serde(borrow)]
    after: Option<&'a RawValue>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Location {
    kind: String,
    instance: Option<String>,
    instance_uuid: Option<String>,
    project: Option<String>,
    tags: Vec<String>,
    os: Option<String>,
    name: Option<String>,
    generation: Option<u32>,
    node: Option<String>,
    remote: Option<String>,
    address: Option<String>,
    digest: Option<String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Rule {
    text: String,
    direction: String,
    protocol: String,
    ports: Vec<[u32; 2]>,
    prefixes: Vec<String>,
    group: Option<String>,
}

impl Audience {
    fn is_member(&self) -> bool {
        matches!(self, Audience::Member(_))
    }

    fn is_operator(&self) -> bool {
        matches!(self, Audience::Admin | Audience::Operator)
    }

    fn sees_project(&self, project: Option<&str>) -> bool {
        let Audience::Member(projects) = self else { return true };
        project.is_some_and(|project| projects.contains(project))
    }

    /// Returns an instance's state. Members cannot list nodes, nor the security groups of other projects.
    fn instance_text(&self, state: &RawValue) -> String {
        if !self.is_member() {
            return state.get().to_owned();
        }
        let mut state: Map<String, Value> = serde_json::from_str(state.get()).unwrap_or_default();
        state.remove("nodes");
        let nics = state.get_mut("nics").and_then(Value::as_array_mut);
        for nic in nics.into_iter().flatten().filter_map(Value::as_object_mut) {
            nic.remove("security_groups");
        }
        Value::Object(state).to_string()
    }

    fn sees_instance(&self, state: &RawValue) -> bool {
        if !self.is_member() {
            return true;
        }
        let ownership: Ownership = serde_json::from_str(state.get()).unwrap_or_default();
        self.sees_project(ownership.project.as_deref())
    }
}

/// Reads the effects of an operation file. A file of a release without effects has none.
pub fn effect_details(file: &str, audience: &Audience) -> EffectDetails {
    let file: OperationFile<'_> = serde_json::from_str(file).unwrap_or_else(|error| {
        tracing::warn!(%error, "cannot read the effects of an operation file");
        OperationFile::default()
    });
    let (mut details, mut bytes) = (EffectDetails::default(), 0);
    for entry in file.effects {
        let Some(mut effect) = visible_effect(entry, audience) else { continue };
        if bytes + effect.encoded_len() > WHOLE_BYTES_MAX {
            abridge(&mut effect);
        }
        let effect_bytes = effect.encoded_len();
        if bytes + effect_bytes > BYTES_MAX {
            details.omitted += 1;
            continue;
        }
        bytes += effect_bytes;
        details.list.push(effect);
    }
    details
}

fn json_text(state: Option<&RawValue>) -> Option<String> {
    state.map(|state| state.get().to_owned())
}

/// Returns `None` for an effect on an instance that the caller may not see.
fn visible_effect(entry: Entry<'_>, audience: &Audience) -> Option<v1::Effect> {
    let before = entry.before.filter(|state| audience.sees_instance(state));
    let after = entry.after.filter(|state| audience.sees_instance(state));
    let has_instance = entry.instance.is_some();
    if audience.is_member() && has_instance && before.is_none() && after.is_none() {
        return None;
    }
    let is_access = entry.kind == "change-access";
    let mut effect = v1::Effect {
        kind: entry.kind,
        text: entry.text,
        instance: entry.instance,
        before_json: before.map(|state| audience.instance_text(state)),
        after_json: after.map(|state| audience.instance_text(state)),
        others: entry.others.into_iter().map(|other| other.name).collect(),
        source: entry.source.map(|location| visible_location(location, audience)),
        destination: entry.destination.map(|location| visible_location(location, audience)),
        opens: entry.opens.into_iter().map(Into::into).collect(),
        object: entry.object.map(|object| visible_object(object, is_access, audience)),
        installs_json: json_text(entry.installs),
        abridged: false,
        widens_access: entry.widens_access,
    };
    if audience.is_member() {
        effect.others.clear();
        // An image names the instance from which it was captured.
        effect.installs_json = None;
        // An instance inherits the groups of its networks, which can belong to other projects.
        if has_instance {
            effect.opens.clear();
        }
    }
    Some(effect)
}

fn visible_object(object: Object<'_>, is_access: bool, audience: &Audience) -> v1::EffectObject {
    let Object { object_type, name, before, after } = object;
    let mut visible = v1::EffectObject { r#type: object_type, ..v1::EffectObject::default() };
    if is_access && *audience != Audience::Admin {
        return visible;
    }
    visible.name = name.unwrap_or_default();
    if audience.is_operator() {
        visible.before_json = json_text(before);
        visible.after_json = json_text(after);
    }
    visible
}

fn visible_location(mut location: Location, audience: &Audience) -> v1::EffectLocation {
    if !audience.is_operator() {
        location.address = None;
    }
    // Even a project's own image can have the owner and tags of another project's instance.
    if audience.is_member() && location.kind == "image" {
        location = Location { kind: location.kind, name: location.name, ..Location::default() };
    } else if !audience.sees_project(location.project.as_deref()) {
        location = Location { kind: location.kind, remote: location.remote, ..Location::default() };
    }
    let Location {
        kind,
        instance,
        instance_uuid,
        project,
        tags,
        os,
        name,
        generation,
        node,
        remote,
        address,
        digest,
    } = location;
    v1::EffectLocation {
        kind,
        instance,
        instance_uuid,
        project,
        tags,
        os,
        name,
        generation,
        node,
        remote,
        address,
        digest,
    }
}

impl From<Rule> for v1::EffectRule {
    fn from(rule: Rule) -> Self {
        let Rule { text, direction, protocol, ports, prefixes, group } = rule;
        let ports = ports.into_iter().map(|[first, last]| v1::EffectPorts { first, last }).collect();
        v1::EffectRule { text, direction, protocol, ports, prefixes, group }
    }
}

/// Leaves out the parts that can be large.
fn abridge(effect: &mut v1::Effect) {
    effect.before_json = None;
    effect.after_json = None;
    effect.installs_json = None;
    effect.others.clear();
    effect.opens.clear();
    if let Some(object) = &mut effect.object {
        object.before_json = None;
        object.after_json = None;
    }
    effect.abridged = true;
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    fn details(effects: &[Value], audience: &Audience) -> EffectDetails {
        effect_details(&json!({ "version": 1, "effects": effects }).to_string(), audience)
    }

    /// Each value that some caller must not get is a word of its own.
    fn examples() -> [Value; 5] {
        let own = json!({ "name": "web1", "project": "shop" });
        [
            json!({
                "kind": "send-offsite", "instance": "web1", "before": own, "after": own, "later": [1],
                "destination": { "kind": "backup", "project": "shop", "remote": "vault", "address": "ADDRESS" },
            }),
            json!({
                "kind": "copy-data", "instance": "web1", "before": null, "after": own,
                "source": { "kind": "disk", "instance": "SOURCE", "project": "blog", "tags": ["TAG"] },
                "others": [{ "name": "OTHER", "tags": [] }], "installs": { "instance": "CAPTURED" },
                "opens": [{ "text": "RULE", "ports": [[22, 23]] }],
            }),
            json!({ "kind": "reconfigure", "instance": "FOREIGN", "after": { "project": "blog" } }),
            json!({ "kind": "change-cluster", "object": { "type": "node", "name": "node1", "after": { "ip": "STATE" } } }),
            json!({ "kind": "change-access", "object": { "type": "new", "name": "USER", "before": { "role": "GRANT" } } }),
        ]
    }

    #[test]
    fn each_audience_gets_only_what_it_may_read() {
        let words =
            ["SOURCE", "TAG", "OTHER", "CAPTURED", "RULE", "FOREIGN", "ADDRESS", "STATE", "USER", "GRANT"];
        let member = Audience::Member(BTreeSet::from(["shop".to_owned()]));
        for (audience, count) in
            [(Audience::Admin, 10), (Audience::Operator, 8), (Audience::Reader, 6), (member, 0)]
        {
            let list = details(&examples(), &audience).list;
            let text = format!("{list:?}");
            let shown = Vec::from_iter(words.into_iter().filter(|word| text.contains(*word)));
            assert_eq!(shown, words[..count], "{audience:?}");
            assert_eq!(list[0].destination.as_ref().unwrap().remote.as_deref(), Some("vault"));
            assert_eq!(list[1].after_json.as_ref().map(|state| state.contains("web1")), Some(true));
            assert_eq!(list[1].before_json, None);
        }
    }

    #[test]
    fn many_effects_are_abridged_and_then_counted() {
        let effect =
            json!({ "kind": "reconfigure", "text": "x".repeat(100), "after": { "notes": "y".repeat(1000) } });
        let EffectDetails { list, omitted } = details(&vec![effect; 5000], &Audience::Admin);
        assert!(list.iter().map(Message::encoded_len).sum::<usize>() <= BYTES_MAX);
        assert!(!list[0].abridged && list[list.len() - 1].abridged);
        assert!(omitted > 0 && list.len() + usize::try_from(omitted).unwrap() == 5000);
    }

    #[test]
    fn a_file_without_effects_has_none() {
        assert!(effect_details(r#"{"version": 1}"#, &Audience::Admin).list.is_empty());
    }
}
