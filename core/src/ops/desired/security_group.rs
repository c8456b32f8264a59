//! Finds the operation that makes a security group match its description.

use std::collections::BTreeSet;

use super::{
    difference::Differences,
    steps::{ChangePlan, removal},
};
use crate::ops::{
    CheckInput, Op, SecurityGroupAdd, SecurityGroupApply, SecurityGroupModify, SecurityGroupRemove,
};

impl SecurityGroupApply {
    /// Compares the description with the configuration.
    pub fn compare(&self, given: CheckInput<'_>) -> ChangePlan {
        let name = self.name.clone();
        let before = given.cluster.security_groups.get(&name);
        let old = before.map(|it| it.rules.clone()).unwrap_or_default();
        let new = self.rules.clone().map_or_else(|| old.clone(), BTreeSet::from_iter);
        let (add_rules, remove_rules) = (Vec::from_iter(&new - &old), Vec::from_iter(&old - &new));
        let mut out = Differences::default();
        out.value("name", &before.map(|it| &it.name), &Some(&name), ToString::to_string);
        for rule in &remove_rules {
            out.push(format!("rules[{rule}]"), Some(rule.to_string()), None);
        }
        for rule in &add_rules {
            out.push(format!("rules[{rule}]"), None, Some(rule.to_string()));
        }
        let (differences, op): (_, Op) = match before {
            _ if self.absent => (removal(before.map(|it| &it.name)), SecurityGroupRemove { name }.into()),
            Some(_) => (out.0, SecurityGroupModify { name, add_rules, remove_rules }.into()),
            None => (out.0, SecurityGroupAdd { name, rules: add_rules }.into()),
        };
        ChangePlan::new(given, (before.map(|it| it.uuid), self.absent), differences, |steps| steps.push(op))
            .within(self.expected_changes.as_ref())
    }
}
