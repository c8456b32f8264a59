//! The parameters of a request, from its query string and its JSON body.
//!
//! A handler takes each parameter that it knows, with its type. [`Params::finish`] refuses the rest, so none is ignored.

use std::{collections::BTreeMap, fmt::Display, ops::RangeInclusive};

use muster_core::params::REDACTED;
use serde_json::Value;

use crate::Error;

/// The key of a body that is not an object.
pub const WHOLE_BODY: &str = "the request body";

/// Returns a value as a refusal may repeat it.
fn shown(path: &str, value: &Value) -> String {
    const VALUE_CHARS_MAX: usize = 200;
    let text = value.to_string();
    // In a batch, these keys are nested in the path or in the value.
    if ["osparams_private", "osparams_secret"].iter().any(|key| path.contains(key) || text.contains(key)) {
        return REDACTED.to_owned();
    }
    text.chars().take(VALUE_CHARS_MAX).collect()
}

/// One occurrence of a parameter.
struct Given {
    /// The name by which a handler takes it.
    key: String,
    /// The name that the client wrote, with its parents: `nics[0].link`.
    path: String,
    value: Value,
    /// It is from the query string, where every value is text.
    is_in_query: bool,
}

impl Given {
    fn refused(&self, why: impl Display) -> Error {
        Error::Usage(format!("{} is {}; {why}", self.path, shown(&self.path, &self.value)))
    }

    fn as_flag(&self) -> Option<bool> {
        let text = self.value.as_str().map_or_else(|| self.value.to_string(), str::to_ascii_lowercase);
        match text.as_str() {
            "1" | "true" => Some(true),
            "0" | "false" => Some(false),
            "yes" | "on" if self.is_in_query => Some(true),
            "no" | "off" if self.is_in_query => Some(false),
            _ => None,
        }
    }

    /// In the query string, a list has commas between its items.
    fn as_list(&self) -> Option<Vec<Value>> {
        match self.value.as_str().filter(|_| self.is_in_query) {
            Some(text) => Some(split_list(text)),
            None => self.value.as_array().cloned(),
        }
    }
}

pub fn split_list(text: &str) -> Vec<Value> {
    if text.is_empty() { Vec::new() } else { text.split(',').map(|item| item.trim().into()).collect() }
}

/// Reads an integer, which some clients send as text.
pub fn integer<N: TryFrom<i64>>(value: &Value) -> Option<N> {
    value.as_i64().or_else(|| value.as_str()?.parse().ok())?.try_into().ok()
}

/// Reads a text, or the texts of a reason trail: `[[SOURCE, REASON, TIME], ...]`.
fn reason(value: &Value) -> Option<String> {
    let Some(trail) = value.as_array() else { return value.as_str().map(str::to_owned) };
    let mut reasons = Vec::new();
    for entry in trail {
        let [Value::String(_), Value::String(reason), Value::Number(_)] = entry.as_array()?.as_slice() else {
            return None;
        };
        reasons.extend(Some(reason.as_str()).filter(|reason| !reason.is_empty()));
    }
    Some(reasons.join("; "))
}

/// The parameters that no handler has taken yet.
pub struct Params {
    /// The path of a nested object, with its dot; empty at the top.
    prefix: String,
    given: Vec<Given>,
}

impl Params {
    pub fn new(query: &[(String, String)], body: &Value) -> Self {
        let mut params = Self { prefix: String::new(), given: Vec::new() };
        match body.as_object() {
            Some(members) => members.iter().for_each(|(key, value)| params.add(key, value.clone(), false)),
            None => params.add(WHOLE_BODY, body.clone(), false),
        }
        for (key, text) in query {
            params.add(key, text.as_str().into(), true);
        }
        params
    }

    /// Returns the members of a nested object.
    pub fn nested(path: &str, object: &Value) -> Result<Self, Error> {
        let members = object.as_object();
        let members = members.ok_or_else(|| {
            Error::Usage(format!("{path} is {}; it must be an object", shown(path, object)))
        })?;
        let mut params = Self { prefix: format!("{path}."), given: Vec::new() };
        members.iter().for_each(|(key, value)| params.add(key, value.clone(), false));
        Ok(params)
    }

    /// Null is the same as absent.
    fn add(&mut self, key: &str, value: Value, is_in_query: bool) {
        if !value.is_null() {
            let path = format!("{}{key}", self.prefix);
            self.given.push(Given { key: key.to_owned(), path, value, is_in_query });
        }
    }

    /// Makes `other` a second name of `key`.
    pub fn alias(&mut self, key: &str, other: &str) {
        for given in self.given.iter_mut().filter(|given| given.key == other) {
            key.clone_into(&mut given.key);
        }
    }

    pub fn has(&self, key: &str) -> bool {
        self.given.iter().any(|given| given.key == key)
    }

    fn remove(&mut self, key: &str) -> Vec<Given> {
        self.given.extract_if(.., |given| given.key == key).collect()
    }

    /// Takes a parameter; all its occurrences must agree. Where `read` cannot read one, the refusal says `why`.
    fn take<T: PartialEq>(
        &mut self,
        key: &str,
        why: impl Display,
        read: impl Fn(&Given) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        let mut first: Option<(Given, T)> = None;
        for given in self.remove(key) {
            let value = read(&given).ok_or_else(|| given.refused(&why))?;
            match &first {
                Some((earlier, known)) if *known != value => {
                    let known = shown(&earlier.path, &earlier.value);
                    return Err(given.refused(format_args!("it conflicts with {} = {known}", earlier.path)));
                }
                Some(_) => {}
                None => first = Some((given, value)),
            }
        }
        Ok(first.map(|(_, value)| value))
    }

    /// Takes a parameter with a reader of its own.
    pub fn parsed<T: PartialEq>(
        &mut self,
        key: &str,
        why: impl Display,
        read: impl Fn(&Value) -> Option<T>,
    ) -> Result<Option<T>, Error> {
        self.take(key, why, |given| read(&given.value))
    }

    pub fn text(&mut self, key: &str) -> Result<Option<String>, Error> {
        // Ganeti's client writes a missing value as `name=`.
        self.given.retain(|given| !(given.key == key && given.is_in_query && given.value == ""));
        self.parsed(key, "it must be a string", |value| value.as_str().map(str::to_owned))
    }

    /// Takes a text that `check` must accept.
    pub fn checked_text<T, E: Display>(
        &mut self,
        key: &str,
        check: impl Fn(&str) -> Result<T, E>,
    ) -> Result<Option<String>, Error> {
        for given in self.given.iter().filter(|given| given.key == key) {
            // An empty text means that the value is absent.
            let text = given.value.as_str().filter(|text| !text.is_empty());
            text.map(&check).transpose().map_err(|why| given.refused(why))?;
        }
        self.text(key)
    }

    /// Takes a list of texts, each of which `check` must accept.
    pub fn checked_texts<T, E: Display>(
        &mut self,
        key: &str,
        check: impl Fn(&str) -> Result<T, E>,
    ) -> Result<Option<Vec<String>>, Error> {
        for given in self.given.iter().filter(|given| given.key == key) {
            for text in given.as_list().iter().flatten().filter_map(Value::as_str) {
                check(text).map_err(|why| given.refused(why))?;
            }
        }
        self.texts(key)
    }

    /// Takes `reason`, which is empty by default.
    pub fn reason(&mut self) -> Result<String, Error> {
        Ok(self.parsed("reason", "it must be a string or a reason trail", reason)?.unwrap_or_default())
    }

    pub fn required_text(&mut self, key: &str) -> Result<String, Error> {
        self.text(key)?.ok_or_else(|| self.missing(key))
    }

    pub fn missing(&self, key: &str) -> Error {
        Error::Usage(format!("{}{key} is missing", self.prefix))
    }

    pub fn number<N>(&mut self, key: &str, range: RangeInclusive<N>) -> Result<Option<N>, Error>
    where
        N: TryFrom<i64> + PartialOrd + Display,
    {
        let why = format!("it must be a whole number from {} to {}", range.start(), range.end());
        self.parsed(key, why, |value| integer(value).filter(|number| range.contains(number)))
    }

    pub fn flag(&mut self, key: &str) -> Result<Option<bool>, Error> {
        self.take(key, "it must be true or false (1 or 0)", Given::as_flag)
    }

    /// Takes a flag that is off by default.
    pub fn is_on(&mut self, key: &str) -> Result<bool, Error> {
        Ok(self.flag(key)?.unwrap_or(false))
    }

    /// Takes one of several words.
    pub fn choice<T: Copy + PartialEq>(
        &mut self,
        key: &str,
        choices: &[(&str, T)],
    ) -> Result<Option<T>, Error> {
        let words: Vec<&str> = choices.iter().map(|(word, _)| *word).collect();
        let chosen =
            |value: &Value| choices.iter().find(|(word, _)| value == word).map(|(_, choice)| *choice);
        self.parsed(key, format_args!("it must be one of {}", words.join(", ")), chosen)
    }

    pub fn list(&mut self, key: &str) -> Result<Option<Vec<Value>>, Error> {
        self.take(key, "it must be a list", Given::as_list)
    }

    pub fn texts(&mut self, key: &str) -> Result<Option<Vec<String>>, Error> {
        let read =
            |given: &Given| given.as_list()?.iter().map(|item| item.as_str().map(str::to_owned)).collect();
        self.take(key, "it must be a list of strings", read)
    }

    /// Takes a parameter that is repeated for each of its values: `?tag=a&tag=b`.
    pub fn repeated(&mut self, key: &str) -> Result<Vec<String>, Error> {
        let read = |given: &Given| {
            given.value.as_str().map(str::to_owned).ok_or_else(|| given.refused("it must be a string"))
        };
        self.remove(key).iter().map(read).collect()
    }

    /// Takes a nested object, which the caller must finish.
    pub fn object(&mut self, key: &str) -> Result<Params, Error> {
        let path = self.given.iter().find(|given| given.key == key).map(|given| given.path.clone());
        let object = self.parsed(key, "it must be an object", |value| value.as_object().cloned())?;
        Self::nested(&path.unwrap_or_default(), &object.unwrap_or_default().into())
    }

    /// Takes a list of nested objects, which the caller must finish.
    pub fn objects(&mut self, key: &str) -> Result<Option<Vec<Params>>, Error> {
        let Some(list) = self.list(key)? else { return Ok(None) };
        let nested = |(index, object)| Self::nested(&format!("{}{key}[{index}]", self.prefix), object);
        list.iter().enumerate().map(nested).collect::<Result<_, _>>().map(Some)
    }

    /// Returns the path of a nested object.
    pub fn path(&self) -> &str {
        self.prefix.trim_end_matches('.')
    }

    /// Takes all remaining members as texts, each of which `check` must accept with its name. Those for which `is_flag` holds
    /// may also be 0 or 1.
    pub fn into_texts<E: Display>(
        self,
        is_flag: impl Fn(&str) -> bool,
        check: impl Fn(&str, &str) -> Result<(), E>,
    ) -> Result<BTreeMap<String, String>, Error> {
        let mut texts = BTreeMap::new();
        for given in &self.given {
            let text = match (given.as_flag().filter(|_| is_flag(&given.key)), &given.value) {
                (Some(flag), _) => flag.to_string(),
                (None, Value::String(text)) => text.clone(),
                (None, Value::Bool(_) | Value::Number(_)) => given.value.to_string(),
                (None, Value::Null | Value::Array(_) | Value::Object(_)) => {
                    return Err(given.refused("it must be a string, a number or a boolean"));
                }
            };
            check(&given.key, &text).map_err(|why| given.refused(why))?;
            if texts.insert(given.key.clone(), text.clone()).is_some_and(|earlier| earlier != text) {
                return Err(given.refused(format_args!("it conflicts with {}{}", self.prefix, given.key)));
            }
        }
        Ok(texts)
    }

    /// Takes flags for which Muster does the same with either value.
    pub fn without_effect(&mut self, keys: &[&str]) -> Result<(), Error> {
        keys.iter().try_for_each(|key| self.flag(key).map(drop))
    }

    /// Refuses a flag unless it has the one value that Muster can honour.
    pub fn only_flag(&mut self, key: &str, honoured: bool, why: &str) -> Result<(), Error> {
        self.take(key, why, |given| given.as_flag().filter(|flag| *flag == honoured)).map(drop)
    }

    pub fn only_number(&mut self, key: &str, honoured: u64, why: &str) -> Result<(), Error> {
        self.parsed(key, why, |value| integer(value).filter(|number: &u64| *number == honoured)).map(drop)
    }

    /// Refuses a text unless it is one of `honoured`, and returns whether it is there.
    pub fn only_text(&mut self, key: &str, honoured: &[&str], why: &str) -> Result<bool, Error> {
        let found = self.parsed(key, why, |value| honoured.iter().any(|word| value == word).then_some(()))?;
        Ok(found.is_some())
    }

    /// Refuses changes to members of `current`. Clients send back what they have read.
    pub fn only_unchanged(&mut self, current: &Value) -> Result<(), Error> {
        for given in self.given.extract_if(.., |given| current.get(&given.key).is_some()).collect::<Vec<_>>()
        {
            let value = &current[&given.key];
            if value.is_object() && given.value.is_object() {
                let mut members = Self::nested(&given.path, &given.value)?;
                members.only_unchanged(value)?;
                members.finish()?;
            } else if *value != given.value && !(value.is_number() && value.as_f64() == given.value.as_f64())
            {
                return Err(given.refused(format_args!("the remote API cannot change it from {value}")));
            }
        }
        Ok(())
    }

    /// Refuses any parameter that was not taken, unless it is an empty list or object.
    pub fn finish(self) -> Result<(), Error> {
        let is_empty = |value: &Value| {
            value.as_array().is_some_and(Vec::is_empty)
                || value.as_object().is_some_and(serde_json::Map::is_empty)
        };
        match self.given.iter().find(|given| !is_empty(&given.value)) {
            None => Ok(()),
            Some(given) if given.key == WHOLE_BODY => Err(given.refused("it must be an object")),
            Some(given) => Err(given.refused("Muster does not support this parameter here")),
        }
    }
}
