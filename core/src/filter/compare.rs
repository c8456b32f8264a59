//! The values of fields, and how each type is compared with a literal.

use std::cmp::Ordering;

use serde_json::Value as Json;

use super::tree::{FilterError, Literal, Operator, Test, excerpt};

/// Pairs of words that mean the same in Muster and in Ganeti.
const SYNONYMS: [[&str; 2]; 2] = [["mirror", "drbd"], ["qemu", "kvm"]];

/// The value of one field of one row.
#[derive(Debug, Clone)]
pub enum Value {
    /// It exists, but is not known at the moment, for example because a node does not answer.
    Unknown,
    /// It does not exist.
    Absent,
    Text(String),
    /// The name of an instance or node: equal in any case, and with a trailing dot.
    Host(String),
    /// A word, and its other spelling.
    Keyword(String, &'static str),
    /// A moment in RFC 3339.
    Time(String),
    Bool(bool),
    /// A number, with the text in which patterns are searched.
    Number(f64, String, Unit),
    List(Vec<Value>),
    /// A JSON object, which can only be equal to another.
    Object(Json),
}

/// The unit syntax of literals for a numeric field.
#[derive(Debug, Clone, Copy)]
pub struct Unit {
    /// Parses a literal that is not a plain number, such as `2G`.
    pub parse: fn(&str) -> Option<f64>,
    /// The field's type, for errors: `a size, for example 512M`.
    pub description: &'static str,
}

impl Unit {
    /// Plain numbers only.
    pub const NONE: Unit = Unit { parse: |_| None, description: "a number" };
}

impl From<&Json> for Value {
    fn from(json: &Json) -> Self {
        match json {
            Json::Null => Value::Absent,
            Json::Bool(truth) => Value::Bool(*truth),
            Json::Number(number) => {
                Value::Number(number.as_f64().unwrap_or(f64::NAN), number.to_string(), Unit::NONE)
            }
            Json::String(text) => Value::Text(text.clone()),
            Json::Array(items) => Value::List(items.iter().map(Value::from).collect()),
            Json::Object(_) => Value::Object(json.clone()),
        }
    }
}

impl Value {
    /// Marks a text, or the texts of a list, as host names.
    #[must_use]
    pub fn into_host_names(self) -> Self {
        if let Value::Text(name) = self {
            Value::Host(name)
        } else if let Value::List(items) = self {
            Value::List(items.into_iter().map(Value::into_host_names).collect())
        } else {
            self
        }
    }

    /// Makes a disk template or hypervisor match both Muster's and Ganeti's word for it.
    #[must_use]
    pub fn into_keyword(self) -> Self {
        let Value::Text(word) = self else { return self };
        let pair = SYNONYMS.into_iter().find(|pair| pair.contains(&word.as_str()));
        match pair.into_iter().flatten().find(|other| *other != word) {
            Some(other) => Value::Keyword(word, other),
            None => Value::Text(word),
        }
    }

    /// Returns whether `test` holds for the text of the value, or of any of its items.
    fn any_text(&self, test: &dyn Fn(&str) -> bool) -> bool {
        match self {
            Value::Unknown | Value::Absent => test(""),
            Value::Text(text)
            | Value::Host(text)
            | Value::Keyword(text, _)
            | Value::Time(text)
            | Value::Number(_, text, _) => test(text),
            Value::Bool(truth) => test(if *truth { "Y" } else { "N" }),
            Value::List(items) => items.iter().any(|item| item.any_text(test)),
            Value::Object(object) => test(&object.to_string()),
        }
    }

    fn is_set(&self) -> bool {
        match self {
            Value::Unknown | Value::Absent => false,
            Value::Text(text) | Value::Host(text) | Value::Keyword(text, _) | Value::Time(text) => {
                !text.is_empty()
            }
            Value::Bool(truth) => *truth,
            Value::Number(number, ..) => *number != 0.0,
            Value::List(items) => !items.is_empty(),
            Value::Object(object) => object.as_object().is_some_and(|members| !members.is_empty()),
        }
    }
}

/// The type of a field that a literal does not fit.
type Mismatch = &'static str;

/// How a value relates to a literal; `None` where they differ and have no order.
type Relation = Result<Option<Ordering>, Mismatch>;

/// Applies a test to the value of the field `name`; `None` where the value is unknown.
pub(super) fn holds(name: &str, test: &Test, value: &Value) -> Result<Option<bool>, FilterError> {
    if matches!(value, Value::Unknown) {
        return Ok(None);
    }
    if let Value::Keyword(word, other) = value {
        let holds_for = |word: &str| holds(name, test, &Value::Text(word.to_owned()));
        let (first, second) = (holds_for(word)? == Some(true), holds_for(other)? == Some(true));
        return Ok(Some(match test {
            Test::Compare(Operator::Equal, _) | Test::Matches(_) | Test::SubstringOrMatches(..) => {
                first || second
            }
            Test::Compare(Operator::NotEqual, _) => first && second,
            Test::Substring(part) => first || part == other,
            Test::IsSet | Test::Compare(..) | Test::Has(_) => first,
        }));
    }
    let mismatch = |literal: &Literal, kind: Mismatch| {
        let literal = match literal {
            Literal::Word(word) => format!("{:?}", excerpt(word)),
            Literal::Json(json) => excerpt(&json.to_string()),
        };
        FilterError(format!("{literal} cannot be compared with the field {name}: it is {kind}"))
    };
    Ok(Some(match test {
        Test::IsSet => value.is_set(),
        Test::Compare(operator, literal) => {
            compare(value, *operator, literal).map_err(|kind| mismatch(literal, kind))?
        }
        Test::Has(literal) => has(value, literal).map_err(|kind| mismatch(literal, kind))?,
        Test::Substring(part) => value.any_text(&|text| text.contains(part)),
        Test::Matches(pattern) if matches!(value, Value::List(items) if items.is_empty()) => {
            pattern.is_in("")
        }
        Test::Matches(pattern) => value.any_text(&|text| pattern.is_in(text)),
        Test::SubstringOrMatches(part, pattern) => {
            value.any_text(&|text| if text.contains('/') { text.contains(part) } else { pattern.is_in(text) })
        }
    }))
}

fn has(value: &Value, literal: &Literal) -> Result<bool, Mismatch> {
    match (value, literal) {
        (Value::List(items), _) => any_item(items, Operator::Equal, literal),
        (Value::Absent, _) => Ok(false),
        (
            Value::Text(text) | Value::Host(text) | Value::Keyword(text, _),
            Literal::Word(part) | Literal::Json(Json::String(part)),
        ) => Ok(text.contains(part)),
        (Value::Object(object), Literal::Word(key) | Literal::Json(Json::String(key))) => {
            Ok(object.get(key).is_some())
        }
        (Value::Text(_) | Value::Host(_) | Value::Keyword(..) | Value::Object(_), Literal::Json(_)) => {
            Err("text")
        }
        (Value::Unknown | Value::Time(_) | Value::Bool(_) | Value::Number(..), _) => {
            Err("neither a list nor text")
        }
    }
}

fn any_item(items: &[Value], operator: Operator, literal: &Literal) -> Result<bool, Mismatch> {
    items.iter().try_fold(false, |found, item| Ok(compare(item, operator, literal)? || found))
}

fn compare(value: &Value, operator: Operator, literal: &Literal) -> Result<bool, Mismatch> {
    let is_equality = matches!(operator, Operator::Equal | Operator::NotEqual);
    let relation = match (value, literal) {
        (Value::List(items), Literal::Word(word)) if word.is_empty() && operator == Operator::Equal => {
            return Ok(items.is_empty());
        }
        (
            Value::List(items),
            Literal::Word(_) | Literal::Json(Json::String(_) | Json::Number(_) | Json::Bool(_)),
        ) => {
            return match operator == Operator::NotEqual {
                true => any_item(items, Operator::Equal, literal).map(|found| !found),
                false => any_item(items, operator, literal),
            };
        }
        (Value::Host(name), Literal::Word(word) | Literal::Json(Json::String(word))) if is_equality => {
            equal_if(name.eq_ignore_ascii_case(word.strip_suffix('.').unwrap_or(word)))
        }
        (_, Literal::Word(word)) if is_equality => equal_to_word(value, word)?,
        (_, Literal::Word(word)) => order_to_word(value, word)?,
        (_, Literal::Json(json)) => relation_to_json(value, json)?.filter(|_| is_equality || !json.is_null()),
    };
    Ok(match operator {
        Operator::Equal => relation.is_some_and(Ordering::is_eq),
        Operator::NotEqual => !relation.is_some_and(Ordering::is_eq),
        Operator::Less => relation.is_some_and(Ordering::is_lt),
        Operator::LessOrEqual => relation.is_some_and(Ordering::is_le),
        Operator::Greater => relation.is_some_and(Ordering::is_gt),
        Operator::GreaterOrEqual => relation.is_some_and(Ordering::is_ge),
    })
}

fn equal_if(is_equal: bool) -> Option<Ordering> {
    is_equal.then_some(Ordering::Equal)
}

fn equal_to_word(value: &Value, word: &str) -> Relation {
    match value {
        Value::Absent => Ok(equal_if(word.is_empty())),
        Value::Text(text) | Value::Host(text) | Value::Keyword(text, _) => Ok(equal_if(text == word)),
        // Any field can be compared with '', which asks whether it exists.
        Value::Unknown
        | Value::Time(_)
        | Value::Bool(_)
        | Value::Number(..)
        | Value::List(_)
        | Value::Object(_)
            if word.is_empty() =>
        {
            Ok(None)
        }
        Value::Time(text) => order_to_word(value, word).map(|_| equal_if(text == word)),
        Value::Unknown | Value::Bool(_) | Value::Number(..) | Value::List(_) | Value::Object(_) => {
            order_to_word(value, word)
        }
    }
}

fn order_to_word(value: &Value, word: &str) -> Relation {
    match value {
        Value::Unknown | Value::Absent | Value::List(_) => Ok(None),
        Value::Time(_) if !word.starts_with(|first: char| first.is_ascii_digit()) => {
            Err("a time, for example 2026-11-30 or 2026-11-30T08:00")
        }
        Value::Text(text) | Value::Host(text) | Value::Keyword(text, _) | Value::Time(text) => {
            Ok((!text.is_empty()).then(|| natural_order(text, word)))
        }
        Value::Bool(truth) => match word.to_ascii_lowercase().as_str() {
            "y" | "yes" | "true" | "on" | "1" => Ok(Some(truth.cmp(&true))),
            "n" | "no" | "false" | "off" | "0" => Ok(Some(truth.cmp(&false))),
            _ => Err("yes or no"),
        },
        Value::Number(number, _, unit) => {
            // `parse` alone would take `nan` and `inf`.
            let is_plain = word.bytes().all(|byte| byte.is_ascii_digit() || b".+-".contains(&byte));
            let plain = word.parse().ok().filter(|_| is_plain);
            Ok(number.partial_cmp(&plain.or_else(|| (unit.parse)(word)).ok_or(unit.description)?))
        }
        Value::Object(_) => Err("an object"),
    }
}

fn relation_to_json(value: &Value, json: &Json) -> Relation {
    match (value, json) {
        (Value::Unknown | Value::Absent, _) | (_, Json::Null) => {
            Ok(equal_if(matches!(value, Value::Absent) && json.is_null()))
        }
        (
            Value::Text(text) | Value::Host(text) | Value::Keyword(text, _) | Value::Time(text),
            Json::String(other),
        ) => Ok(Some(text.cmp(other))),
        (Value::Text(_) | Value::Host(_) | Value::Keyword(..) | Value::Time(_), _) => Err("text"),
        (Value::Number(number, ..), Json::Number(other)) => {
            Ok(other.as_f64().and_then(|other| number.partial_cmp(&other)))
        }
        // Ganeti writes a job's times as seconds and microseconds.
        (Value::Number(number, _, unit), Json::Array(parts)) => {
            match parts.iter().map(Json::as_f64).collect::<Vec<_>>()[..] {
                [Some(seconds), Some(micros)] => Ok(number.partial_cmp(&(seconds + micros / 1e6))),
                _ => Err(unit.description),
            }
        }
        (Value::Number(..) | Value::Bool(_), Json::String(word)) => order_to_word(value, word),
        (Value::Number(..) | Value::Bool(_), _) => order_to_word(value, &json.to_string()),
        (Value::List(items), Json::Array(others)) => {
            let is_equal = |(item, other)| relation_to_json(item, other) == Ok(Some(Ordering::Equal));
            Ok(equal_if(items.len() == others.len() && items.iter().zip(others).all(is_equal)))
        }
        (Value::List(_), _) => Err("a list"),
        (Value::Object(object), Json::Object(_)) => Ok(equal_if(object == json)),
        (Value::Object(_), _) => Err("an object"),
    }
}

/// Orders texts with their runs of digits as numbers: `9.1` comes before `10.0.2`.
pub fn natural_order(ours: &str, theirs: &str) -> Ordering {
    let (ours, theirs) = (runs(ours), runs(theirs));
    for (ours, theirs) in ours.iter().zip(&theirs) {
        let is_number = |run: &str| run.starts_with(|first: char| first.is_ascii_digit());
        let order = if is_number(ours) && is_number(theirs) {
            let (ours, theirs) = (ours.trim_start_matches('0'), theirs.trim_start_matches('0'));
            ours.len().cmp(&theirs.len()).then_with(|| ours.cmp(theirs))
        } else {
            ours.cmp(theirs)
        };
        if order != Ordering::Equal {
            return order;
        }
    }
    ours.len().cmp(&theirs.len())
}

/// Splits a text into runs of digits and the runs between them.
fn runs(text: &str) -> Vec<&str> {
    let (mut runs, mut rest) = (Vec::new(), text);
    while let Some(first) = rest.chars().next() {
        let end = rest.find(|next: char| next.is_ascii_digit() != first.is_ascii_digit());
        let (run, after) = rest.split_at(end.unwrap_or(rest.len()));
        runs.push(run);
        rest = after;
    }
    runs
}
