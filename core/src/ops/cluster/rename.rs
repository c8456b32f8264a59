//! OP_CLUSTER_RENAME: renames the cluster. The name is only a label: certificates and records use the cluster's UUID.

use serde::{Deserialize, Serialize};

use crate::{
    edit::Edit,
    hooks::Env,
    locks::{LockName, Locks},
    model::Cluster,
    names::ClusterName,
    ops::{
        CheckInput, HookRow, Hooks, ObjectKind, Operation, Plan, Refusal, RequiredRole, Row, common::hooks,
        examples,
    },
};

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterRename {
    /// Its name afterwards.
    pub new_name: ClusterName,
}

impl Operation for ClusterRename {
    const ROW: Row = Row {
        op_id: "OP_CLUSTER_RENAME",
        title: "renaming of",
        action: "rename",
        object: ObjectKind::Cluster,
        required_role: RequiredRole::Admin,
        command: "gnt-cluster rename",
        hooks1: None,
        hooks2: Some(HookRow::new("cluster-rename", "OP_CLUSTER_RENAME", hooks::MASTER, hooks::ALL_NODES)),
    };
    type Checked = ();

    fn target(&self) -> String {
        String::new()
    }

    fn redact(&mut self) {}

    fn locks(&self) -> Locks {
        Locks::within_cluster().exclusive(LockName::ClusterParameters)
    }

    fn check(&self, given: CheckInput<'_>) -> Result<(), Refusal> {
        if self.new_name == given.cluster.name {
            return Err(Refusal::invalid(format!("the cluster is already named {}", self.new_name)));
        }
        Ok(())
    }

    fn hooks(&self, given: CheckInput<'_>, _checked: &()) -> Hooks {
        let mut hooks = Hooks::cluster(given).with(Env::new().set("NEW_NAME", self.new_name.as_str()));
        hooks.nodes.post = given.cluster.nodes.keys().cloned().collect();
        hooks
    }

    fn plan(&self, _given: CheckInput<'_>, _checked: &()) -> Plan {
        Plan::new().edit(Edit::ClusterNameSet { name: self.new_name.clone() })
    }

    fn examples() -> Vec<(Cluster, crate::ops::SubmitContext, Self)> {
        let new_name = ClusterName::parse("prod").expect("examples use good names");
        vec![(examples::cluster(), examples::context(), ClusterRename { new_name })]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn refusals() {
        let cluster = examples::cluster();
        let op = ClusterRename { new_name: cluster.name.clone() };
        let text = "the cluster is already named dev";
        examples::refused(&op, &cluster, &examples::context(), &cluster.master, text);
    }

    #[test]
    fn nothing_but_the_name_changes() {
        let (cluster, context, op) = ClusterRename::examples().remove(0);
        let plan = examples::prepared(&op, &cluster, &context, &cluster.master).plan;
        let mut slot = Some(cluster.clone());
        plan.edits.into_iter().for_each(|edit| edit.apply(&mut slot));
        assert_eq!(slot, Some(Cluster { name: op.new_name, ..cluster }));
    }
}
