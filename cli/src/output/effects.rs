//! Effects as JSON, with the keys that they have in the operation file.

use muster_proto::v1::{Effect, EffectLocation, EffectObject, EffectRule};
use serde_json::{Value as Json, json};

pub(super) fn effects_json(effects: &[Effect]) -> Json {
    effects.iter().map(effect_json).collect()
}

fn parsed(text: Option<&str>) -> Json {
    text.and_then(|text| serde_json::from_str(text).ok()).unwrap_or(Json::Null)
}

fn effect_json(effect: &Effect) -> Json {
    json!({
        "kind": effect.kind,
        "text": effect.text,
        "instance": effect.instance,
        "before": parsed(effect.before_json.as_deref()),
        "after": parsed(effect.after_json.as_deref()),
        "others": Vec::from_iter(effect.others.iter().map(|name| json!({ "name": name }))),
        "source": effect.source.as_ref().map(location_json),
        "destination": effect.destination.as_ref().map(location_json),
        "opens": Vec::from_iter(effect.opens.iter().map(rule_json)),
        "object": effect.object.as_ref().map(object_json),
        "installs": parsed(effect.installs_json.as_deref()),
        "widens_access": effect.widens_access,
        "abridged": effect.abridged,
    })
}

fn object_json(object: &EffectObject) -> Json {
    json!({
        "type": object.r#type,
        "name": object.name,
        "before": parsed(object.before_json.as_deref()),
        "after": parsed(object.after_json.as_deref()),
    })
}

fn location_json(location: &EffectLocation) -> Json {
    json!({
        "kind": location.kind,
        "instance": location.instance,
        "instance_uuid": location.instance_uuid,
        "project": location.project,
        "tags": location.tags,
        "os": location.os,
        "name": location.name,
        "generation": location.generation,
        "node": location.node,
        "remote": location.remote,
        "address": location.address,
        "digest": location.digest,
    })
}

fn rule_json(rule: &EffectRule) -> Json {
    json!({
        "text": rule.text,
        "direction": rule.direction,
        "protocol": rule.protocol,
        "ports": Vec::from_iter(rule.ports.iter().map(|range| [range.first, range.last])),
        "prefixes": rule.prefixes,
        "group": rule.group,
    })
}
