//! Ganeti's syntax for lists of parameters: `key=value,key,no_key,-key`, where `\,` is a comma within a value.

use super::{ParamError, RESET, shown};

/// The value part of a list item.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Item {
    /// `key=value`
    Value(String),
    /// `key`
    On,
    /// `no_key`
    Off,
    /// `-key`
    Reset,
}

impl Item {
    pub fn into_value(self) -> String {
        match self {
            Item::Value(value) => value,
            Item::On => "true".to_owned(),
            Item::Off => "false".to_owned(),
            Item::Reset => RESET.to_owned(),
        }
    }
}

/// Splits a list at its unescaped commas. A backslash escapes a comma or another backslash, and is literal elsewhere.
fn split(list: &str) -> Vec<String> {
    let (mut parts, mut part) = (Vec::new(), String::new());
    let mut chars = list.chars().peekable();
    while let Some(c) = chars.next() {
        match c {
            '\\' => part.push(chars.next_if(|next| matches!(next, ',' | '\\')).unwrap_or(c)),
            ',' => parts.push(std::mem::take(&mut part)),
            _ => part.push(c),
        }
    }
    parts.push(part);
    parts
}

/// Parses a list. Empty items are skipped, and a repeated key is an error.
pub fn items(list: &str) -> Result<Vec<(String, Item)>, ParamError> {
    let mut items: Vec<(String, Item)> = Vec::new();
    for part in split(list).iter().filter(|part| !part.trim().is_empty()) {
        let word = part.trim();
        let (key, item) = match (part.split_once('='), word.strip_prefix("no_"), word.strip_prefix('-')) {
            (Some((key, value)), _, _) => (key.trim(), Item::Value(value.to_owned())),
            (None, Some(key), _) => (key, Item::Off),
            (None, None, Some(key)) => (key, Item::Reset),
            (None, None, None) => (word, Item::On),
        };
        if key.is_empty() {
            return Err(ParamError(format!("the item {} has no parameter name", shown(part))));
        }
        if items.iter().any(|(earlier, _)| earlier == key) {
            return Err(ParamError(format!("parameter {} is given twice", shown(key))));
        }
        items.push((key.to_owned(), item));
    }
    Ok(items)
}

/// Parses a list into keys and values.
pub fn pairs(list: &str) -> Result<Vec<(String, String)>, ParamError> {
    Ok(items(list)?.into_iter().map(|(key, item)| (key, item.into_value())).collect())
}

/// Writes a list that [`pairs`] reads back.
pub fn join<'a>(pairs: impl Iterator<Item = (&'a str, &'a str)>) -> String {
    let item =
        |(key, value): (&str, &str)| format!("{key}={}", value.replace('\\', "\\\\").replace(',', "\\,"));
    pairs.map(item).collect::<Vec<_>>().join(",")
}

/// Splits `PREFIX:list`. A colon within an item, as in `mac=aa:00:00:00:00:01`, starts no list.
pub fn split_prefix(text: &str) -> (Option<&str>, &str) {
    match text.split_once(':') {
        Some((prefix, list)) if !prefix.contains(['=', ',']) => (Some(prefix.trim()), list),
        Some(_) | None => (None, text),
    }
}

/// Checks the name of a hypervisor. All of Muster's take the parameters of Ganeti's `kvm`.
pub fn check_hypervisor(name: &str) -> Result<(), ParamError> {
    if ["kvm", "qemu", "fake"].contains(&name) {
        return Ok(());
    }
    Err(ParamError(format!("unsupported hypervisor {}: expected kvm, qemu or fake", shown(name))))
}

/// Returns the list of `-H [HYPERVISOR:]list` or `-H HYPERVISOR`.
pub fn hypervisor_list(text: &str) -> Result<&str, ParamError> {
    match split_prefix(text) {
        (Some(name), list) => check_hypervisor(name).map(|()| list),
        (None, name) if check_hypervisor(name).is_ok() => Ok(""),
        (None, list) => Ok(list),
    }
}
