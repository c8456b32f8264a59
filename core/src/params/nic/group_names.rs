//! The value of the parameter `security_groups`.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};

use crate::{
    names::{SecurityGroupName, is_none},
    params::{ParamValue, ValueKind},
};

/// The groups of a NIC or a network.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct GroupNames(pub BTreeSet<SecurityGroupName>);

impl GroupNames {
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn iter(&self) -> impl Iterator<Item = &SecurityGroupName> {
        self.0.iter()
    }

    #[must_use]
    pub fn without(&self, other: &Self) -> Self {
        self.0.difference(&other.0).cloned().collect()
    }
}

impl FromIterator<SecurityGroupName> for GroupNames {
    fn from_iter<I: IntoIterator<Item = SecurityGroupName>>(names: I) -> Self {
        GroupNames(names.into_iter().collect())
    }
}

/// Writes the names as the NIC parameter takes them.
impl std::fmt::Display for GroupNames {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&Vec::from_iter(self.iter().map(SecurityGroupName::as_str)).join("+"))
    }
}

impl ParamValue for GroupNames {
    const KIND: ValueKind = ValueKind::Text;

    fn accepted() -> String {
        "names of security groups joined by +, or none".to_owned()
    }

    fn parse(text: &str) -> Option<Self> {
        if text.is_empty() || is_none(text) {
            return Some(GroupNames::default());
        }
        text.split('+').map(|name| SecurityGroupName::parse(name.trim()).ok()).collect()
    }

    fn show(&self) -> String {
        self.to_string()
    }
}
