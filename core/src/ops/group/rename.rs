//! OP_GROUP_RENAME: renames a group. Its nodes and networks refer to it by UUID and do not change.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    groups::Group,
    hooks::Env,
    locks::{LockName, Locks},
    model::Cluster,
    names::GroupName,
    ops::{
        CheckInput, HookNodes, HookObject, HookRow, Hooks, ObjectKind, Operation, Plan, Refusal,
        RequiredRole, Row,
        common::{hooks, lookup},
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct GroupRename {
    pub name: GroupName,
    pub new_name: GroupName,
}

impl Operation for GroupRename {
    const ROW: Row = Row {
        op_id: "OP_GROUP_RENAME",
        title: "renaming of group",
        action: "rename group",
        object: ObjectKind::Group,
        required_role: RequiredRole::Operator,
        command: "gnt-group rename",
        hooks1: None,
        hooks2: Some(HookRow::both("group-rename", "OP_GROUP_RENAME", hooks::MASTER_AND_GROUP)),
    };
    /// The group as it was.
    type Checked = Group;

    fn target(&self) -> String {
        self.name.to_string()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster()
            .exclusive(LockName::Group(&self.name))
            .exclusive(LockName::Group(&self.new_name))
    }

    fn check(&self, given: CheckInput<'_>) -> Result<Group, Refusal> {
        let group = lookup::group(given.cluster, &self.name)?;
        if self.name == self.new_name {
            return Err(Refusal::invalid(format!("group {} already has this name", self.name)));
        }
        lookup::group_name_free(given.cluster, &self.new_name)?;
        Ok(group.clone())
    }

    fn hooks(&self, given: CheckInput<'_>, group: &Group) -> Hooks {
        let mut nodes = vec![given.cluster.master.clone()];
        nodes.extend(given.cluster.nodes_in(group.uuid).map(|node| node.name.clone()));
        let names = Env::new().set("OLD_NAME", self.name.as_str()).set("NEW_NAME", self.new_name.as_str());
        Hooks::on_master(given, HookObject::Cluster).at(HookNodes::both(nodes)).with(names)
    }

    fn plan(&self, _given: CheckInput<'_>, group: &Group) -> Plan {
        let group = Group { name: self.new_name.clone(), ..group.clone() };
        Plan::new().edit(Edit::GroupPut { group })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let [name, new_name] = ["rack2", "room7"].map(examples::group_name);
        vec![(examples::networked(), examples::context(), GroupRename { name, new_name })]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let check = |name: &str, new_name: &str, text: &str| {
            let [name, new_name] = [name, new_name].map(examples::group_name);
            let cluster = examples::networked();
            let op = GroupRename { name, new_name };
            examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
        };
        check("rack2", "rack2", "group rack2 already has this name");
        check("rack2", "spare", "group spare already exists");
        check("rakc2", "room7", "there is no group rakc2; did you mean rack2?");
    }
}
