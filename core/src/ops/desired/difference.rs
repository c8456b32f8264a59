//! The differences between a description and an object, as people read them.

use std::{collections::BTreeMap, fmt::Display};

use crate::{
    ops::{Op, TagsDel, TagsSet},
    params::{Overrides, ParamChange, ParamSet, Params, RESET},
    tags::{TagObject, Tags},
};

/// One value that differs. `None` stands for a value that does not exist.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Difference {
    /// For example `disks[0].size`.
    pub path: String,
    pub current: Option<String>,
    pub desired: Option<String>,
}

impl Difference {
    /// Returns the field of the description.
    pub fn field(&self) -> &str {
        self.path.split(['.', '[']).next().unwrap_or_default()
    }
}

/// Writes a size in the largest unit that loses nothing.
pub fn exact_size(mib: u64) -> String {
    match mib.trailing_zeros() {
        20.. => format!("{}T", mib >> 20),
        10.. => format!("{}G", mib >> 10),
        _ => format!("{mib}M"),
    }
}

/// Lists every resolved parameter, including those that [`Params::to_map`] omits.
pub(super) fn all_values(params: &impl Params) -> BTreeMap<String, String> {
    params.entries().map(|(def, value)| (def.name.to_owned(), value)).collect()
}

pub(super) fn listed(items: impl IntoIterator<Item = impl Display>) -> String {
    Vec::from_iter(items.into_iter().map(|item| item.to_string())).join(", ")
}

/// A collector of differences.
#[derive(Debug, Default)]
pub(super) struct Differences(pub(super) Vec<Difference>);

impl Differences {
    pub(super) fn push(&mut self, path: String, current: Option<String>, desired: Option<String>) {
        let is_size = (path.starts_with("disks[") && path.ends_with(".size")) || path == "be_params.maxmem";
        let show = |text: String| text.parse().ok().filter(|_| is_size).map_or(text, exact_size);
        self.0.push(Difference { current: current.map(show), desired: desired.map(show), path });
    }

    /// Compares one value, and returns the desired one if it differs.
    pub(super) fn value<T: Clone + PartialEq>(
        &mut self,
        path: &str,
        current: &Option<T>,
        desired: &Option<T>,
        show: impl Fn(&T) -> String,
    ) -> Option<T> {
        let desired = desired.as_ref().filter(|_| desired != current)?;
        self.push(path.to_owned(), current.as_ref().map(&show), Some(show(desired)));
        Some(desired.clone())
    }

    /// Returns the desired parameters that differ. An inherited value matches, as long as it is the same.
    pub(super) fn params<T: ParamSet>(
        &mut self,
        path: &str,
        current: Option<(&Overrides<T>, BTreeMap<String, String>)>,
        desired: &ParamChange<T>,
    ) -> ParamChange<T> {
        let differing = desired.iter().filter(|(name, value)| {
            let own = current.as_ref().and_then(|(own, _)| own.get(name));
            let now = own.or_else(|| Some(current.as_ref()?.1.get(*name)?));
            let differs = if *value == RESET { own.is_some() } else { now != Some(*value) };
            if differs {
                self.push(format!("{path}.{name}"), now.map(str::to_owned), Some((*value).to_owned()));
            }
            differs
        });
        ParamChange::from_pairs(differing).expect("a part of a valid change is valid")
    }

    /// Returns the operations that add the missing tags and remove the others.
    pub(super) fn tags(
        &mut self,
        object: TagObject,
        current: &Option<Tags>,
        desired: &Option<Tags>,
    ) -> [Option<Op>; 2] {
        let desired = self.value("tags", current, desired, |tags| listed(tags.iter()));
        let Some((current, desired)) = current.as_ref().zip(desired) else { return [None, None] };
        let only_in = |one: &Tags, other: &Tags| {
            Some(Tags::from_iter(one.iter().filter(|tag| !other.contains(tag)).cloned()))
                .filter(|it| !it.is_empty())
        };
        [
            only_in(&desired, current).map(|tags| TagsSet { object: object.clone(), tags }.into()),
            only_in(current, &desired).map(|tags| TagsDel { object, tags }.into()),
        ]
    }
}
