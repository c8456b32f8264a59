//! The actions on security groups.

use muster_core::ops::{self, Operation as _};
use muster_proto::v1::{self, operation::Operation};

use super::{
    action::{Action, Scope},
    forms::{Kind, optional, required},
};
use crate::console::{request::PageRequest, ui::Tab};

pub(crate) const ALL: &[&Action] = &[&ADD, &ADD_RULES, &REMOVE_RULE, &REMOVE];

const RULES_HINT: &str = "One on each line, such as \"in tcp/80,443 from any\", \"in tcp/5432 from group:web\" or \"out any to any\"";

fn rules(form: &PageRequest) -> Vec<String> {
    form.value("rules").lines().filter(|line| !line.trim().is_empty()).map(str::to_owned).collect()
}

pub(crate) const ADD: Action = Action {
    scope: Scope::Cluster(Tab::FIREWALL),
    name: "new-security-group",
    title: "Add security group",
    about: "Its members can use only the connections that a rule allows. Attach it in the settings of a NIC or a network.",
    is_harsh: false,
    row: &ops::SecurityGroupAdd::ROW,
    fields: &[
        required("name", "Name", "PROJECT.NAME for a group of a project", Kind::Text),
        optional("rules", "Rules", RULES_HINT, Kind::Lines),
    ],
    operation: |_, form| {
        Ok(Operation::SecurityGroupAdd(v1::SecurityGroupAdd {
            name: form.value("name").to_owned(),
            rules: rules(form),
        }))
    },
};

pub(crate) const ADD_RULES: Action = Action {
    scope: Scope::Object(Tab::FIREWALL),
    name: "add-rules",
    title: "Add rules",
    about: "The rules apply to all members at once.",
    is_harsh: false,
    row: &ops::SecurityGroupModify::ROW,
    fields: &[required("rules", "Rules", RULES_HINT, Kind::Lines)],
    operation: |name, form| {
        Ok(Operation::SecurityGroupModify(v1::SecurityGroupModify {
            name,
            add_rules: rules(form),
            ..Default::default()
        }))
    },
};

pub(crate) const REMOVE_RULE: Action = Action {
    scope: Scope::Object(Tab::FIREWALL),
    name: "remove-rule",
    title: "Remove rule",
    about: "Ends the open connections that no other rule allows.",
    is_harsh: true,
    row: &ops::SecurityGroupModify::ROW,
    fields: &[required("rules", "Rule", "", Kind::Fixed)],
    operation: |name, form| {
        Ok(Operation::SecurityGroupModify(v1::SecurityGroupModify {
            name,
            remove_rules: rules(form),
            ..Default::default()
        }))
    },
};

pub(crate) const REMOVE: Action = Action {
    scope: Scope::Object(Tab::FIREWALL),
    name: "remove",
    title: "Remove",
    about: "Deletes the security group and its rules. No rule of another group may name it.",
    is_harsh: true,
    row: &ops::SecurityGroupRemove::ROW,
    fields: &[],
    operation: |name, _| Ok(Operation::SecurityGroupRemove(v1::SecurityGroupRemove { name })),
};
