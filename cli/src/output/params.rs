//! Parameters with their origin, as YAML and as JSON.

use std::collections::HashMap;

use muster_client::fields::{all_settings, param_json};
use muster_core::params::{Layer, Params, Setting, Support};
use muster_proto::{convert::params::settings, v1::Parameter};
use serde_json::{Value as Json, json};

use super::yaml::Yaml;

/// Returns a value with the type of its row.
fn typed(setting: &Setting) -> Yaml {
    match param_json(setting.def, &setting.value) {
        Json::Bool(_) | Json::Number(_) => Yaml::Scalar(setting.value.clone()),
        Json::Null | Json::String(_) | Json::Array(_) | Json::Object(_) => Yaml::text(&setting.value),
    }
}

/// Returns Ganeti's form of a value that comes from another layer.
pub(super) fn inherited(value: &str, layer: &str) -> Yaml {
    Yaml::text(&format!("default ({value})")).comment(layer)
}

/// Returns a value, with a comment unless it comes from the layer `own`.
fn annotated(setting: &Setting, own: Layer) -> Yaml {
    match (setting.layer == own, setting.def.support == Support::Ignored) {
        (true, false) => typed(setting),
        (true, true) => typed(setting).comment("no effect"),
        (false, _) => typed(setting).comment(setting.layer.as_str()),
    }
}

/// Lists an instance's parameters: its own as they are, and the others as `default (VALUE)`.
pub(super) fn of_instance<T: Params>(params: &[Parameter]) -> Vec<(&'static str, Yaml)> {
    let value = |setting: &Setting| match setting.layer == Layer::Instance {
        true => annotated(setting, Layer::Instance),
        false => inherited(&setting.value, setting.layer.as_str()),
    };
    all_settings::<T>(params).iter().map(|setting| (setting.def.name, value(setting))).collect()
}

/// Lists the honoured parameters, and any others that are set, as plain values.
pub(super) fn plain<T: Params>(params: &[Parameter], own: Layer) -> Vec<(&'static str, Yaml)> {
    settings::<T>(params).iter().map(|setting| (setting.def.name, annotated(setting, own))).collect()
}

/// Lists the honoured parameters of a disk or NIC in the order of their table. An empty one is null, as in Ganeti.
pub(super) fn of_device<T: Params>(params: &[Parameter]) -> Vec<(&'static str, Yaml)> {
    let settings = settings::<T>(params);
    let in_order =
        T::TABLE.iter().filter_map(|def| settings.iter().find(|setting| setting.def.name == def.name));
    let value = |setting: &Setting| match setting.value.is_empty() {
        true => Yaml::text_or_null(""),
        false => annotated(setting, Layer::Instance),
    };
    in_order.map(|setting| (setting.def.name, value(setting))).collect()
}

/// Returns an instance's OS parameters, which have no table.
pub(super) fn of_os(params: &[Parameter]) -> Yaml {
    let value = |param: &Parameter| match param.source == Layer::Instance.as_str() {
        true => Yaml::text(&param.value),
        false => inherited(&param.value, &param.source),
    };
    Yaml::map(params.iter().map(|param| (param.name.as_str(), value(param))))
}

/// Returns the values that one layer sets, by name.
pub(super) fn overrides(values: &HashMap<String, String>) -> Yaml {
    let mut values: Vec<_> = values.iter().collect();
    values.sort();
    Yaml::map(values.into_iter().map(|(name, value)| (name, Yaml::text(value))))
}

/// Returns `{NAME: {"value": ..., "source": ...}}`.
pub(super) fn json<T: Params>(params: &[Parameter]) -> Json {
    let entry = |setting: Setting| {
        let value = param_json(setting.def, &setting.value);
        (setting.def.name.to_owned(), json!({ "value": value, "source": setting.layer.as_str() }))
    };
    Json::Object(settings::<T>(params).into_iter().map(entry).collect())
}

/// Returns the same for OS parameters.
pub(super) fn os_json(params: &[Parameter]) -> Json {
    let entry =
        |param: &Parameter| (param.name.clone(), json!({ "value": param.value, "source": param.source }));
    Json::Object(params.iter().map(entry).collect())
}
