//! The words that the tables define, such as parameters and their choices, and those of them that the previous release lacks.
//!
//! Requests and records carry such words as plain text, so the protocol's descriptors do not show that one is new. A word is
//! `KEY` or `KEY=VALUE`, as it appears in stored JSON.

use std::collections::BTreeSet;

use serde::Serialize;
use serde_json::Value;

use crate::{
    disk_template::DiskTemplate,
    hypervisor::HypervisorKind,
    params::{BeParams, DiskParams, HvParams, NicParams, Params, Support, UpkeepParams, ValueKind},
    storage::PoolKind,
};

/// The words of the previous release, one a line. `tests/releases/README.md` says how they are recorded.
const PREVIOUS: &str = include_str!("vocabulary.txt");

/// A set of words.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Vocabulary(pub BTreeSet<String>);

impl Vocabulary {
    /// Returns the words of this release.
    pub fn current() -> Self {
        let mut words = Vocabulary::default();
        words.add_params::<HvParams>();
        words.add_params::<BeParams>();
        words.add_params::<DiskParams>();
        words.add_params::<NicParams>();
        words.add_params::<UpkeepParams>();
        for kind in PoolKind::all() {
            words.0.insert(format!("kind={}", kind.name));
            words.0.extend(kind.params.iter().map(|param| param.name.to_owned()));
        }
        words.add_values("template", &DiskTemplate::ALL);
        words.add_values("hypervisor", &HypervisorKind::ALL);
        words
    }

    pub fn previous() -> Self {
        Vocabulary(PREVIOUS.lines().map(str::to_owned).collect())
    }

    /// Returns the words that this release adds.
    pub fn new_words() -> Self {
        Vocabulary(&Self::current().0 - &Self::previous().0)
    }

    fn add_values(&mut self, key: &str, values: &[impl Serialize]) {
        for value in values {
            let stored = serde_json::to_value(value).expect("records are plain data");
            self.0.extend(stored.as_str().map(|text| format!("{key}={text}")));
        }
    }

    fn add_params<T: Params>(&mut self) {
        let ignored = T::OTHERS.iter().filter(|def| def.support == Support::Ignored);
        for def in T::TABLE.iter().chain(ignored) {
            self.0.insert(def.name.to_owned());
            if let ValueKind::Choice(choices) = def.kind {
                self.0.extend(choices.iter().map(|choice| format!("{}={choice}", def.name)));
            }
        }
    }

    /// Returns one of these words that a value would contain if it were stored.
    pub fn find_in(&self, value: &impl Serialize) -> Option<String> {
        if self.0.is_empty() {
            return None;
        }
        self.find_in_json(&serde_json::to_value(value).expect("records are plain data"))
    }

    fn find_in_json(&self, value: &Value) -> Option<String> {
        match value {
            Value::Array(items) => items.iter().find_map(|item| self.find_in_json(item)),
            Value::Object(entries) => entries.iter().find_map(|(key, value)| {
                let pair = value.as_str().and_then(|text| self.0.get(&format!("{key}={text}")));
                self.0.get(key).or(pair).cloned().or_else(|| self.find_in_json(value))
            }),
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{
        ops::{all_examples, examples},
        params::Overrides,
    };

    fn only(word: &str) -> Vocabulary {
        assert!(Vocabulary::current().0.contains(word), "{word}");
        Vocabulary([word.to_owned()].into())
    }

    #[test]
    fn a_parameter_or_a_choice_is_found_only_where_it_is_set() {
        let cluster = examples::cluster();
        let mut instance = cluster.instances.values().next().unwrap().clone();
        assert_eq!(only("nic_type").find_in(&instance), None);
        instance.params.hv = Overrides::from_pairs([("nic_type", "vmxnet3")]).unwrap();
        for word in ["nic_type", "nic_type=vmxnet3"] {
            assert_eq!(only(word).find_in(&instance).as_deref(), Some(word));
        }
        assert_eq!(only("nic_type=e1000").find_in(&instance), None);
    }

    #[test]
    fn the_words_of_the_other_tables_have_the_keys_that_operations_use() {
        let operations = Vec::from_iter(all_examples().into_iter().map(|(.., op)| op));
        for key in ["kind=", "template=", "hypervisor="] {
            let words = Vocabulary(
                Vocabulary::current().0.into_iter().filter(|word| word.starts_with(key)).collect(),
            );
            assert!(words.find_in(&operations).is_some(), "{key}");
        }
    }
}
