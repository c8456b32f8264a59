//! OP_GROUP_MODIFY: changes a group's allocation policy or its instance policy.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    groups::{AllocPolicy, Group},
    hooks::Env,
    ipolicy::PolicyChange,
    locks::{LockName, Locks},
    model::Cluster,
    names::GroupName,
    ops::{
        CheckInput, HookObject, HookRow, Hooks, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        common::{hooks, lookup},
        examples,
    },
};

/// The operation that modifies a group. Absent fields are left unchanged.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupModify {
    pub name: GroupName,
    /// Whether its nodes get new instances.
    pub alloc_policy: Option<AllocPolicy>,
    #[serde(default, skip_serializing_if = "PolicyChange::is_empty")]
    pub ipolicy: PolicyChange,
}

/// The group before and after.
#[derive(Debug)]
pub struct Checked {
    before: Group,
    after: Group,
}

impl Operation for GroupModify {
    const ROW: Row = Row {
        op_id: "OP_GROUP_MODIFY",
        title: "change of group",
        action: "modify group",
        object: ObjectKind::Group,
        required_role: RequiredRole::Operator,
        command: "gnt-group modify",
        hooks1: None,
        hooks2: Some(HookRow::both("group-modify", "OP_GROUP_SET_PARAMS", hooks::MASTER)),
    };
    type Checked = Checked;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Group(&self.name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Checked, Refusal> {
        let before = lookup::group(given.cluster, &self.name)?.clone();
        if self.alloc_policy.is_none() && self.ipolicy.is_empty() {
            return Err(Refusal::invalid(
                "nothing to change: specify an allocation policy or an instance policy".to_owned(),
            ));
        }
        let ipolicy = before.ipolicy.changed_for_group(&self.ipolicy, &given.cluster.defaults.ipolicy);
        let after = Group {
            alloc_policy: self.alloc_policy.unwrap_or(before.alloc_policy),
            ipolicy: ipolicy.map_err(|why| Refusal::invalid(why.0))?,
            ..before.clone()
        };
        Ok(Checked { before, after })
    }

    fn hooks(&self, given: CheckInput<'_>, checked: &Checked) -> Hooks {
        let policy = self.alloc_policy.map_or("", AllocPolicy::as_str);
        Hooks::on_master(given, HookObject::Group(Box::new(checked.before.clone())))
            .with(Env::new().set("NEW_ALLOC_POLICY", policy))
    }

    fn plan(&self, given: CheckInput<'_>, checked: &Checked) -> Plan {
        let mut plan = Plan::new();
        if checked.after.ipolicy != checked.before.ipolicy {
            let mut after = given.cluster.clone();
            after.groups.insert(checked.after.uuid, checked.after.clone());
            plan.warnings = after.new_policy_violations(given.cluster);
        }
        plan.edit(Edit::GroupPut { group: checked.after.clone() })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let name = examples::group_name("rack2");
        let op = GroupModify {
            name,
            alloc_policy: Some(AllocPolicy::Unallocable),
            ipolicy: PolicyChange::default(),
        };
        vec![(examples::networked(), examples::context(), op)]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let (cluster, context, op) = GroupModify::examples().remove(0);
        let check = |op: GroupModify, text: &str| {
            examples::refused(&op, &cluster, &context, &cluster.master, text);
        };
        check(GroupModify { alloc_policy: None, ..op.clone() }, "nothing to change");
        let name = examples::group_name("rack3");
        check(GroupModify { name, ..op }, "there is no group rack3; did you mean rack2?");
    }
}
