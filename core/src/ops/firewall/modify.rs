//! OP_SECURITY_GROUP_MODIFY: adds and removes rules of a security group.

use serde::{Deserialize, Serialize};

use super::common;
use crate::{
    firewall::{Rule, SecurityGroup},
    locks::{LockName, Locks},
    model::Cluster,
    names::SecurityGroupName,
    ops::{CheckInput, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, SubmitContext, examples},
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct SecurityGroupModify {
    pub name: SecurityGroupName,
    pub add_rules: Vec<Rule>,
    pub remove_rules: Vec<Rule>,
}

impl Operation for SecurityGroupModify {
    const ROW: Row = Row {
        op_id: "OP_SECURITY_GROUP_MODIFY",
        title: "change of security group",
        action: "modify security group",
        object: ObjectKind::SecurityGroup,
        required_role: RequiredRole::Team(&["name", "add_rules", "remove_rules"]),
        command: "gnt-firewall modify",
        hooks1: None,
        hooks2: None,
    };
    type Checked = SecurityGroup;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::SecurityGroup(&self.name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<SecurityGroup, Refusal> {
        let before = given.cluster.security_group(&self.name)?;
        if self.add_rules.is_empty() && self.remove_rules.is_empty() {
            return Err(Refusal::invalid("nothing to change: specify a rule to add or to remove".to_owned()));
        }
        if let Some(rule) = self.remove_rules.iter().find(|rule| !before.rules.contains(rule)) {
            return Err(Refusal::wrong_state(format!(
                "it has no rule \"{rule}\": see gnt-firewall info {}",
                self.name
            )));
        }
        if let Some(rule) = self.add_rules.iter().find(|rule| before.rules.contains(rule)) {
            return Err(Refusal::already_exists(format!("it already has the rule \"{rule}\"")));
        }
        let mut after = SecurityGroup { serial: before.serial.saturating_add(1), ..before.clone() };
        after.rules.retain(|rule| !self.remove_rules.contains(rule));
        after.rules.extend(self.add_rules.iter().cloned());
        common::check_rules(given.cluster, &after)?;
        Ok(after)
    }

    fn plan(&self, given: CheckInput<'_>, group: &SecurityGroup) -> Plan {
        common::plan(given.cluster, group)
    }

    fn examples() -> Vec<(Cluster, SubmitContext, Self)> {
        let op = SecurityGroupModify {
            name: examples::label("web"),
            add_rules: vec![examples::label("in tcp/22 from 192.0.2.0/24")],
            remove_rules: vec![examples::label("in tcp/80,443 from any")],
        };
        vec![(examples::with_firewall(examples::networked()), examples::context(), op)]
    }
}
