//! The change of an object that is no instance, and its description for people.

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;
use serde_json::Value;

use crate::text::visible_line;

/// The most characters of changed fields in a text.
const DETAILS_CHARS_MAX: usize = 300;
/// The beginnings of the fields that say what a new identity may do.
const RIGHTS: [&str; 3] = ["role", "groups", "project"];
/// The fields whose values a site's own programs define. They may hold passwords, and texts end up in logs and notifications.
const OPAQUE: [&str; 3] = ["params", "os_params", "fence_command"];

/// An object before and after a job.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub struct ObjectChange {
    /// For example `node` or `client_certificate`.
    pub r#type: &'static str,
    /// Empty if a cluster has only one object of the type.
    pub name: String,
    /// `None` if the job creates it.
    pub before: Option<Value>,
    /// `None` if the job removes it.
    pub after: Option<Value>,
}

impl ObjectChange {
    /// Returns a phrase such as `change schedule night: at=03:00`.
    pub(in crate::ops) fn text(&self) -> String {
        let object = format!("{} {}", self.r#type.replace('_', " "), self.name);
        let object = object.trim_end();
        let verb = match (&self.before, &self.after) {
            (_, None) => return format!("remove {object}"),
            // Their name alone says nothing of what they allow.
            (None, Some(_)) if ["grants", "user", "token", "client_certificate"].contains(&self.r#type) => {
                "add"
            }
            (None, Some(_)) => return format!("add {object}"),
            (Some(_), Some(_)) => "change",
        };
        let before = fields(self.before.as_ref());
        let after = fields(self.after.as_ref());
        let mut details = Vec::new();
        for path in BTreeSet::from_iter(before.keys().chain(after.keys())) {
            if self.before.is_none() && !RIGHTS.iter().any(|key| path.starts_with(key)) {
                continue;
            }
            details.extend(difference(path, before.get(path).copied(), after.get(path).copied()));
        }
        let mut details = visible_line(&details.join(", "));
        if let Some((end, _)) = details.char_indices().nth(DETAILS_CHARS_MAX) {
            details.replace_range(end.., "...");
        }
        if details.is_empty() { format!("{verb} {object}") } else { format!("{verb} {object}: {details}") }
    }
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

/// Describes the change of a field. A list shows only the items that come or go, since the others may be another project's.
fn difference(path: &str, before: Option<&Value>, after: Option<&Value>) -> Option<String> {
    if before == after {
        return None;
    }
    if after.is_some() && path.split('.').any(|name| OPAQUE.contains(&name)) {
        return Some(path.to_owned());
    }
    if !after.or(before)?.is_array() {
        return Some(after.map_or_else(|| format!("no {path}"), |value| format!("{path}={}", plain(value))));
    }
    let [had, has] =
        [before, after].map(|list| list.and_then(Value::as_array).into_iter().flatten().map(plain));
    Some(list_difference(path, had, has)).filter(|text| text != path)
}

/// Returns a text such as `tags +new -old`.
pub(in crate::ops) fn list_difference(
    name: &str,
    before: impl IntoIterator<Item = String>,
    after: impl IntoIterator<Item = String>,
) -> String {
    let (had, has) = (BTreeSet::from_iter(before), BTreeSet::from_iter(after));
    let added = has.difference(&had).map(|item| format!(" +{item}"));
    let removed = had.difference(&has).map(|item| format!(" -{item}"));
    format!("{name}{}", String::from_iter(added.chain(removed)))
}

/// Flattens an object into the fields that are set, by their paths.
fn fields(object: Option<&Value>) -> BTreeMap<String, &Value> {
    let mut found = BTreeMap::new();
    let mut open = Vec::from_iter(object.map(|value| (String::new(), value)));
    while let Some((path, value)) = open.pop() {
        if let Value::Object(fields) = value {
            let prefix = if path.is_empty() { path } else { format!("{path}.") };
            open.extend(fields.iter().map(|(name, field)| (format!("{prefix}{name}"), field)));
        } else if !value.is_null() {
            found.insert(path, value);
        }
    }
    found
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_text_has_only_what_changes() {
        let before =
            json!({"at": "02:00", "node": "node1", "remote": "vault", "instances": ["db", "secret"]});
        let after = json!({"at": "03:00", "node": "node1", "remote": null, "instances": ["pg", "secret"]});
        let change = ObjectChange {
            r#type: "schedule",
            name: "night".to_owned(),
            before: Some(before),
            after: Some(after),
        };
        assert_eq!(change.text(), "change schedule night: at=03:00, instances +pg -db, no remote");
    }

    #[test]
    fn a_text_has_no_value_that_may_be_a_password() {
        let before = json!({"params": {"password": "old", "token": "old"}, "fence_command": null});
        let after = json!({
            "params": {"password": "new"},
            "fence_command": "ipmi -P new",
            "oses": {"site": {"os_params": {"root": "new"}}},
        });
        let change =
            ObjectChange { r#type: "pool", name: "san".to_owned(), before: Some(before), after: Some(after) };
        assert_eq!(
            change.text(),
            "change pool san: fence_command, oses.site.os_params.root, params.password, no params.token"
        );
    }
}
