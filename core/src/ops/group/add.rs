//! OP_GROUP_ADD: creates an empty node group.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    groups::{AllocPolicy, Group},
    ipolicy::{InstancePolicy, PolicyChange},
    locks::{LockName, Locks},
    model::Cluster,
    names::GroupName,
    ops::{
        CheckInput, HookObject, HookRow, Hooks, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row,
        common::{hooks, lookup, plan_parts},
        examples,
    },
    tags::Tags,
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupAdd {
    pub name: GroupName,
    /// Whether its nodes get new instances.
    pub alloc_policy: AllocPolicy,
    #[serde(default, skip_serializing_if = "PolicyChange::is_empty")]
    pub ipolicy: PolicyChange,
}

impl Operation for GroupAdd {
    const ROW: Row = Row {
        op_id: "OP_GROUP_ADD",
        title: "addition of group",
        action: "add group",
        object: ObjectKind::Group,
        required_role: RequiredRole::Operator,
        command: "gnt-group add",
        hooks1: None,
        hooks2: Some(HookRow::both("group-add", "OP_GROUP_ADD", hooks::MASTER)),
    };
    type Checked = Group;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::Group(&self.name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Group, Refusal> {
        lookup::group_name_free(given.cluster, &self.name)?;
        let ipolicy =
            InstancePolicy::default().changed_for_group(&self.ipolicy, &given.cluster.defaults.ipolicy);
        Ok(Group {
            uuid: plan_parts::fresh_uuid(given, plan_parts::OBJECT),
            name: self.name.clone(),
            alloc_policy: self.alloc_policy,
            tags: Tags::default(),
            ipolicy: ipolicy.map_err(|why| Refusal::invalid(why.0))?,
        })
    }

    fn hooks(&self, given: CheckInput<'_>, group: &Group) -> Hooks {
        Hooks::on_master(given, HookObject::Group(Box::new(group.clone())))
    }

    fn plan(&self, _given: CheckInput<'_>, group: &Group) -> Plan {
        Plan::new().edit(Edit::GroupPut { group: group.clone() })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let name = examples::group_name("rack9");
        let second = GroupAdd {
            name: name.clone(),
            alloc_policy: AllocPolicy::Preferred,
            ipolicy: PolicyChange::default(),
        };
        let more = GroupAdd { name, alloc_policy: AllocPolicy::LastResort, ipolicy: PolicyChange::default() };
        vec![
            (examples::cluster(), examples::context(), second),
            (examples::networked(), examples::context(), more),
        ]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let (cluster, context, op) = GroupAdd::examples().remove(1);
        let op = GroupAdd { name: examples::group_name("rack2"), ..op };
        examples::refused(&op, &cluster, &context, &cluster.master, "group rack2 already exists");
    }
}
