//! The QMP wire format: outgoing and incoming lines.

use serde::{Deserialize, Deserializer, Serialize};
use serde_json::Value;

/// A QMP command.
#[derive(Debug, Serialize)]
pub(super) struct Request<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    execute: Option<&'a str>,
    #[serde(rename = "exec-oob", skip_serializing_if = "Option::is_none")]
    out_of_band: Option<&'a str>,
    #[serde(skip_serializing_if = "Value::is_null")]
    arguments: &'a Value,
    id: u64,
}

impl<'a> Request<'a> {
    pub(super) fn new(command: &'a str, arguments: &'a Value, out_of_band: bool, id: u64) -> Self {
        let (execute, oob) = if out_of_band { (None, Some(command)) } else { (Some(command), None) };
        Request { execute, out_of_band: oob, arguments, id }
    }
}

/// An asynchronous QMP event.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub struct Event {
    /// For example `SHUTDOWN`.
    #[serde(rename = "event")]
    pub name: String,
    #[serde(default)]
    pub data: Value,
    /// When it happened, in milliseconds since 1970.
    #[serde(default, rename = "timestamp", deserialize_with = "milliseconds")]
    pub at_ms: u64,
}

fn milliseconds<'de, D: Deserializer<'de>>(from: D) -> Result<u64, D::Error> {
    let time = Value::deserialize(from)?;
    let part = |name: &str| time[name].as_u64().unwrap_or_default();
    Ok(part("seconds").saturating_mul(1000).saturating_add(part("microseconds") / 1000))
}

/// The first line that a QMP server sends.
#[derive(Debug, Deserialize)]
pub(super) struct Greeting {
    #[serde(rename = "QMP")]
    pub(super) qmp: Hello,
}

/// The capabilities that a QMP server announces.
#[derive(Debug, Deserialize)]
pub(super) struct Hello {
    #[serde(default)]
    pub(super) capabilities: Vec<String>,
}

/// A QMP error response.
#[derive(Debug, Clone, PartialEq, Deserialize)]
pub(super) struct Failure {
    #[serde(default)]
    pub(super) class: String,
    #[serde(rename = "desc", default)]
    pub(super) description: String,
}

/// A line received after the handshake.
#[derive(Debug, PartialEq)]
pub(super) enum Line {
    Event(Event),
    Answer {
        id: u64,
        result: Result<Value, Failure>,
    },
    /// Something of a newer version, or an answer without id.
    Other,
}

#[derive(Deserialize)]
struct AnswerLine {
    id: Option<u64>,
    #[serde(rename = "return")]
    value: Option<Value>,
    error: Option<Failure>,
}

impl Line {
    pub(super) fn parse(text: &str) -> Result<Self, serde_json::Error> {
        let value: Value = serde_json::from_str(text)?;
        if value.get("event").is_some() {
            return serde_json::from_value(value).map(Line::Event);
        }
        let answer: AnswerLine = serde_json::from_value(value)?;
        Ok(match (answer.id, answer.error, answer.value) {
            (Some(id), Some(failure), _) => Line::Answer { id, result: Err(failure) },
            (Some(id), None, Some(value)) => Line::Answer { id, result: Ok(value) },
            (None, _, _) | (Some(_), None, None) => Line::Other,
        })
    }
}
