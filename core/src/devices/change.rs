//! Changes to the disks or NICs of an instance, and Ganeti's syntax of `--disk` and `--net`.

use std::fmt;

use serde::{Deserialize, Serialize};

use super::{DeviceRef, DeviceSettings};
use crate::{
    amounts,
    params::{ParamError, ParamSet, shown, syntax},
};

/// A change to the disks, or the NICs, of an instance.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum DeviceChange<S> {
    /// Inserts a device at an index, or at the end.
    Add {
        index: Option<usize>,
        settings: S,
    },
    Modify {
        device: DeviceRef,
        settings: S,
    },
    Remove {
        device: DeviceRef,
    },
}

fn settings<S: DeviceSettings>(list: &str) -> Result<S, ParamError> {
    S::from_pairs(syntax::pairs(list)?.into_iter().collect())
}

impl<S: DeviceSettings> DeviceChange<S> {
    /// Builds a change from its parts. `action` is `add`, `modify` or `remove`.
    pub fn new(action: &str, device: DeviceRef, settings: S) -> Result<Self, ParamError> {
        let (kind, is_empty) = (S::Params::KIND, settings == S::default());
        let why = match (action, device) {
            ("add", DeviceRef::Index(index)) => {
                return Ok(DeviceChange::Add { index: Some(index), settings });
            }
            ("add", DeviceRef::Last) => return Ok(DeviceChange::Add { index: None, settings }),
            ("modify", device) if !is_empty => return Ok(DeviceChange::Modify { device, settings }),
            ("remove", device) if is_empty => return Ok(DeviceChange::Remove { device }),
            ("add", device) => format!("cannot add a {kind} at {device}: expected an index or -1"),
            ("modify", device) => format!("no changes are given for {kind} {device}"),
            ("remove", device) => format!("the removal of {kind} {device} takes no parameters"),
            _ => format!("unsupported {kind} action {}: expected add, modify or remove", shown(action)),
        };
        Err(ParamError(why))
    }

    /// Parses `add[:list]`, `N:add[,list]`, `remove`, `ID:remove` or `ID:[modify,]list`.
    pub fn parse(text: &str) -> Result<Self, ParamError> {
        const ACTIONS: [&str; 5] = ["add", "modify", "remove", "attach", "detach"];
        let (prefix, list) = match syntax::split_prefix(text) {
            (Some(prefix), list) => (prefix, list),
            (None, word) if !word.contains('=') => (word, ""),
            (None, _) => {
                let accepted = "add:LIST, remove, or an index, name or UUID followed by :LIST or :remove";
                return Err(ParamError(format!(
                    "{} names no {}: expected {accepted}",
                    shown(text),
                    S::Params::KIND
                )));
            }
        };
        let (device, mut actions) = match ACTIONS.contains(&prefix) {
            true => (DeviceRef::Last, vec![prefix.to_owned()]),
            false => (DeviceRef::parse(prefix)?, Vec::new()),
        };
        let (words, items): (Vec<_>, Vec<_>) = syntax::items(list)?
            .into_iter()
            .partition(|(key, item)| *item == syntax::Item::On && ACTIONS.contains(&key.as_str()));
        actions.extend(words.into_iter().map(|(word, _)| word));
        let action = match &actions[..] {
            [] => "modify",
            [action] => action,
            [first, second, ..] => {
                return Err(ParamError(format!("cannot {first} and {second} in one change")));
            }
        };
        let pairs = items.into_iter().map(|(key, item)| (key, item.into_value()));
        Self::new(action, device, S::from_pairs(pairs.collect())?)
    }

    /// Returns the parts that [`DeviceChange::new`] takes.
    pub fn parts(&self) -> (&'static str, DeviceRef, Option<&S>) {
        match self {
            DeviceChange::Add { index, settings } => {
                ("add", index.map_or(DeviceRef::Last, DeviceRef::Index), Some(settings))
            }
            DeviceChange::Modify { device, settings } => ("modify", device.clone(), Some(settings)),
            DeviceChange::Remove { device } => ("remove", device.clone(), None),
        }
    }
}

/// Writes the form that [`DeviceChange::parse`] reads.
impl<S: DeviceSettings> fmt::Display for DeviceChange<S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (action, device, settings) = self.parts();
        let pairs = settings.map(S::to_pairs).unwrap_or_default();
        let list = syntax::join(pairs.iter().map(|(key, value)| (key.as_str(), value.as_str())));
        write!(f, "{device}:{action}{}{list}", if list.is_empty() { "" } else { "," })
    }
}

/// Parses the `N[:list]` values of `gnt-instance add` into a list. Indexes that are skipped get default settings.
pub fn parse_indexed<S: DeviceSettings>(texts: &[impl AsRef<str>]) -> Result<Vec<S>, ParamError> {
    let (kind, mut all) = (S::Params::KIND, Vec::<Option<S>>::new());
    for text in texts.iter().map(AsRef::as_ref) {
        let (index, list) = text.split_once(':').unwrap_or((text, ""));
        let index =
            amounts::whole::<usize>(index).filter(|index| *index < S::COUNT_MAX).ok_or_else(|| {
                let last = S::COUNT_MAX - 1;
                ParamError(format!(
                    "invalid {kind} {}: expected an index from 0 to {last}, then :LIST",
                    shown(text)
                ))
            })?;
        all.resize_with(all.len().max(index + 1), || None);
        if all[index].replace(settings(list)?).is_some() {
            return Err(ParamError(format!("{kind} {index} is given twice")));
        }
    }
    Ok(all.into_iter().map(Option::unwrap_or_default).collect())
}
