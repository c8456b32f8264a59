//! Edits of JSON values for the migrations. Each leaves a value of an unexpected shape as it is.

use serde_json::Value;

use super::super::value::ValueError;

/// Converts the data of a record.
pub(super) fn convert_data(key: &str, text: &str, convert: fn(&mut Value)) -> Result<String, ValueError> {
    let damaged = |source| ValueError::Damaged { what: format!("record {key}"), source };
    let mut record: Value = serde_json::from_str(text).map_err(damaged)?;
    within(&mut record, "/data", convert);
    Ok(record.to_string())
}

/// Adds a field to an object that lacks it.
pub(super) fn add(object: &mut Value, name: &str, value: impl Into<Value>) {
    if let Some(fields) = object.as_object_mut() {
        fields.entry(name).or_insert(value.into());
    }
}

pub(super) fn take(object: &mut Value, name: &str) -> Option<Value> {
    object.as_object_mut()?.remove(name)
}

pub(super) fn rename(object: &mut Value, from: &str, to: &str) {
    if let Some(value) = take(object, from) {
        add(object, to, value);
    }
}

/// Converts the value at a JSON pointer, if there is one.
pub(super) fn within(value: &mut Value, pointer: &str, convert: impl FnOnce(&mut Value)) {
    if let Some(part) = value.pointer_mut(pointer) {
        convert(part);
    }
}

/// Converts each item of the array at a JSON pointer.
pub(super) fn each(value: &mut Value, pointer: &str, convert: impl FnMut(&mut Value)) {
    value.pointer_mut(pointer).and_then(Value::as_array_mut).into_iter().flatten().for_each(convert);
}

/// Converts each value of the object at a JSON pointer.
pub(super) fn each_value(value: &mut Value, pointer: &str, convert: impl FnMut(&mut Value)) {
    let map = value.pointer_mut(pointer).and_then(Value::as_object_mut);
    map.into_iter().flat_map(|map| map.values_mut()).for_each(convert);
}

/// Removes a field, and returns its value or null.
pub(super) fn pop(object: &mut Value, name: &str) -> Value {
    take(object, name).unwrap_or_default()
}

/// Adds a field, or replaces it.
pub(super) fn set(object: &mut Value, name: &str, value: impl Into<Value>) {
    if let Some(fields) = object.as_object_mut() {
        fields.insert(name.to_owned(), value.into());
    }
}

/// Adds a field unless its value is null or empty, for the types that omit such values.
pub(super) fn add_unless_empty(object: &mut Value, name: &str, value: Value) {
    let is_empty =
        value.as_object().is_some_and(|map| map.is_empty()) || value.as_array().is_some_and(Vec::is_empty);
    if !is_empty && !value.is_null() {
        add(object, name, value);
    }
}
