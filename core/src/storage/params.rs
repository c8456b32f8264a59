//! The parameters of pools, and those that disks pass on to a provider.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::params::ParamError;

const PARAMS_MAX: usize = 32;
const VALUE_BYTES_MAX: usize = 1024;
/// LVM's limit, which is the lowest.
const NAME_BYTES_MAX: usize = 127;

/// The values that a parameter accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Syntax {
    Name,
    Path,
    Seconds,
    YesNo,
}

impl Syntax {
    /// Returns what is expected instead of an invalid value. No tool can mistake a valid one for an option.
    pub(super) fn check(self, text: &str) -> Result<(), &'static str> {
        let (is_valid, expected) = match self {
            Syntax::Name => (
                (1..=NAME_BYTES_MAX).contains(&text.len())
                    && !text.starts_with(['-', '.'])
                    && text.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+-._".contains(&byte)),
                "up to 127 letters, digits and + - . _, not starting with - or .",
            ),
            Syntax::Path => (
                text.starts_with('/') && text.split('/').all(|part| part != ".."),
                "an absolute path without ..",
            ),
            Syntax::YesNo => (["yes", "no"].contains(&text), "yes or no"),
            Syntax::Seconds => {
                (text.parse().is_ok_and(|seconds: u32| (1..=86_400).contains(&seconds)), "1 to 86400 seconds")
            }
        };
        if is_valid { Ok(()) } else { Err(expected) }
    }
}

/// The definition of a parameter of a kind.
#[derive(Debug, PartialEq, Eq)]
pub struct PoolParam {
    pub name: &'static str,
    pub(super) syntax: Syntax,
    /// `None` if the parameter is required.
    pub default: Option<&'static str>,
    /// Whether it determines where the volumes are, so that it cannot change while the pool has any.
    pub is_fixed: bool,
    pub doc: &'static str,
}

impl PoolParam {
    pub(super) const fn required(name: &'static str, syntax: Syntax, doc: &'static str) -> Self {
        PoolParam { name, syntax, default: None, is_fixed: true, doc }
    }

    pub(super) const fn optional(
        name: &'static str,
        syntax: Syntax,
        default: &'static str,
        doc: &'static str,
    ) -> Self {
        PoolParam { name, syntax, default: Some(default), is_fixed: false, doc }
    }

    pub(super) const fn fixed(self) -> Self {
        PoolParam { is_fixed: true, ..self }
    }
}

/// Parameters of bounded size, whose names are valid in environment variables. No value is a Ceph key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolParams(pub(super) BTreeMap<String, String>);

impl PoolParams {
    /// Validates names and values, before they can reach a job record.
    pub fn from_pairs(pairs: impl IntoIterator<Item = (String, String)>) -> Result<Self, ParamError> {
        let params = BTreeMap::from_iter(pairs);
        if params.len() > PARAMS_MAX {
            return Err(ParamError(format!(
                "{} storage parameters are given, but at most {PARAMS_MAX} are allowed",
                params.len()
            )));
        }
        for (name, value) in &params {
            if value.len() == 40 && value.starts_with("AQ") && value.ends_with("==") {
                return Err(ParamError("a Ceph key cannot be a parameter: put it in a file on each node, and name that with keyring=PATH".to_owned()));
            }
            if Syntax::Name.check(name).is_err() || name.contains(['+', '.']) {
                return Err(ParamError(format!(
                    "invalid storage parameter {name:?}: expected a name of letters, digits, - and _"
                )));
            }
            if params.keys().any(|other| other != name && other.eq_ignore_ascii_case(name)) {
                return Err(ParamError(format!("storage parameter {name} is given twice")));
            }
            if value.len() > VALUE_BYTES_MAX || value.contains(char::is_control) {
                return Err(ParamError::value("storage", name, value, "one line of at most 1024 bytes"));
            }
        }
        Ok(PoolParams(params))
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Returns a value. The case of names is ignored, because providers get them in upper case.
    pub fn get(&self, name: &str) -> Option<&str> {
        self.iter().find(|(own, _)| own.eq_ignore_ascii_case(name)).map(|(_, value)| value)
    }

    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    pub fn into_map(self) -> BTreeMap<String, String> {
        self.0
    }

    /// Applies a change, in which an empty value removes a parameter.
    pub fn changed(&self, change: &PoolParams) -> Result<Self, ParamError> {
        let mut params = self.0.clone();
        params.extend(change.0.clone());
        PoolParams::from_pairs(params.into_iter().filter(|(_, value)| !value.is_empty()))
    }
}
