//! The value of a field, and its forms for people, for scripts and in JSON.

use serde_json::{Value as Json, json};

use super::{text, yaml::Yaml};
use crate::args::Units;

/// The value of one field of one object.
#[derive(Debug, Clone, PartialEq)]
pub(crate) enum Value {
    Text(String),
    Number(i64),
    /// A size in MiB.
    Size(u64),
    Bool(bool),
    List(Vec<String>),
    /// A moment, ms since 1970.
    Time(u64),
    /// A span in milliseconds; seconds in JSON.
    Span(u64),
    /// Something with parts: a short text, and the whole as JSON.
    Parts(String, Json),
    /// A list or object, whose items a filter can test.
    Structured(Json),
    /// Does not exist here.
    Absent,
    /// Exists, but nobody knows it at the moment (a silent node).
    Unknown,
}

impl Value {
    /// A text, or nothing where it is empty.
    pub(crate) fn text(text: &str) -> Value {
        if text.is_empty() { Value::Absent } else { Value::Text(text.to_owned()) }
    }

    /// A count of whatever width.
    pub(crate) fn number(number: impl TryInto<i64>) -> Value {
        Value::Number(number.try_into().unwrap_or(i64::MAX))
    }

    /// The value made by `value`, or nothing.
    pub(crate) fn optional<T>(option: Option<T>, value: fn(T) -> Value) -> Value {
        option.map_or(Value::Absent, value)
    }

    /// For people: one line, sizes with units.
    pub(super) fn for_people(&self) -> String {
        match self {
            Value::Size(mib) => text::size(*mib),
            Value::Span(ms) => text::duration(*ms),
            Value::Time(ms) => text::rfc3339(*ms / 1_000 * 1_000),
            // A hole in a line would shift the columns for awk and for the eye.
            Value::List(items) if items.is_empty() => "-".to_owned(),
            Value::Structured(Json::Array(items)) if items.is_empty() => "-".to_owned(),
            Value::Text(_)
            | Value::Structured(_)
            | Value::Number(_)
            | Value::Bool(_)
            | Value::List(_)
            | Value::Parts(..)
            | Value::Absent
            | Value::Unknown => self.for_scripts(),
        }
    }

    /// For programs that cut lines at a separator: sizes in MiB, spans in seconds.
    pub(crate) fn for_scripts(&self) -> String {
        match self {
            Value::Text(line) | Value::Parts(line, _) => text::visible_line(line),
            Value::Structured(whole) => text::visible_line(&flat(whole)),
            Value::Number(number) => number.to_string(),
            Value::Size(mib) => mib.to_string(),
            Value::Bool(truth) => (if *truth { "Y" } else { "N" }).to_owned(),
            Value::List(items) => text::visible_line(&items.join(",")),
            Value::Time(ms) => text::rfc3339(*ms),
            Value::Span(ms) => format!("{}.{:03}", ms / 1_000, ms % 1_000),
            Value::Absent => "-".to_owned(),
            Value::Unknown => "?".to_owned(),
        }
    }

    /// Formats a size in the unit of `--units`; `None` for any other value.
    pub(super) fn size_in(&self, units: Units) -> Option<String> {
        let Value::Size(mib) = self else { return None };
        let scaled = |shift: u32| {
            let tenths = (u128::from(*mib) * 10 + (1 << shift) / 2) >> shift;
            format!("{}.{}", tenths / 10, tenths % 10)
        };
        Some(match units {
            Units::Human => text::size(*mib),
            Units::Mib => mib.to_string(),
            Units::Gib => scaled(10),
            Units::Tib => scaled(20),
        })
    }

    /// Converts it for `info`.
    pub(super) fn yaml(&self) -> Yaml {
        match self {
            Value::Text(text) => Yaml::text(text),
            Value::Number(number) => Yaml::number(*number),
            Value::Structured(Json::Number(number)) => Yaml::Scalar(number.to_string()),
            Value::Bool(truth) => Yaml::bool(*truth),
            Value::List(items) => Yaml::texts(items),
            Value::Absent | Value::Unknown => Yaml::text_or_null(""),
            Value::Size(_) | Value::Time(_) | Value::Span(_) | Value::Parts(..) | Value::Structured(_) => {
                Yaml::text(&self.for_people())
            }
        }
    }

    /// With its type; what is absent or unknown is null.
    pub(crate) fn json(&self) -> Json {
        match self {
            Value::Text(text) => json!(text),
            Value::Number(number) => json!(number),
            Value::Size(mib) => json!(mib),
            Value::Bool(truth) => json!(truth),
            Value::List(items) => json!(items),
            Value::Time(ms) => json!(text::rfc3339(*ms)),
            Value::Span(ms) => json!(std::time::Duration::from_millis(*ms).as_secs_f64()),
            Value::Parts(_, whole) | Value::Structured(whole) => whole.clone(),
            Value::Absent | Value::Unknown => Json::Null,
        }
    }

    /// Whether there is none.
    pub(super) fn says_nothing(&self) -> bool {
        self.for_people() == "-"
    }

    /// Whether columns of it stand on the right.
    pub(super) fn on_the_right(&self) -> bool {
        matches!(
            self,
            Value::Number(_) | Value::Size(_) | Value::Span(_) | Value::Structured(Json::Number(_))
        )
    }
}

/// Formats JSON for one cell: a list as `a,b`, an object as `a=1,b=2`, and anything deeper as JSON.
fn flat(whole: &Json) -> String {
    let part = |part: &Json| match part {
        Json::Null => "-".to_owned(),
        Json::String(text) => text.clone(),
        Json::Bool(_) | Json::Number(_) | Json::Array(_) | Json::Object(_) => part.to_string(),
    };
    match whole {
        Json::Array(items) => items.iter().map(part).collect::<Vec<_>>().join(","),
        Json::Object(members) if members.is_empty() => "-".to_owned(),
        Json::Object(members) => members
            .iter()
            .map(|(name, value)| format!("{name}={}", part(value)))
            .collect::<Vec<_>>()
            .join(","),
        Json::Null | Json::Bool(_) | Json::Number(_) | Json::String(_) => part(whole),
    }
}
